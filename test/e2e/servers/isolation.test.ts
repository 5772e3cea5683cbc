/** Whose process a call reaches on a cluster with authentication. */
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Client as DualClient, StreamableHTTPClientTransport as DualTransport } from '@modelcontextprotocol/client'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { ElicitRequestSchema, ToolListChangedNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { isAlive } from '../../integration/mcp/upstream/upstreams-under-test.ts'
import { waitFor } from '../../wait.ts'
import { answering, modernRequest } from '../modern-client.ts'
import { apiKeysOf, keyOf, send, sendUntil } from '../security/principals.ts'
import { fixture } from '../server-api.ts'
import { tryCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 })

const notebook = fixture('notebook')
const clients = []
let cluster, n1, n2, n3

const headersOf = (who) => ({ authorization: `Bearer ${who.includes('.') ? who : keyOf(who)}` })
const cli = (...args) =>
  tryCli(['--url', n1.url, ...args], { env: { QUORATE_API_KEY: keyOf('admin') } }).then(({ code, stderr }) => ({
    code,
    stderr,
  }))
const shown = (name, condition: (server) => unknown = () => true) =>
  sendUntil(n1, 'admin', `GET /servers/${name}`, condition)

async function add(name, entry, replicas = 1) {
  const added = await send(n1, 'admin', 'POST /servers', {
    name,
    ...entry,
    placement: { replicas, ...entry.placement },
  })
  expect(added.status, added.text).toBeLessThan(300)
  const isUp = (server) => server.replicas?.filter(({ status }) => status === 'ready').length === replicas
  for (const node of cluster.nodes) await sendUntil(node, 'admin', `GET /servers/${name}`, isUp)
}

/** Each of these clients resolves with a tool's structured result, or with the message of its error. */
const overHttp =
  (node, who) =>
  async (name, input = {}) => {
    const { body } = await send(node, who, `POST /tools/${name}/call`, { arguments: input })
    return body.result?.structuredContent ?? body.error.message
  }

const stateless =
  (node, who) =>
  async (name, input = {}) => {
    const options = { capabilities: { elicitation: {}, roots: {} }, headers: headersOf(who) }
    const { result, error } = await modernRequest(node.mcpUrl, 'tools/call', { name, arguments: input }, options)
    return result?.structuredContent ?? error.message
  }

async function editor(node, who, headers = {}) {
  const client = new Client({ name: 'editor', version: '1' }, { capabilities: { elicitation: {}, roots: {} } })
  const requestInit = { headers: { ...headersOf(who), ...headers } }
  client.setRequestHandler(ElicitRequestSchema, ({ params }) => ({
    action: 'accept',
    content: { name: `${who} ${params.message}` },
  }))
  await client.connect(new StreamableHTTPClientTransport(new URL(node.mcpUrl), { requestInit }))
  clients.push(client)
  const call = (name, input = {}) =>
    client.callTool({ name, arguments: input }).then(
      ({ structuredContent }) => structuredContent,
      ({ message }) => message,
    )
  return Object.assign(call, { client, tools: async () => (await client.listTools()).tools.map(({ name }) => name) })
}

/** Calls `greet` as a stateless client, and answers its question with the question's own text. */
async function greet(tag, hold?) {
  const options = { capabilities: { elicitation: {} }, headers: headersOf('ada') }
  const call = { name: 'own__greet', arguments: { tag, hold } }
  const { result } = await modernRequest(n1.mcpUrl, 'tools/call', call, options)
  expect(result).toHaveProperty('inputRequests')
  const [{ params }] = Object.values(result.inputRequests)
  const retry = { ...call, ...answering(result, { action: 'accept', content: { name: params.message } }) }
  return (await modernRequest(n2.mcpUrl, 'tools/call', retry, options)).result.structuredContent
}

const untilHeld = (n) => waitFor(`${n} held calls`, async () => (await overHttp(n1, 'ada')('own__held')).held === n)

beforeAll(async () => {
  const apiKeys = apiKeysOf({ admin: 'admin', ada: 'operator', bob: 'client' })
  cluster = await startLocalCluster({
    nodes: 3,
    config: { registry: { allowCommands: true, allowHosts: ['127.0.0.1'] }, auth: { apiKeys } },
  })
  ;[n1, n2, n3] = cluster.nodes
  await sendUntil(n1, 'admin', 'GET /status', ({ featureLevel }) => featureLevel >= 4)
})

afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()))
  await cluster?.stop()
})

describe('isolation: principal', () => {
  beforeAll(() => add('own', { ...notebook, isolation: 'principal' }, 3))

  it('is what the CLI writes for a command, and removes for a volume', async () => {
    const added = await cli('server', 'add', 'added', '--', notebook.command, ...notebook.args)
    expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining("keeps each person's data") })
    expect((await shown('added')).definition.isolation).toBe('principal')
    expect(await cli('server', 'update', 'added', '--yes', '--volume')).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('share one process'),
    })
    expect((await shown('added')).definition.isolation).toBeUndefined()
    await send(n1, 'admin', 'DELETE /servers/added')
  })

  it('gives a principal one process, through every node and from every client', async () => {
    await add('first', { ...notebook, isolation: 'principal' }, 3)
    const parallel = await Promise.all(cluster.nodes.map((node) => stateless(node, 'ada')('first__gather', { n: 3 })))
    const [{ pid }] = parallel
    // The logs show whether a link was lost, which would send a first call elsewhere.
    const logs = cluster.nodes.map(({ logFile }) => readFileSync(logFile, 'utf8').slice(-4000)).join('\n')
    expect(parallel, logs).toEqual([0, 0, 0].map((count) => ({ pid, count })))
    const session = await editor(n2, 'ada')
    for (const [index, call] of [overHttp(n1, 'ada'), session, stateless(n3, 'ada')].entries())
      expect(await call('first__count')).toEqual({ pid, count: index + 1 })
    await send(n1, 'admin', 'PUT /workflows/counting', { name: 'counting', steps: { count: { tool: 'first__count' } } })
    expect((await send(n3, 'ada', 'POST /workflows/counting/runs?wait=true', {})).body.status).toBe('succeeded')
    expect(await session('first__count')).toEqual({ pid, count: 5 })
    expect(await session('first__greet', { tag: 'a' })).toEqual({ tag: 'a', name: 'ada a' })
    expect(await overHttp(n2, 'bob')('first__count')).toEqual({
      pid: expect.toSatisfy((other) => other !== pid),
      count: 1,
    })
  })

  it('asks each of several parallel calls its own question', async () => {
    expect(await Promise.all(['a', 'b', 'c'].map((tag) => greet(tag)))).toEqual(
      ['a', 'b', 'c'].map((tag) => ({ tag, name: tag })),
    )
  })

  it('asks a call its question although a later call fails at that moment', async () => {
    const asking = greet('a', 'before')
    await untilHeld(1)
    const results = await Promise.all([asking, stateless(n1, 'ada')('own__release')])
    expect(results).toEqual([{ tag: 'a', name: 'a' }, 'released'])
  })

  it('asks a call its question while an earlier one works with its answer', async () => {
    const first = greet('a', 'after')
    await untilHeld(1)
    expect(await Promise.race([first, greet('b')])).toEqual({ tag: 'b', name: 'b' })
    await overHttp(n1, 'ada')('own__release')
    expect(await first).toEqual({ tag: 'a', name: 'a' })
  })

  it('shows a tool that one principal unlocked to all its clients, and to nobody else', async () => {
    const { pid } = await overHttp(n1, 'ada')('own__unlock')
    for (const call of [overHttp(n2, 'ada'), stateless(n3, 'ada'), await editor(n1, 'ada')])
      expect(await call('own__hidden')).toMatchObject({ pid })
    const other = await editor(n1, 'bob')
    expect(await other.tools()).not.toContain('own__hidden')
    expect(await other('own__hidden')).toContain('Unknown tool')
  })

  it('tells each client once that its process has crashed', async () => {
    await add('crashing', { ...notebook, isolation: 'principal' })
    const calls = [overHttp(n1, 'ada'), stateless(n2, 'ada'), await editor(n3, 'ada')]
    for (const call of calls) await call('crashing__count')
    const { pid } = await calls[0]('crashing__count')
    process.kill(pid, 'SIGKILL')
    await waitFor('its end', () => !isAlive(pid))
    for (const [index, call] of calls.entries()) {
      expect(await call('crashing__count')).toContain("lost this session's state")
      expect(await call('crashing__count')).toMatchObject({ count: index + 1 })
    }
  })

  it('ends the process of a revoked key, and gives a new key of that name its own', async () => {
    const create = async () => (await send(n1, 'admin', 'POST /keys', { name: 'temp', roles: ['client'] })).body.key
    const { pid } = await overHttp(n1, await create())('own__count')
    await send(n1, 'admin', 'DELETE /keys/temp')
    await waitFor('its end', () => !isAlive(pid))
    expect(await overHttp(n1, await create())('own__count')).toMatchObject({ count: 1 })
  })
})

describe('isolation: auto', () => {
  beforeAll(() => add('plain', notebook))

  it("gives each user's calls through the HTTP API one process, whichever node receives them", async () => {
    await overHttp(n1, 'ada')('plain__count')
    expect(await overHttp(n2, 'ada')('plain__count')).toMatchObject({ count: 2 })
    expect(await overHttp(n2, 'bob')('plain__count')).toMatchObject({ count: 1 })
  })

  it('lists, announces and calls a tool that one session unlocked on the shared endpoint', async () => {
    const [own, other] = [await editor(n2, 'ada'), await editor(n2, 'ada')]
    let changes = 0
    own.client.setNotificationHandler(ToolListChangedNotificationSchema, () => void (changes += 1))
    const { pid } = await own('plain__unlock')
    await waitFor('the announcement', () => changes > 0)
    expect(await own('plain__hidden')).toMatchObject({ pid })
    expect(await own.tools()).toContain('plain__hidden')
    expect(await other.tools()).not.toContain('plain__hidden')
  })

  it('serves one client of a server that locks its database, and tells a second what to set', async () => {
    await add('locking', { ...notebook, env: { NOTEBOOK_LOCK: join(cluster.dir, 'lock') } })
    const first = await editor(n1, 'ada')
    expect(await first('locking__count')).toMatchObject({ count: 1 })
    for (const second of [await editor(n2, 'bob'), overHttp(n3, 'bob')])
      expect(await second('locking__count')).toContain('isolation: shared')
    expect(await first('locking__count')).toMatchObject({ count: 2 })
    await first.client.transport.terminateSession()
    const agent = stateless(n1, 'ada')
    await waitFor('the lock', async () => (await agent('locking__count')).count === 1)
    const parallel = await Promise.all([1, 2].map(() => agent('locking__slow', { ms: 1000 })))
    expect(parallel).toMatchObject([{ count: 1 }, { count: 1 }])
  })
})

describe('isolation: session', () => {
  beforeAll(() => add('each', { ...notebook, isolation: 'session' }, 3))

  it("brings an agent's parallel calls to the process that has its state", async () => {
    const { pid } = await stateless(n1, 'ada')('each__count')
    const reads = await Promise.all(cluster.nodes.map((node) => stateless(node, 'ada')('each__gather', { n: 3 })))
    expect(reads).toEqual([1, 1, 1].map((count) => ({ pid, count })))
  })

  it('keeps the API calls of two principals apart', async () => {
    await add('apart', { ...notebook, isolation: 'session' }, 3)
    for (const count of [1, 2])
      for (const who of ['ada', 'bob'])
        expect(await overHttp(cluster.nodes[count], who)('apart__count')).toMatchObject({ count })
  })

  it('gives each conversation a process if its URL asks for a session', async () => {
    for (let conversation = 1; conversation <= 2; conversation += 1) {
      const client = new DualClient({ name: 'agent', version: '1' }, { versionNegotiation: { mode: 'auto' } })
      clients.push(client)
      await client.connect(
        new DualTransport(new URL(`${n1.mcpUrl}?era=legacy`), { requestInit: { headers: headersOf('ada') } }),
      )
      expect((await client.callTool({ name: 'each__count' })).structuredContent).toMatchObject({ count: 1 })
    }
  })
})

it('connects each caller with its own header to a server that needs one on initialize', async () => {
  const answerAs = async (request, response) => {
    const token = request.headers.authorization
    const { id, method, params } = JSON.parse((await text(request)) || '{}')
    if (!['one', 'two'].includes(token)) return response.writeHead(401).end()
    if (id === undefined) return response.writeHead(request.method === 'POST' ? 202 : 405).end()
    const results = {
      initialize: {
        protocolVersion: params?.protocolVersion,
        capabilities: { tools: {} },
        serverInfo: { name: 't', version: '1' },
      },
      'tools/list': { tools: [{ name: token, inputSchema: { type: 'object' } }] },
      'tools/call': { content: [], structuredContent: { token } },
    }
    const answer = method in results ? { result: results[method] } : { error: { code: -32_601, message: method } }
    return response
      .writeHead(200, { 'content-type': 'application/json' })
      .end(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
  }
  const tracker = createServer((request, response) => void answerAs(request, response))
  await new Promise((resolve) => tracker.listen(0, '127.0.0.1', resolve))
  try {
    const url = `http://127.0.0.1:${tracker.address().port}/mcp`
    await add('tracker', { url, forwardHeaders: { 'X-Tracker-Token': 'Authorization' } })
    for (const node of [n2, n3])
      for (const token of ['one', 'two']) {
        const call = await editor(node, 'bob', { 'x-tracker-token': token })
        expect((await call.tools()).filter((name) => name.startsWith('tracker__'))).toEqual([`tracker__${token}`])
        expect(await call(`tracker__${token}`)).toEqual({ token })
      }
    expect(await overHttp(n1, 'bob')('tracker__one')).toContain('X-Tracker-Token')
    expect(await (await editor(n1, 'bob', { 'x-tracker-token': 'wrong' }))('tracker__one')).toContain('401')
  } finally {
    tracker.close()
    tracker.closeAllConnections()
  }
  await shown('tracker', ({ status }) => status === 'failed')
})
