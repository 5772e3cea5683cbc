/** Only n1 has an auth section. n2 joins by token and learns everything from the cluster. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { waitFor } from '../../wait.ts'
import { editConfig, fixture } from '../server-api.ts'
import { storedText } from '../stored-text.ts'
import { tryCli } from '../built-cli.ts'

const secret = (name) => `planted-${name}-0123456789`
const analyst = {
  tools: ['echo__echo'],
  resources: ['echo://greeting/*'],
  operations: ['resource.gather', 'workflow.run', 'run.show', 'key.create'],
}
// A test that counts a principal's records, or changes a role, has a key and a role of its own.
const roles = {
  analyst,
  runner: analyst,
  promoted: analyst,
  limited: { tools: ['*'], rateLimit: { requests: 40, perMs: 600_000 } },
}
const apiKeys = [...Object.keys(roles), 'admin', 'operator', 'viewer', 'client', 'nobody'].map((name) => ({
  name,
  key: secret(name),
  roles: name === 'nobody' ? [] : [name],
}))
const createdKeys = new Map()
const errorTexts: string[] = []
let cluster, n1, n2

const keyOf = (who) => createdKeys.get(who) ?? secret(who)
const headersOf = (who) => (who === null ? {} : { authorization: `Bearer ${keyOf(who)}` })

async function send(who, route, body?, { node = n2, headers = {} } = {}) {
  const [method, path] = route.split(' ')
  const types = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' }
  const response = await fetch(node.url + path, {
    method,
    body: JSON.stringify(body),
    headers: { ...types, ...headersOf(who), ...headers },
  })
  const text = await response.text()
  if (!response.ok) errorTexts.push(text)
  return {
    status: response.status,
    headers: response.headers,
    text,
    body: text.startsWith('{') ? JSON.parse(text) : null,
  }
}

const transportOf = (who, path = '/mcp') =>
  new StreamableHTTPClientTransport(new URL(n2.url + path), { requestInit: { headers: headersOf(who) } })

async function connect(transport, capabilities = {}) {
  const client = new Client({ name: 'test', version: '1' }, { capabilities })
  onTestFinished(() => client.close())
  await client.connect(transport)
  return client
}

function cli(who, line) {
  const env = { ...process.env, QUORATE_URL: n1.url, QUORATE_API_KEY: keyOf(who) }
  return tryCli(line.split(' '), { env }).then(({ code, stdout }) => ({ code, stdout }))
}

const toolNames = async (client) => (await client.listTools()).tools.map(({ name }) => name)
const audit = async (query) => (await send('admin', `GET /v1/audit?${query}`)).body
const auditFile = (node) => join(node.dataDir, 'audit', readdirSync(join(node.dataDir, 'audit'))[0])
const echoCall = { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name: 'echo__echo' } }

const untilServing = () =>
  waitFor('both servers', async () => {
    const { servers = [] } = (await send('admin', 'GET /v1/servers')).body
    const isListed = /echo__echo.*scarce__echo/.test((await send('admin', 'GET /v1/tools')).text)
    return isListed && servers.every(({ status }) => status === 'ready')
  })

async function makeRecordsOnN2(count) {
  for (let made = 0; made < count; made += 1) await send('admin', 'POST /v1/tools/echo__pid/call', {})
}

beforeAll(async () => {
  const echo = { ...fixture('echo'), placement: { where: { node: 'n1' } } }
  cluster = await startLocalCluster({
    nodes: 1,
    joiners: 1,
    servers: { echo, scarce: { ...echo, rateLimit: { requests: 3, perMs: 600_000 } } },
    config: { auth: { apiKeys, roles }, log: { level: 'debug' }, mcp: { builtinTools: 'all' } },
  })
  ;[n1, n2] = [...cluster.nodes, ...cluster.joiners]
  editConfig(n2, (config) => Object.assign(config, { auth: undefined, mcpServers: undefined }))
  const { token } = (await send('admin', 'POST /v1/tokens', {}, { node: n1 })).body
  const joined = n2.join(token)
  const firstAnswer = await waitFor('n2 to answer', () =>
    send(null, 'GET /v1/status').then(
      ({ status }) => status !== 503 && status,
      () => null,
    ),
  )
  await joined
  if (firstAnswer !== 401) throw new Error(`the joining node answered an anonymous request with ${firstAnswer}`)
  await untilServing()
}, 90_000)

afterAll(() => cluster?.stop())

afterEach(expectNoPlantedSecret)

/** No test may leave one in logs, audit records, metrics or errors. */
async function expectNoPlantedSecret() {
  const outputs = [...errorTexts, (await send('admin', 'GET /v1/keys')).text]
  for (const node of [n1, n2])
    outputs.push(
      readFileSync(node.logFile, 'utf8'),
      storedText(join(node.dataDir, 'audit')),
      (await send('viewer', 'GET /metrics', undefined, { node })).text,
    )
  expect(outputs.join('\n').match(/.*(?:planted-|qk1\.).*/g)).toBeNull()
}

it('leaves no operation open to a request without a credential or without a role', async () => {
  const { paths } = (await send('admin', 'GET /v1/openapi.json')).body
  const routes = Object.entries(paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path.replaceAll(/\{\w+\}/g, 'x')}`),
  )
  expect(routes.length).toBeGreaterThan(60)
  routes.push('POST /mcp', 'GET /mcp/echo', 'DELETE /mcp/group/g', 'GET /sse', 'POST /messages')
  const signed = ['POST /v1/signals/x/x/x', 'GET /v1/step-files/x/x', 'PUT /v1/step-files/x/x']
  const notRefused = async (who, status) => {
    const answers = await Promise.all(routes.map((route) => send(who, route, route.startsWith('P') ? {} : undefined)))
    // A signed URL takes no key, and refuses an invalid signature.
    return routes.filter((route, at) => answers[at].status !== (signed.includes(route) ? 404 : status)).sort()
  }
  const signIn = ['GET /v1/login', 'POST /v1/login', 'POST /v1/login/end', 'POST /v1/login/refresh', 'PUT /v1/login']
  const withLink = ['GET /v1/invitation/ca/x', 'POST /v1/invitation/accept', 'POST /v1/invitation/preview']
  const open = ['GET /oauth/client.json', 'GET /readyz', ...signIn, ...withLink].sort()
  expect(await notRefused(null, 401)).toEqual(open)
  expect(await notRefused('wrong', 401)).toEqual(open)
  expect(await notRefused('nobody', 403)).toEqual([...open, 'GET /v1/whoami', 'POST /v1/hooks/x'].sort())
  expect((await send('nobody', 'GET /v1/whoami')).body.operations.sort()).toEqual([
    'auth.whoami',
    'invitation.accept',
    'invitation.ca',
    'invitation.preview',
    'login.begin',
    'login.end',
    'login.finish',
    'login.refresh',
    'login.show',
    'node.ready',
    'oauth.client',
    'signal.receive',
    'step-file.get',
    'step-file.put',
    'webhook.receive',
  ])
  expect((await send(null, 'GET /healthz')).status).toBe(200)
})

it.each([
  ['admin', [200, 200, 200, 200]],
  ['operator', [200, 200, 200, 403]],
  ['viewer', [403, 200, 403, 403]],
  ['client', [200, 403, 403, 403]],
])('gives the %s role its permissions, and its own idempotency keys', async (who, expected) => {
  const headers = { 'x-api-key': secret(who), 'idempotency-key': 'same' }
  const requests = [
    ['POST /v1/tools/echo__echo/call', { arguments: { text: secret(`text-${who}`) } }],
    ['GET /v1/status'],
    ['PUT /v1/kv/k', secret(`value-${who}`)],
    ['GET /v1/tokens'],
  ]
  const answers = await Promise.all(requests.map(([route, body]) => send(null, route, body, { headers })))
  expect(answers.map(({ status }) => status)).toEqual(expected)
})

it('limits lists and calls to the role, over MCP and HTTP', async () => {
  const all = await connect(transportOf('analyst'))
  expect(await toolNames(all)).toEqual(['echo__echo'])
  expect((await all.listPrompts()).prompts).toEqual([])
  expect((await all.readResource({ uri: 'echo://greeting/x' })).contents).toHaveLength(1)
  await expect(all.readResource({ uri: 'echo://greeting' })).rejects.toThrow('may not')
  await expect(all.callTool({ name: 'echo__pid' })).rejects.toThrow('Unknown tool')
  const one = await connect(transportOf('analyst', '/mcp/echo'), { sampling: {} })
  expect(await toolNames(one)).toEqual(['echo'])
  await expect(one.callTool({ name: 'pid' })).rejects.toThrow('may not')
  await expect(one.getPrompt({ name: 'greet' })).rejects.toThrow('may not')
  expect((await send('analyst', 'GET /v1/tools')).body.tools).toMatchObject([{ name: 'echo__echo' }])
  for (const name of ['echo__pid', 'echo__absent'])
    expect((await send('analyst', `POST /v1/tools/${name}/call`, {})).status).toBe(403)
  expect((await audit('principal=key:analyst&outcome=denied&target=echo__pid')).records).toHaveLength(3)
  expect((await send('viewer', 'GET /metrics')).text).toContain('quorate_access_denials_total{code="denied"}')
})

it("limits built-in tools, search and gather to the caller's rights", async () => {
  const viewer = await connect(transportOf('viewer', '/mcp/quorate'))
  expect((await viewer.callTool({ name: 'cluster_status' })).isError).toBeFalsy()
  expect(await toolNames(viewer)).not.toContain('set_state')
  await expect(viewer.callTool({ name: 'set_state', arguments: { key: 'k', value: 1 } })).rejects.toThrow(
    'Unknown tool',
  )
  const nested = { arguments: { name: 'quorate__set_state', arguments: { key: 'nested', value: 1 } } }
  await send('client', 'POST /v1/tools/quorate__call_tool/call', nested)
  expect((await send('admin', 'GET /v1/kv/nested')).status).toBe(404)
  expect(JSON.parse((await cli('analyst', 'tool search echo --json')).stdout).tools).toMatchObject([
    { name: 'echo__echo' },
  ])
  const { servers } = (await send('analyst', 'POST /v1/resources/gather', {})).body
  expect(servers.flatMap(({ resources }) => resources)).toEqual([])
})

it('binds a session to its principal on every node', async () => {
  const transport = transportOf('client')
  await connect(transport)
  const options = { node: n1, headers: { 'mcp-session-id': transport.sessionId } }
  expect((await send('admin', 'POST /mcp', echoCall, options)).status).toBe(404)
  for (const method of ['GET', 'DELETE'])
    expect((await send('admin', `${method} /mcp`, undefined, options)).status).toBe(404)
  // A slow answer comes as an event stream.
  expect((await send('client', 'POST /mcp', echoCall, options)).text).toContain('"result":')
})

it('carries the principal with an HTTP+SSE message that arrives at another node', async () => {
  let who = 'analyst'
  const viaOtherNode = (url, init) =>
    fetch(init.method === 'POST' ? String(url).replace(n2.url, n1.url) : url, {
      ...init,
      headers: { ...Object.fromEntries(new Headers(init.headers)), ...headersOf(who) },
    })
  const client = await connect(new SSEClientTransport(new URL(`${n2.url}/sse`), { fetch: viaOtherNode }))
  expect(await toolNames(client)).toEqual(['echo__echo'])
  who = 'client'
  await expect(client.listTools()).rejects.toThrow('404')
})

it('sends QUORATE_API_KEY from the stdio bridge', async () => {
  const env = { QUORATE_URL: n2.url, QUORATE_API_KEY: secret('analyst') }
  const transport = new StdioClientTransport({
    command: process.execPath,
    args: [builtCli, 'stdio'],
    env,
    stderr: 'ignore',
  })
  expect(await toolNames(await connect(transport))).toEqual(['echo__echo'])
})

it("runs workflow steps with the caller's rights, and hides the run from others", async () => {
  await send('operator', 'PUT /v1/workflows/w', {
    name: 'w',
    steps: { a: { tool: 'echo__echo' }, b: { tool: 'echo__pid', dependsOn: ['a'] } },
  })
  const run = (await send('runner', 'POST /v1/workflows/w/runs?wait=true', {})).body
  expect(run).toMatchObject({ status: 'failed', steps: { a: { status: 'succeeded' }, b: { status: 'failed' } } })
  expect((await send('client', `GET /v1/runs/${run.id}`)).status).toBe(404)
  const { records } = await audit(`run=${run.id}&principal=key:runner`)
  expect(records.map(({ kind, step }) => [kind, step].join()).sort()).toEqual(['change,', 'denial,b', 'step,a'])
  expect(new Set(records.map(({ traceId }) => traceId)).size).toBe(1)
})

it('creates a key that works at once on another node, and revokes it with its streams', async () => {
  createdKeys.set('ci', (await cli('admin', 'key create ci --role operator --expires 1h')).stdout.trim())
  const stream = await fetch(`${n2.url}/v1/events`, { headers: headersOf('ci') })
  const ended = stream.text().catch(() => 'closed')
  expect(stream.status).toBe(200)
  expect((await send('admin', 'POST /v1/keys', { name: 'ci', roles: ['client'] })).status).toBe(409)
  expect((await send('analyst', 'POST /v1/keys', { name: 'up', roles: ['admin'] })).status).toBe(403)
  expect((await send('analyst', 'POST /v1/keys', { name: 'twin', roles: ['analyst'] })).status).toBe(403)
  expect((await cli('admin', 'key list')).stdout).toMatch(/ci\s+operator\s+active\s+api/)
  expect((await cli('admin', 'key revoke ci')).code).toBe(0)
  expect((await send('ci', 'GET /v1/status')).status).toBe(401)
  expect(await ended).toBe('closed')
  expect((await cli('ci', 'whoami')).code).toBe(6)
})

it('accepts key names with spaces, slashes and any script', async () => {
  const name = 'Zoë CI/東京'
  const created = await send('admin', 'POST /v1/keys', { name, roles: ['client'] })
  expect([created.status, created.body.error]).toEqual([201, undefined])
  expect((await send('admin', `DELETE /v1/keys/${encodeURIComponent(name)}`)).body).toEqual({
    name,
    revoked: true,
    unconfirmed: [],
  })
})

it('closes the streams of a key that expires', async () => {
  createdKeys.set(
    'brief',
    (await send('admin', 'POST /v1/keys', { name: 'brief', roles: ['viewer'], expiresInMs: 2000 })).body.key,
  )
  await fetch(`${n1.url}/v1/events`, { headers: headersOf('brief') })
    .then((stream) => stream.text())
    .catch(() => null)
  expect((await send('brief', 'GET /v1/status')).status).toBe(401)
})

it('shares the rate limits of a principal and of a server between the nodes', async () => {
  const burst = async (tool, count) => {
    const calls = Array.from({ length: count }, (_, at) =>
      send('limited', `POST /v1/tools/${tool}/call`, {}, { node: at % 2 ? n1 : n2 }),
    )
    return (await Promise.all(calls)).filter(({ status }) => status !== 429).length
  }
  expect(await burst('scarce__echo', 20)).toBe(3)
  expect(await burst('echo__echo', 100)).toBe(37)
  const transport = transportOf('limited')
  await connect(transport)
  const refused = await send('limited', 'POST /mcp', echoCall, { headers: { 'mcp-session-id': transport.sessionId } })
  expect(refused).toMatchObject({ status: 429, body: { id: 1, error: { data: { code: 'rate-limited' } } } })
  expect(Number(refused.headers.get('retry-after'))).toBeGreaterThan(1)
})

it('applies a reloaded role on the other node', async () => {
  editConfig(n1, (config) => config.auth.roles.promoted.tools.push('echo__pid'))
  await send('admin', 'POST /v1/config/reload', {}, { node: n1 })
  await waitFor(
    'the new right',
    async () => (await send('promoted', 'POST /v1/tools/echo__pid/call', {})).status === 200,
  )
})

it('pages through the audit records of both nodes', async () => {
  await send('admin', 'POST /v1/keys', { name: 'paged', roles: ['client'] }, { node: n1 })
  await send('admin', 'DELETE /v1/keys/paged', undefined, { node: n1 })
  await makeRecordsOnN2(80)
  const pages = [await audit('limit=37')]
  while (pages.at(-1).next) pages.push(await audit(`limit=37&after=${pages.at(-1).next}`))
  const records = pages.flatMap((page) => page.records)
  // A timer writes the count of suppressed denials, which may happen between the two readings.
  const isLateCount = ({ action, time }) => action === 'audit.suppress' && time > records[0].time
  expect(records).toEqual((await audit('limit=1000')).records.filter((record) => !isLateCount(record)))
  expect(records.find(({ target }) => target === 'echo__pid')).toMatchObject({
    kind: 'call',
    node: 'n2',
    replica: 'n1',
    address: '127.0.0.1',
  })
  expect((await cli('admin', 'audit list --action key.revoke --since 1h --outcome ok')).stdout).toMatch(
    /key:admin\s+key.revoke\s+paged\s+ok/,
  )
})

it('names the first altered record of another node after its restart', async () => {
  await makeRecordsOnN2(4)
  expect((await cli('admin', 'audit verify')).code).toBe(0)
  await n2.kill('SIGTERM')
  const reverse = (_, before, outcome) => before + (outcome === 'ok' ? 'denied' : 'ok')
  writeFileSync(auditFile(n2), readFileSync(auditFile(n2), 'utf8').replace(/(\{"seq":3,.*?"outcome":")(\w+)/, reverse))
  await n2.restart()
  await untilServing()
  await waitFor(
    'n1 to reach n2',
    async () => (await send('admin', 'GET /v1/audit', undefined, { node: n1 })).body.unreachable.length === 0,
  )
  expect(await cli('admin', 'audit verify')).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/n2.*record 3 is altered/),
  })
})
