/** HTTP APIs on two real nodes. The servers run on n1, and clients use n2. */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import { reply, startApi } from '../../integration/mcp/upstream/api/api-under-test.ts'
import { modernRequest } from '../modern-client.ts'
import { answers, apiKeysOf, keyOf, send, sendUntil } from '../security/principals.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 })

const upload = { operationId: 'attach', requestBody: { content: { 'multipart/form-data': {} } } }
const documentWith = (...names) => ({
  openapi: '3.1.0',
  paths: {
    '/files': { post: upload },
    ...Object.fromEntries(names.map((operationId) => [`/${operationId}`, { get: { operationId } }])),
  },
})
let published = documentWith('list')
const api = await startApi()
const docs = await startApi((response) => reply(200, published)(response))
const authority = await createAuthority('corp', Date.now())
const secure = createServer(await authority.issue('docs', ['127.0.0.1']), (_, response) =>
  reply(200, documentWith('list'))(response),
)
await once(secure.listen(0, '127.0.0.1'), 'listening')
const secureUrl = `https://127.0.0.1:${secure.address().port}`
const url = `${api.url}/v1`
const token = 'token-of-the-team'
const common = {
  url,
  placement: { where: { node: 'n1' } },
  circuitBreaker: { enabled: false },
  rollout: { healthyMs: 0 },
}
const config = {
  // With two voters, the leader is lost whenever a busy machine pauses either node for this long.
  consensus: { electionTimeoutMs: 4000 },
  auth: {
    apiKeys: apiKeysOf({ admin: 'admin', ops: 'operator', ada: 'reader' }),
    roles: { reader: { tools: ['*__get'] } },
  },
  registry: { allowHosts: [api.url, docs.url, secureUrl].map((each) => new URL(each).host) },
  policies: [
    { name: 'p', tools: ['plain__*'], when: 'has(arguments.path) && arguments.path == "/admin"', deny: 'No' },
    { name: 'sum', tools: ['plain__post'], when: 'arguments.?body.amount.orValue(0) > 100', deny: 'Too much' },
    { name: 'held', tools: ['pay__post'], approval: {} },
  ],
  groups: { desk: { tools: { refund: { tool: 'pay__post', arguments: { path: '/refunds' } } } } },
}
const servers = { filed: { ...common, api: { openapi: docs.url } } }
let cluster, node

const admin = (route, body?) => send(node, 'admin', route, body)
const call = (tool, given = {}, who = 'admin') => send(node, who, `POST /tools/${tool}/call`, { arguments: given })
const expectTokenHidden = () => expect(answers.splice(0).join()).not.toContain(token)
const breaks = (response) => response.destroy()
const cli = (...args) =>
  execCli(args, {
    env: { ...process.env, QUORATE_URL: node.url, QUORATE_API_KEY: keyOf('admin') },
  }).then(({ stdout, stderr }) => ({ stdout, all: stdout + stderr }))

async function offers(server, names) {
  const own = ({ tools }) => tools?.flatMap(({ name }) => name.split(`${server}__`)[1] ?? []).toSorted()
  await sendUntil(node, 'admin', 'GET /tools', (body) => own(body)?.join(' ') === names)
  await sendUntil(node, 'admin', `GET /servers/${server}`, ({ status, updating }) => status === 'ready' && !updating)
}

async function run(step) {
  // An apply of the export takes over the workflows that exist by then, and a later change would warn of that.
  const name = `w-${randomUUID()}`
  expect(await admin(`PUT /workflows/${name}`, { name, steps: { step } })).toMatchObject({ body: { warnings: [] } })
  const { id } = (await admin(`POST /workflows/${name}/runs`, {})).body
  const hasStopped = ({ finishedAt, steps }) => finishedAt ?? steps.step.status === 'unknown'
  return (await sendUntil(node, 'admin', `GET /runs/${id}`, hasStopped)).steps.step
}

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 2, config, servers })
  node = cluster.node('n2')
  await offers('filed', 'list')
  await admin('PUT /credentials/team', { value: token })
  const flags = ['--set', 'allow=[get, post]', '--set', 'circuitBreaker.enabled=false', '--where', 'node=n1']
  await cli('server', 'add', 'plain', url, '--api', '-H', 'Authorization: Bearer ${credential:team}', ...flags)
  await offers('plain', 'get post')
  if (api.requests.length > 0) throw new Error('a start has sent a request')
})
beforeEach(() => {
  published = documentWith('list')
  api.answer()
  docs.answer()
})
afterEach(async () => {
  node = cluster.node('n2')
  // An export would include the servers of earlier tests.
  for (const { name } of (await admin('GET /servers')).body.servers)
    if (!['filed', 'plain'].includes(name)) await admin(`DELETE /servers/${name}`)
  expectTokenHidden()
})
afterAll(() => Promise.all([cluster?.stop(), api.stop(), docs.stop(), once(secure.close(), 'close')]))

it('applies roles and policies, and hides the credential', async () => {
  api.answer(reply(200, `{\n"token": "${token}"\n}`))
  const headers = { authorization: `Bearer ${keyOf('ada')}` }
  const { result } = await modernRequest(node.mcpUrl, 'tools/call', { name: 'plain__get' }, { headers })
  expect(result.structuredContent).toMatchObject({ body: { token: '[redacted]' }, masked: true })
  expect((await call('plain__post', {}, 'ada')).status).toBe(403)
  expect((await call('plain__get', { path: '/admin' }, 'ada')).text).toContain('No')
  expect(api.requests).toMatchObject([{ headers: { authorization: `Bearer ${token}` } }])
})

it('evaluates a policy on every row of a large table, and sends the table unchanged', async () => {
  const headers = { authorization: `Bearer ${keyOf('admin')}` }
  const rows = Array.from({ length: 12_000 }, (_, index) => `${index / 200},${'ü'.repeat(100)}`)
  const table = ['amount,note', ...rows].join('\n')
  const post = (text) => {
    const given = { headers: { 'content-type': 'text/csv' }, text }
    return modernRequest(node.mcpUrl, 'tools/call', { name: 'plain__post', arguments: given }, { headers })
  }
  expect(JSON.stringify(await post(`${table}\n500,last`))).toContain('Too much')
  expect(await post(table)).toMatchObject({ result: { structuredContent: { status: 200 } } })
  expect(api.requests.map(({ body }) => body === table)).toEqual([true])
})

it("holds a group's write for approval, limits the rate, and records the call", async () => {
  const rateLimit = { requests: 1, perMs: 3_600_000 }
  await admin('POST /servers', { name: 'pay', ...common, api: true, allow: ['post'] })
  await admin('POST /servers', { name: 'scarce', ...common, api: true, allow: ['get'], rateLimit })
  await offers('pay', 'post')
  await offers('scarce', 'get')
  const headers = { authorization: `Bearer ${keyOf('ops')}` }
  const refund = { name: 'refund', arguments: { body: { amount: 5 } } }
  const held = modernRequest(`${node.mcpUrl}/group/desk`, 'tools/call', refund, { headers })
  const { approvals } = await sendUntil(node, 'admin', 'GET /approvals', (body) => body.approvals?.length > 0)
  expect(api.requests).toEqual([])
  await admin(`POST /approvals/${approvals[0].id}/approve`, {})
  expect(await held).toMatchObject({ result: { structuredContent: { status: 200 } } })
  for (const status of [200, 429]) expect((await call('scarce__get', {}, 'ada')).status).toBe(status)
  expect(api.requests).toMatchObject([{ method: 'POST', url: '/v1/refunds', body: '{"amount":5}' }, { method: 'GET' }])
  const isCounted = ({ key, calls }) => key === 'key:ops' && calls === 1
  await sendUntil(node, 'admin', 'GET /usage?server=pay', ({ rows }) => rows.some(isCounted))
  await sendUntil(
    node,
    'admin',
    'GET /audit?kind=call&principal=key:ops&server=pay&outcome=ok',
    ({ records }) => records.length > 0,
  )
})

it('repeats a broken request only if it is a GET, or its tool is marked', async () => {
  const tools = { get: { readOnly: false }, put: { idempotent: true } }
  await admin('POST /servers', { name: 'marked', ...common, api: true, tools, allow: ['get', 'put'] })
  await offers('marked', 'get put')
  const seen = []
  for (const tool of ['plain__get', 'filed__list', 'marked__put', 'plain__post', 'marked__get']) {
    api.answer(breaks)
    seen.push(`${(await call(tool)).status} after ${api.requests.length}`)
  }
  expect(seen).toEqual(['200 after 2', '200 after 2', '200 after 2', '504 after 1', '504 after 1'])
})

it('masks large answers on another thread, and keeps them apart', async () => {
  const bodies = ['a', 'é', 'c'].map((letter) => ({ token, rows: Array.from({ length: 100_000 }, () => letter) }))
  api.answer(
    ...bodies.map(
      () => (response, request) => reply(200, JSON.stringify(bodies[request.url.at(-1)], null, 1))(response),
    ),
  )
  const results = await Promise.all(bodies.map((_, index) => call('plain__get', { path: `/${index}` })))
  for (const [index, { body }] of results.entries()) {
    const { content, structuredContent } = body.result
    expect(structuredContent.body).toEqual({ ...bodies[index], token: '[redacted]' })
    expect(JSON.parse(content[0].text)).toEqual(structuredContent)
  }
})

it('lets a step wait after a 429, and leaves its broken write unknown', async () => {
  api.answer(reply(429, {}, { 'retry-after': 1 }), breaks)
  expect((await run({ tool: 'plain__post', retry: { maxAttempts: 3 } })).status).toBe('unknown')
  expect(api.requests).toHaveLength(2)
})

it.each(['plain__get', 'filed__list'])('reads all pages of %s, or fails', async (tool) => {
  const pages = { while: 'output.next != null', next: '${{ output.next }}', items: 'output.body' }
  api.answer(reply(200, [1], { link: '</v1/more?c=2>; rel=next' }), reply(200, [2]))
  expect((await run({ tool, pages })).output).toEqual([1, 2])
  expect(api.requests[1].url).toBe('/v1/more?c=2')
  api.answer(reply(200, [1], { link: '</v2>; rel=next' }))
  expect((await run({ tool, pages })).error.message).toContain('cannot be followed')
})

it(
  'reads a document again only when asked, and keeps it for a rollback and in a backup',
  { timeout: 240_000 },
  async () => {
    // Reads a document again only when asked, and rolls back to the earlier one.
    const { body } = await admin('POST /servers', { name: 'doc', ...common, api: { openapi: docs.url } })
    expect(body.warnings).toEqual([expect.stringContaining('no tool for attach')])
    await offers('doc', 'list')
    published = documentWith('list', 'more')
    docs.answer()
    await admin('PATCH /servers/doc', { timeoutMs: 50_000 })
    const { stdout } = await cli('export')
    expect(stdout).not.toContain('digest')
    writeFileSync(`${cluster.dir}/all.yaml`, stdout)
    await cli('apply', `${cluster.dir}/all.yaml`, '--yes')
    expect([docs.requests, (await admin('GET /servers/doc')).body.version]).toEqual([[], 2])
    await cli('server', 'update', 'doc', '--openapi', docs.url)
    await offers('doc', 'list more')
    await cli('server', 'rollback', 'doc')
    await offers('doc', 'list')
    await cli('server', 'restart', 'filed')
    await offers('filed', 'list more')

    // Serves the operations from a backup, without the document.
    const dir = `${cluster.dir}/restored`
    docs.answer()
    await cli('snapshot', 'save', `${cluster.dir}/backup`)
    await cli('snapshot', 'restore', `${cluster.dir}/backup`, '--data-dir', `${dir}/n1/data`, '--node-id', 'n1')
    const env = { QUORATE_CLUSTER_SECRET_FILE: `${cluster.dir}/secret` }
    const restored = await startLocalCluster({ nodes: 1, dir, env, config, servers })
    onTestFinished(() => restored.stop())
    node = restored.nodes[0]
    await offers('doc', 'list')
    await offers('filed', 'list more')
    expect([(await call('doc__list')).status, docs.requests]).toEqual([200, []])
  },
)

it('needs consent for a document, or a rollback, that would lift a deny list', async () => {
  await admin('POST /servers', { name: 'narrow', ...common, api: true, deny: ['get'] })
  await offers('narrow', 'delete patch post put')
  const update = ['server', 'update', 'narrow', '--openapi', docs.url]
  await expect(cli(...update)).rejects.toThrow(/deny restricts get.*add --yes/s)
  expect((await admin('GET /servers/narrow')).body.version).toBe(1)
  await cli(...update, '--yes')
  await cli('server', 'rollback', 'narrow')
  await expect(cli('server', 'rollback', 'narrow', '2')).rejects.toThrow('add --yes')
})

it('needs consent for an apply that would lift a deny list, but not for one that corrects the list too', async () => {
  const apply = (entry, ...flags) => {
    writeFileSync(`${cluster.dir}/guarded.json`, JSON.stringify({ mcpServers: { guarded: { ...common, ...entry } } }))
    return cli('apply', `${cluster.dir}/guarded.json`, ...flags)
  }
  writeFileSync(`${cluster.dir}/guarded-api.json`, JSON.stringify(documentWith('list', 'more')))
  const [plain, api] = [{ api: true, deny: ['get'] }, { openapi: 'guarded-api.json' }]
  await apply(plain)
  await expect(apply({ ...plain, api })).rejects.toThrow(/deny restricts get.*nothing was changed.*add --yes/s)
  expect((await admin('GET /servers/guarded')).body.version).toBe(1)
  await apply({ api, deny: ['list', 'more'] })
  await expect(apply({ api: true, deny: ['list', 'more'] })).rejects.toThrow('add --yes')
  await apply({ api: true, deny: ['list', 'more'] }, '--yes')
  await offers('guarded', 'delete get patch post put')
})

it('refuses too many tools with advice, and follows a change of allow', async () => {
  const large = documentWith('userA', 'userB', 'repoA')
  for (const { get = {} } of Object.values(large.paths))
    get.parameters = [{ name: 'q', in: 'query', description: 'x'.repeat(700_000) }]
  writeFileSync(`${cluster.dir}/large.json`, JSON.stringify(large))
  await expect(cli('server', 'add', 'large', url, '--openapi', `${cluster.dir}/large.json`)).rejects.toThrow(
    /only 2 of the 3 allowed .*allow.*user\* \(2\), repo\* \(1\)/,
  )
  const mcpServers = { large: { ...common, api: { openapi: 'large.json' }, allow: ['userA'] } }
  writeFileSync(`${cluster.dir}/team.json`, JSON.stringify({ mcpServers }))
  await cli('apply', `${cluster.dir}/team.json`, '--yes')
  await offers('large', 'userA')
  expect((await admin('PATCH /servers/large', { allow: null })).status).toBe(400)
  await admin('PATCH /servers/large', { allow: ['repo*'] })
  await offers('large', 'repoA')
})

it('applies an export whose OpenAPI file lies beside it and has been edited', async () => {
  const folder = `${cluster.dir}/repository`
  mkdirSync(folder)
  const write = (name, value) => writeFileSync(`${folder}/${name}`, JSON.stringify(value))
  write('api.json', documentWith('list'))
  write('team.json', { mcpServers: { edited: { ...common, api: { openapi: 'api.json' } } } })
  await cli('apply', folder, '--yes')
  await offers('edited', 'list')
  const { stdout } = await cli('export', '--owner', 'repository', '--json')
  expect(stdout).toContain('digest')
  writeFileSync(`${folder}/team.json`, stdout)
  write('api.json', documentWith('list', 'more'))
  await cli('apply', folder, '--yes')
  await offers('edited', 'list more')
  writeFileSync(`${cluster.dir}/repository.json`, stdout)
  expect((await cli('apply', `${cluster.dir}/repository.json`, '--dry-run', '--take-over')).all).toContain(
    'there is no file',
  )
})

it("downloads a document under the server's CA, and says if it meets a login", async () => {
  const add = (...flags) => cli('server', 'add', 'private', secureUrl, '--openapi', ...flags)
  docs.answer(reply(302, {}, { location: '/login' }), reply(200, '<!DOCTYPE html><style>a: b: c'))
  await expect(add(docs.url)).rejects.toThrow('was redirected to a web page, such as a login')
  await expect(add(secureUrl)).rejects.toThrow('--tls-ca')
  await admin('PUT /credentials/ca', { value: authority.cert })
  await add(secureUrl, '--tls-ca', 'ca')
  await offers('private', 'list')
})

it("guards a document's download, and reads no file of the node", async () => {
  const unlisted = await startApi()
  onTestFinished(unlisted.stop)
  const add = (openapi) => admin('POST /servers', { name: 'x', url, headers: { key: token }, api: { openapi } })
  docs.answer(reply(302, {}, { location: unlisted.url }))
  for (const openapi of [docs.url, unlisted.url]) expect((await add(openapi)).text).toContain('registry.allowHosts')
  writeFileSync(`${cluster.dir}/local.json`, JSON.stringify(documentWith('list')))
  expect((await add(`${cluster.dir}/local.json`)).text).toContain('expected a URL')
  expect([unlisted.requests, docs.requests[0].headers.key]).toEqual([[], undefined])
})

it("lets no operator send other requests with an admin's secret", async () => {
  const described = { api: { openapi: docs.url }, disabled: true }
  await admin('POST /servers', { name: 'header', url, headers: { Authorization: token }, ...described })
  await admin('POST /servers', { name: 'query', url: `${url}?token=${token}`, disabled: true })
  published = documentWith('list', 'keys')
  for (const [name, patch, status] of [
    ['plain', { api: { requestHeaders: ['Sudo'] } }, 403],
    ['plain', { url: api.url, headers: { Authorization: 'Bearer ${credential:team}' } }, 403],
    ['header', { api: { openapi: docs.url } }, 403],
    ['header', { api: true }, 400],
    ['header', { url: api.url }, 400],
    ['query', { api: true }, 403],
    ['header', { timeoutMs: 1000 }, 200],
  ] as const)
    expect([patch, (await send(node, 'ops', `PATCH /servers/${name}`, patch)).status]).toEqual([patch, status])
})

it('hides a credential that the document quotes', async () => {
  const parameters = [{ name: 'q', in: 'query', schema: { default: token } }]
  published = { openapi: '3.1.0', paths: { '/': { get: { summary: `Use ${btoa(token)}`, parameters } } } }
  const headers = { 'X-Own': '${credential:team}' }
  await admin('POST /servers', { name: 'quoting', ...common, headers, api: { openapi: docs.url } })
  await offers('quoting', 'get')
  const { result } = await modernRequest(
    node.mcpUrl,
    'tools/list',
    {},
    { headers: { authorization: `Bearer ${keyOf('ada')}` } },
  )
  const { description, inputSchema } = result.tools.find(({ name }) => name === 'quoting__get')
  expect([description, inputSchema.properties.q.default]).toEqual(['Use [redacted]', '[redacted]'])
})
