import { randomUUID } from 'node:crypto'
import { Client as V2Client, StreamableHTTPClientTransport as V2Http } from '@modelcontextprotocol/client'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { Client as V1Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport as V1Http } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import * as v1 from '@modelcontextprotocol/sdk/types.js'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { fixturePath, startFixture, type FixtureProcess } from '../../fixtures/fixture-process.ts'
import { waitFor } from '../../wait.ts'
import { answering, modernRequest, withTasks, type ModernOptions } from '../modern-client.ts'

// Clients connect to n1 and n3. The SDK servers run on n2, and `tasks` runs everywhere.
let fixture: FixtureProcess
let cluster: LocalCluster
const servers = ['v1-http', 'v1-stdio', 'v2-http', 'v2-stdio', 'dual']
const keyOf = (name: string) => `${name}-0123456789abcdef0123456789abcdef`
const as = (name: string) => ({ headers: { authorization: `Bearer ${keyOf(name)}` } })
const uri = 'test://watched'
const accept = { action: 'accept', content: { name: 'Ada' } }
const textOf = (result) => result.content[0].text

function request(node: string, method: string, params = {}, options: ModernOptions = {}) {
  return modernRequest(cluster.node(node).mcpUrl, method, params, {
    capabilities: withTasks,
    ...as('admin'),
    ...options,
  })
}

async function countOf(server: string, tag: string) {
  return Number(textOf((await request('n1', 'tools/call', { name: `${server}__events`, arguments: { tag } })).result))
}

async function api(path: string, init = {}, node = 'n1') {
  return (await fetch(cluster.node(node).url + path, { ...as('admin'), ...init })).json()
}

beforeAll(async () => {
  fixture = await startFixture('sdk-eras', 'http')
  const placement = { where: { node: 'n2' } }
  // With authentication, a server on the node's machine gets no roots by default.
  const roots = 'client' as const
  const http = (path: string) => ({ url: `http://127.0.0.1:${fixture.port}/${path}`, placement, roots })
  const stdio = (line: string) => ({
    command: process.execPath,
    args: [fixturePath('sdk-eras'), line],
    placement,
    roots,
  })
  cluster = await startLocalCluster({
    nodes: 3,
    servers: {
      'v1-http': http('v1'),
      'v2-http': http('v2'),
      dual: http('dual'),
      'v1-stdio': stdio('v1'),
      'v2-stdio': stdio('v2'),
      tasks: {
        command: process.execPath,
        args: [fixturePath('modern-conformance'), 'stdio'],
        protocol: 'modern',
        // By default, all calls of one user would stay on one replica.
        affinity: 'none',
      },
    },
    config: {
      auth: {
        apiKeys: ['admin', 'client', 'narrow'].map((name) => ({ name, key: keyOf(name), roles: [name] })),
        roles: { narrow: { tools: ['v2-http__events'], rateLimit: { requests: 2, perMs: 600_000 } } },
      },
    },
  })
  await untilServing()
})

async function untilServing() {
  for (const { id } of cluster.nodes)
    await waitFor(`all servers through ${id}`, async () => {
      const { servers: views = [] } = await api('/v1/servers', {}, id)
      // An exposed workflow adds the server `workflows`, which has replicas too.
      const replicas = views.filter(({ name }) => name !== 'workflows').flatMap((view) => view.replicas)
      return replicas.filter(({ status }) => status === 'ready').length === servers.length + 3
    })
}

/** Stops the nodes until the test has ended. */
async function stop(...ids: string[]) {
  onTestFinished(async () => {
    await Promise.all(ids.map((id) => cluster.node(id).restart()))
    await untilServing()
  })
  for (const id of ids) await cluster.node(id).end()
}

afterAll(async () => {
  await cluster.stop()
  await fixture.stop()
})

/** A real client that answers an elicitation with its name. */
async function connect(line: string, server: string, name = 'Ada', transport?: StdioClientTransport) {
  const info = { name: 'test', version: '1.0.0' }
  const capabilities = { elicitation: {}, sampling: {}, roots: {} }
  const client =
    line === 'v1'
      ? new V1Client(info, { capabilities })
      : new V2Client(info, { capabilities, versionNegotiation: { mode: { pin: '2026-07-28' } } })
  const handle = (schema, result) =>
    client.setRequestHandler(line === 'v1' ? schema : schema.shape.method.value, () => result)
  handle(v1.ElicitRequestSchema, { action: 'accept', content: { name } })
  handle(v1.CreateMessageRequestSchema, {
    model: 'test',
    role: 'assistant',
    content: { type: 'text', text: 'sampled' },
  })
  handle(v1.ListRootsRequestSchema, { roots: [{ uri: 'file:///project' }] })
  const heard: string[] = []
  client.fallbackNotificationHandler = ({ method }) => Promise.resolve(void heard.push(method))
  const Http = line === 'v1' ? V1Http : V2Http
  await client.connect(
    transport ?? new Http(new URL(`${cluster.node('n1').mcpUrl}/${server}`), { requestInit: as('admin') }),
  )
  onTestFinished(() => client.close())
  const call = async (tool: string, tag: string, options = {}) =>
    textOf(
      await client.callTool({ name: tool, arguments: { tag } }, ...(line === 'v1' ? [undefined, options] : [options])),
    )
  return { client, call, heard }
}

async function expectCancellation(call) {
  const [tag, abort] = [randomUUID(), new AbortController()]
  await expect(call('hang', tag, { signal: abort.signal, onprogress: () => abort.abort('enough') })).rejects.toThrow(
    'enough',
  )
  await waitFor('the cancellation', async () => (await call('events', tag)) === '1')
}

it.each([
  ['v1', 'v2-http', { result: [1] }],
  ['v2', 'v2-http', [1]],
  ['v1', 'dual', { result: [1] }],
  ['v2', 'dual', { result: [1] }],
])('gives a %s client of %s an array output that matches the listed schema', async (line, server, expected) => {
  const { client } = await connect(line, server)
  await client.listTools()
  expect((await client.callTool({ name: 'numbers' })).structuredContent).toEqual(expected)
})

describe.each(servers)('server %s', (server) => {
  it.each(['v1', 'v2'])('serves a %s client: input, headers, progress, cancellation and changes', async (line) => {
    const { client, call, heard } = await connect(line, server)
    await client.listTools()
    expect(await call('greet', 'hello')).toBe('hello: Ada')
    expect(await call('survey', '')).toBe('sampled file:///project')
    expect(await call('region', ' Zürich')).toBe(' Zürich')
    await expectCancellation(call)
    await (line === 'v1'
      ? client.subscribeResource({ uri })
      : client.listen({ toolsListChanged: true, resourceSubscriptions: [uri] }))
    await call('change', randomUUID())
    await waitFor('the resource update', () => heard.includes('notifications/resources/updated'))
    await waitFor('the list change', () => heard.includes('notifications/tools/list_changed'))
  })

  it('sends log messages only at the requested level', async () => {
    const logs = async (meta) =>
      (
        await request('n1', 'tools/call', { name: `${server}__log`, arguments: { tag: '' } }, { meta })
      ).notifications.map(({ params }) => params.data)
    expect(await logs({})).toEqual([])
    expect(await logs({ 'io.modelcontextprotocol/logLevel': 'info' })).toEqual(['error'])
  })
})

it.each(['v1-http', 'v1-stdio'])('never mixes up the elicitations of concurrent calls to %s', async (server) => {
  const calls = ['a', 'b', 'c'].map((tag) => ({ name: `${server}__greet`, arguments: { tag } }))
  const asked = await Promise.all(calls.map((call) => request('n1', 'tools/call', call)))
  for (const [index, call] of calls.entries()) {
    const { tag } = call.arguments
    expect(Object.values(asked[index].result.inputRequests)).toMatchObject([{ params: { message: tag } }])
    const retry = { ...call, ...answering(asked[index].result, { action: 'accept', content: { name: tag } }) }
    expect(textOf((await request('n3', 'tools/call', retry)).result)).toBe(`${tag}: ${tag}`)
  }
})

it('accepts a requestState once, on any node, and only from its caller for its request', async () => {
  const call = { name: 'v1-http__greet', arguments: { tag: randomUUID() } }
  const first = (await request('n1', 'tools/call', call)).result
  const again = (await request('n2', 'tools/call', { ...call, requestState: first.requestState })).result
  expect(again.inputRequests).toEqual(first.inputRequests)
  const retry = { ...call, ...answering(again, accept) }
  for (const [change, caller] of [
    [{}, 'client'],
    [{ arguments: { tag: 'other' } }, 'admin'],
    [{ requestState: `${retry.requestState}=` }, 'admin'],
  ] as const)
    expect((await request('n3', 'tools/call', { ...retry, ...change }, as(caller))).error).toMatchObject({
      code: -32_602,
      message: expect.stringContaining('not issued'),
    })
  expect(textOf((await request('n3', 'tools/call', retry)).result)).toContain('Ada')
  expect((await request('n3', 'tools/call', retry)).error.message).toContain('already ended')
  expect(await countOf('v1-http', call.arguments.tag)).toBe(1)
})

it.each(['v1-http', 'v2-http'])('runs a keyed call to %s once when the client repeats every round', async (server) => {
  const call = { name: `${server}__greet`, arguments: { tag: randomUUID() } }
  const options = { meta: { 'quorate/idempotencyKey': randomUUID() } }
  for (const node of ['n1', 'n3']) {
    const { result } = await request(node, 'tools/call', call, options)
    expect(
      textOf((await request(node, 'tools/call', { ...call, ...answering(result, accept) }, options)).result),
    ).toContain('Ada')
  }
  expect(await countOf(server, call.arguments.tag)).toBe(1)
})

it('translates the errors that the revision has retired or added', async () => {
  const login = { name: 'v1-http__login', arguments: { tag: randomUUID() } }
  const options = { capabilities: { elicitation: { url: {} } } }
  const { result } = await request('n1', 'tools/call', login, options)
  expect(Object.values(result.inputRequests)).toMatchObject([{ params: { mode: 'url' } }])
  const retry = (action) => request('n3', 'tools/call', { ...login, ...answering(result, { action }) }, options)
  expect((await retry('decline')).error.message).toContain('declined')
  expect(textOf((await retry('accept')).result)).toBe('logged in')
  expect(await request('n1', 'tools/call', { name: 'v1-http__survey', arguments: { tag: '' } })).toMatchObject({
    status: 400,
    error: { code: -32_021, data: { requiredCapabilities: { sampling: {} } } },
  })
  expect((await request('n1', 'resources/read', { uri: 'test://absent' })).error.code).toBe(-32_602)
})

it('routes a task to its replica from any node, for its owner only', async () => {
  const { taskId } = (await request('n1', 'tools/call', { name: 'tasks__confirm_delete' })).result
  for (const node of ['n1', 'n1', 'n1', 'n2', 'n3'])
    expect((await request(node, 'tasks/get', { taskId })).result).toMatchObject({ taskId, status: 'input_required' })
  expect((await request('n1', 'tasks/cancel', { taskId }, as('client'))).error.code).toBe(-32_602)
  await request('n3', 'tasks/update', { taskId, inputResponses: { confirm: accept } })
  expect((await request('n2', 'tasks/get', { taskId })).result.status).toBe('completed')
})

it('applies roles, rate limits and audit', async () => {
  const call = (name) =>
    modernRequest(`${cluster.node('n1').mcpUrl}/v2-http`, 'tools/call', { name, arguments: { tag: '' } }, as('narrow'))
  expect((await request('n1', 'tools/list', {}, { headers: {} })).status).toBe(401)
  expect((await request('n1', 'tools/list', {}, as('narrow'))).result).toMatchObject({
    tools: [{ name: 'v2-http__events' }],
    cacheScope: 'private',
  })
  expect((await call('greet')).error.data.code).toBe('denied')
  // The denied call used the first of the two requests.
  expect([(await call('events')).status, (await call('events')).status]).toEqual([200, 429])
  await waitFor('the audit record', async () =>
    JSON.stringify(await api('/v1/audit?principal=key:narrow')).includes('greet'),
  )
})

describe('an exposed workflow', () => {
  const start = async (caller = 'admin') =>
    (await request('n1', 'tools/call', { name: 'workflows__publish' }, as(caller))).result
  const until = (taskId, isReached, caller = 'admin') =>
    waitFor('the task', async () => {
      const { result } = await request('n3', 'tasks/get', { taskId }, as(caller))
      return isReached(result) && result
    })
  const is =
    (wanted) =>
    ({ status }) =>
      status === wanted

  beforeAll(async () => {
    const steps = { review: { approval: { message: 'Publish?' } } }
    const outputs = { review: '${{ steps.review.output }}' }
    await api('/v1/workflows/publish', {
      method: 'PUT',
      body: JSON.stringify({ name: 'publish', expose: true, steps, outputs }),
    })
    await waitFor('the tool', async () =>
      JSON.stringify(await request('n1', 'tools/list')).includes('workflows__publish'),
    )
  })

  it.each([
    ['accept', { structuredContent: { review: { approved: true, by: 'key:admin', comment: 'noted' } } }],
    ['decline', { isError: true }],
  ])('is a task whose approval the client can %s', async (action, expected) => {
    const { taskId } = await start()
    const waiting = await until(taskId, is('input_required'))
    expect(Object.values(waiting.inputRequests)).toMatchObject([{ params: { message: 'Publish?' } }])
    for (const each of ['cancel', action, action])
      expect(
        (
          await request('n2', 'tasks/update', {
            taskId,
            ...answering(waiting, { action: each, content: { comment: 'noted' } }),
          })
        ).error,
      ).toBeUndefined()
    expect((await until(taskId, is('completed'))).result).toMatchObject(expected)
  })

  it('lets a caller without the operate permission cancel it, but not approve it', async () => {
    const { taskId, _meta } = await start('client')
    expect((await until(taskId, ({ statusMessage }) => statusMessage.includes('approval'), 'client')).status).toBe(
      'working',
    )
    const { id, steps } = await api(`/v1/runs/${_meta['quorate/runId']}`)
    const inputResponses = { [`${id}/review/${steps.review.startedAt}`]: accept }
    expect((await request('n2', 'tasks/update', { taskId, inputResponses }, as('client'))).error.data.code).toBe(
      'denied',
    )
    await request('n2', 'tasks/cancel', { taskId }, as('client'))
    await until(taskId, is('cancelled'), 'client')
  })
})

it('serves a v2 client through quorate stdio, and keeps its stream and its pending input when the node stops', async () => {
  const urls = ['n3', 'n1'].map((node) => cluster.node(node).url).join()
  const transport = new StdioClientTransport({
    command: process.execPath,
    args: [builtCli, 'stdio', '--url', urls, '--path', '/mcp/v2-http'],
    env: { QUORATE_API_KEY: keyOf('admin') },
    stderr: 'ignore',
  })
  const { client, call, heard } = await connect('v2', '', 'Grace', transport)
  expect(await call('greet', 'hello')).toBe('hello: Grace')
  expect(await call('region', 'eu')).toBe('eu')
  await expectCancellation(call)
  await client.listen({ resourceSubscriptions: [uri] })
  const greet = { name: 'v1-http__greet', arguments: { tag: 'later' } }
  const { result } = await request('n3', 'tools/call', greet)

  // Round robin puts one of these subscriptions on n3.
  const subscriber = await connect('v2', 'tasks')
  await subscriber.client.listen({ resourceSubscriptions: ['test://a', 'test://b', 'test://c'] })

  await stop('n3')
  await waitFor('the moved subscription', () => subscriber.heard.includes('notifications/resources/updated'))
  expect(textOf((await request('n1', 'tools/call', { ...greet, ...answering(result, accept) })).result)).toBe(
    'later: Ada',
  )
  await waitFor('the reopened stream', () => heard.length === 1)
  await call('change', randomUUID())
  await waitFor('the resource update', () => heard.length === 2)
})

it('serves multi-round-trip calls without a quorum', async () => {
  await stop('n3', 'n1')
  const call = { name: 'v1-http__greet', arguments: { tag: 'alone' } }
  const { result } = await request('n2', 'tools/call', call)
  expect(textOf((await request('n2', 'tools/call', { ...call, ...answering(result, accept) })).result)).toBe(
    'alone: Ada',
  )
})
