/** What an HTTP server learns about its caller. The servers run on n1, and clients use n2. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { decodeJwt, exportJWK, generateKeyPair, SignJWT } from 'jose'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'
import { storedText } from '../stored-text.ts'
import { answers, apiKeysOf, keyOf, send, sendUntil } from './principals.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 120_000 })

let cluster, issuer, upstream, keys, n1, n2
const placement = { where: { node: 'n1' } }
const exchange = { grant: 'token_exchange', audience: 'crm' }
const callerKeys = {
  identityHeaders: { 'X-User': 'principal', 'X-Roles': 'roles' },
  forwardHeaders: ['X-Tenant', 'X-Copy'],
}
/** The headers of every request that a server has received. */
const received = []
const userTokens = []
const exchanges = []
const revoked = new Set()

async function listen(handle) {
  const server = createServer((req, res) => {
    const reply = (status, body) =>
      res.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    void text(req).then((body) => handle({ req, res, reply, body }))
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return { url: `http://127.0.0.1:${server.address().port}`, stop: () => server.close().closeAllConnections() }
}

async function serveIssuer({ req, reply, body }) {
  if (req.url === '/token' || req.url === '/other-token') {
    const form = Object.fromEntries(new URLSearchParams(body))
    const { sub } = decodeJwt(form.subject_token)
    exchanges.push({ ...form, sub, path: req.url, client: req.headers.authorization })
    if (sub === 'banned')
      return reply(400, { error: 'invalid_grant', error_description: `no licence for ${form.subject_token}` })
    const token =
      sub === 'echoed' ? form.subject_token : `${sub}@${form.audience}#${exchangesOf(sub).length}.planted-exchange`
    return reply(200, { access_token: token, token_type: 'Bearer', expires_in: sub === 'brief' ? 2 : 600 })
  }
  if (req.url === '/keys') return reply(200, { keys: [await exportJWK(keys.publicKey)] })
  return reply(200, { issuer: issuer.url, jwks_uri: `${issuer.url}/keys`, token_endpoint: `${issuer.url}/token` })
}

const exchangesOf = (subject) => exchanges.filter(({ sub }) => sub === subject)

let sseStream
/** Its tool returns the request's headers. `/modern` speaks MCP 2026-07-28, and `/sse` the HTTP+SSE transport. */
function serveMcp({ req, res, reply, body }) {
  received.push(req.headers)
  if (revoked.has(req.headers.authorization?.split('.')[0]))
    return res.writeHead(401, { 'www-authenticate': 'Bearer error="invalid_token"' }).end()
  if (req.url === '/sse') {
    sseStream = res.writeHead(200, { 'content-type': 'text/event-stream' })
    return res.write('event: endpoint\ndata: /messages\n\n')
  }
  if (req.method !== 'POST') return reply(405, {})
  const { id, method } = JSON.parse(body)
  if (id === undefined) return res.writeHead(202).end()
  const capabilities = { tools: {} }
  const result = {
    initialize: { protocolVersion: '2025-06-18', capabilities, serverInfo: { name: 'echo', version: '1' } },
    'server/discover': { supportedVersions: ['2026-07-28'], capabilities },
    'tools/list': { tools: ['headers', 'held'].map((name) => ({ name, inputSchema: { type: 'object' } })) },
    'tools/call': {
      content: [],
      structuredContent: { ...req.headers, authorization: req.headers.authorization?.split('.')[0] },
    },
  }[method]
  const message = {
    jsonrpc: '2.0',
    id,
    result: { ...result, ...(req.url === '/modern' && { resultType: 'complete' }) },
  }
  if (req.url !== '/messages') return reply(200, message)
  sseStream.write(`event: message\ndata: ${JSON.stringify(message)}\n\n`)
  return res.writeHead(202).end()
}

async function tokenOf(sub, roles = ['client']) {
  const jwt = new SignJWT({ sub, roles, iss: issuer.url, aud: 'quorate', jti: String(userTokens.length) })
  userTokens.push(await jwt.setProtectedHeader({ alg: 'ES256' }).setExpirationTime('10m').sign(keys.privateKey))
  return userTokens.at(-1)
}

async function viaApi(name, headers, body = {}) {
  const request = { method: 'POST', headers: { ...headers, 'content-type': 'application/json' } }
  const response = await fetch(`${n2.url}/v1/tools/${name}/call`, {
    ...request,
    body: JSON.stringify({ arguments: {}, ...body }),
  })
  const { result, error } = await response.json()
  return result?.structuredContent ?? error
}

async function viaSession(name, transport) {
  const client = new Client({ name: 'test', version: '1' })
  await client.connect(transport)
  onTestFinished(() => client.close())
  return (await client.callTool({ name })).structuredContent
}

/** Each way to call a tool. The HTTP+SSE client holds its stream on n1 and posts to n2. */
const clients = {
  api: viaApi,
  modern: async (name, headers) =>
    (await modernRequest(n2.mcpUrl, 'tools/call', { name }, { headers })).result.structuredContent,
  session: (name, headers) =>
    viaSession(name, new StreamableHTTPClientTransport(new URL(n2.mcpUrl), { requestInit: { headers } })),
  sse(name, headers) {
    const route = (url, init) => fetch(init?.method === 'POST' ? String(url).replace(n1.url, n2.url) : url, init)
    return viaSession(
      name,
      new SSEClientTransport(new URL(`${n1.url}/sse`), { requestInit: { headers }, fetch: route }),
    )
  },
}

const bearer = (token) => ({ authorization: `Bearer ${token}` })
const ready = (server) => sendUntil(n2, 'admin', `GET /servers/${server}`, ({ status }) => status === 'ready')
const register = (who, entry) =>
  send(n2, who, 'POST /servers', { name: 'added', url: `${upstream.url}/added`, ...entry })

async function runStep(token, tool) {
  await send(n2, 'admin', `PUT /workflows/${tool}`, { steps: { only: { tool } } })
  const headers = { ...bearer(token), 'content-type': 'application/json', 'x-tenant': 'planted-tenant' }
  const { id } = await (
    await fetch(`${n2.url}/v1/workflows/${tool}/runs`, { method: 'POST', headers, body: '{}' })
  ).json()
  return (await sendUntil(n2, 'admin', `GET /runs/${id}`, ({ finishedAt }) => finishedAt)).steps.only
}

beforeAll(async () => {
  keys = await generateKeyPair('ES256')
  ;[issuer, upstream] = [await listen(serveIssuer), await listen(serveMcp)]
  const servers = {
    legacy: { url: `${upstream.url}/legacy`, ...callerKeys, placement },
    modern: { url: `${upstream.url}/modern`, protocol: 'modern', ...callerKeys, placement },
    sse: { url: `${upstream.url}/sse`, type: 'sse', isolation: 'shared', ...callerKeys, placement },
    crm: { url: `${upstream.url}/crm`, oauth: exchange, ...callerKeys, placement },
    erp: {
      url: `${upstream.url}/modern`,
      protocol: 'modern',
      oauth: { ...exchange, audience: 'erp', tokenUrl: `${issuer.url}/other-token` },
      placement,
    },
    plain: { url: `${upstream.url}/plain`, placement },
  }
  const auth = {
    jwt: { issuer: issuer.url, audience: 'quorate' },
    login: { clientId: 'quorate', clientSecret: 'planted-secret' },
    apiKeys: apiKeysOf({ admin: 'admin', ops: 'operator', ci: 'client' }),
  }
  const policies = [{ name: 'careful', tools: ['*__held'], approval: {} }]
  cluster = await startLocalCluster({ nodes: 2, config: { log: { level: 'debug' }, auth, policies }, servers })
  ;[n1, n2] = cluster.nodes
  await Promise.all(Object.keys(servers).map(ready))
})
afterAll(async () => {
  await cluster?.stop()
  issuer.stop()
  upstream.stop()
})

it.each(Object.keys(clients))('sends the identity and only the listed headers of a call over %s', async (client) => {
  const token = await tokenOf('ada')
  const headers = {
    ...bearer(token),
    'x-user': 'key:admin',
    'x-tenant': client,
    'x-other': '1',
    'x-copy': token,
    cookie: 'a=b',
  }
  const callerPart = (seen) =>
    Object.fromEntries(Object.entries(seen).filter(([name, value]) => /^(?:x-|cookie|auth)/.test(name) && value))
  for (const server of ['legacy', 'modern', 'sse'])
    expect(callerPart(await clients[client](`${server}__headers`, headers))).toEqual({
      'x-user': 'jwt:ada',
      'x-roles': 'client',
      'x-tenant': client,
    })
  expect(callerPart(await clients[client]('plain__headers', headers))).toEqual({})
})

it('encodes an identity that is not valid header text', async () => {
  const subject = 'Zoë 100%\r\nX-Roles: admin'
  const seen = await viaApi('legacy__headers', bearer(await tokenOf(subject, ['client', 'a,admin'])))
  expect([decodeURIComponent(seen['x-user']), seen['x-roles']]).toEqual([`jwt:${subject}`, 'client,a%2Cadmin'])
})

it('gives a step the identity of its principal, and no headers of the request that started the run', async () => {
  const { output } = await runStep(keyOf('ci'), 'legacy__headers')
  expect([output['x-user'], output['x-tenant']]).toEqual(['key:ci', undefined])
})

it.each([
  [{ forwardHeaders: ['AUTHORIZATION'] }, "client's own credential"],
  [{ forwardHeaders: ['X_API_Key'] }, "client's own credential"],
  [{ forwardHeaders: ['Cookie'] }, "client's own credential"],
  [{ forwardHeaders: { Authorization: 'X-Token' } }, "client's own credential"],
  [{ forwardHeaders: { 'X-Token': 'Host' } }, 'belongs to the HTTP or MCP transport'],
  [{ forwardHeaders: { 'X-A': 'X-Token', 'X-B': 'x_token' } }, 'already in forwardHeaders'],
  [{ forwardHeaders: { 'X-Token': 'Authorization' }, oauth: { clientId: 'a' } }, 'already in oauth'],
  [{ forwardHeaders: ['X-*'] }, 'without wildcards'],
  [{ identityHeaders: { 'Mcp-Session-Id': 'principal' } }, 'transport'],
  [{ identityHeaders: { 'X-User': 'principal' }, forwardHeaders: ['x_user'] }, 'already in identityHeaders'],
  [{ headers: { 'X-Tenant': 'a' }, forwardHeaders: ['x-tenant'] }, 'already in headers'],
])('refuses the definition %j', async (entry, reason) => {
  const { status, body } = await register('admin', { name: 'refused', ...entry })
  expect([status, body.error.message]).toEqual([400, expect.stringContaining(reason)])
})

const accountAt = async (server, token) => (await viaApi(`${server}__headers`, bearer(token))).authorization

it.each(Object.keys(clients))("exchanges each caller's own token, once, over %s", async (client) => {
  for (const user of [`ann-${client}`, `bob-${client}`]) {
    const headers = bearer(await tokenOf(user))
    for (let turn = 0; turn < 2; turn += 1)
      expect(await clients[client]('crm__headers', headers)).toMatchObject({
        authorization: `Bearer ${user}@crm#1`,
        'x-user': `jwt:${user}`,
      })
  }
})

it('sends the sign-in client to the issuer, but not to the token URL of a file', async () => {
  const token = await tokenOf('cy')
  await accountAt('crm', token)
  await accountAt('erp', token)
  const request = {
    grant_type: 'urn:ietf:params:oauth:grant-type:token-exchange',
    subject_token: token,
    subject_token_type: 'urn:ietf:params:oauth:token-type:access_token',
  }
  expect(exchangesOf('cy').toSorted((a, b) => a.audience.localeCompare(b.audience))).toMatchObject([
    { ...request, audience: 'crm', path: '/token', client: `Basic ${btoa('quorate:planted-secret')}` },
    { ...request, audience: 'erp', path: '/other-token', client: undefined },
  ])
  expect(await accountAt('erp', token)).toMatch(/^Bearer cy@erp#/)
})

it("exchanges the caller's newest token near expiry, and after a 401", async () => {
  const first = await accountAt('crm', await tokenOf('brief'))
  const newer = await tokenOf('brief')
  await waitFor('another token', async () => (await accountAt('crm', newer)) !== first)
  expect(exchangesOf('brief').at(-1).subject_token).toBe(newer)

  const token = await tokenOf('dee')
  const rejected = await accountAt('crm', token)
  revoked.add(rejected)
  const replacement = await accountAt('crm', token)
  expect(replacement).toMatch(/^Bearer dee@crm#/)
  expect(replacement).not.toBe(rejected)
})

it("shows the issuer's refusal, and never passes on the caller's own token", async () => {
  const { message } = await viaApi('crm__connect_account', bearer(await tokenOf('banned')))
  expect(message).toContain('invalid_grant (no licence for [redacted])')
  expect((await viaApi('crm__headers', bearer(await tokenOf('banned')))).message).toContain('invalid_grant')
  expect((await viaApi('crm__headers', bearer(await tokenOf('echoed')))).message).toContain("the caller's own token")
})

it('refuses an API key, and a step even if a token of its principal is cached', async () => {
  expect(await viaApi('crm__headers', bearer(keyOf('ci')))).toMatchObject({
    code: 'credential-required',
    message: expect.stringMatching(/key:ci has none; sign in, for example with "quorate login"$/),
  })
  const token = await tokenOf('eve')
  expect(await accountAt('crm', token)).toMatch(/^Bearer eve@crm#/)
  expect((await runStep(token, 'crm__headers')).error).toMatchObject({
    code: 'credential-required',
    message: expect.stringContaining('a workflow step has none'),
  })
})

it('sends an approved call with its headers and the token of the caller that waits', async () => {
  const answer = viaApi('crm__held', { ...bearer(await tokenOf('fay')), 'x-tenant': 'acme' })
  const { approvals } = await sendUntil(
    n2,
    'admin',
    'GET /approvals?status=pending',
    (body) => body.approvals.length > 0,
  )
  await send(n2, 'admin', `POST /approvals/${approvals[0].id}/approve`, {})
  expect(await answer).toMatchObject({ authorization: expect.stringMatching(/^Bearer fay@crm#/), 'x-tenant': 'acme' })
})

it('holds the same call once for each tenant, and shows the approver its headers', async () => {
  const tenants = ['north', 'south']
  const answers = tenants.map((tenant) => viaApi('legacy__held', { ...bearer(keyOf('ci')), 'x-tenant': tenant }))
  const { approvals } = await sendUntil(
    n2,
    'admin',
    'GET /approvals?status=pending',
    (body) => body.approvals.length === 2,
  )
  expect(new Set(approvals.map(({ headers }) => headers['x-tenant']))).toEqual(new Set(tenants))
  for (const { id } of approvals) await send(n2, 'admin', `POST /approvals/${id}/approve`, {})
  expect((await Promise.all(answers)).map((seen) => seen['x-tenant'])).toEqual(tenants)
})

it("lets nobody choose through the API who receives callers' tokens, and only an admin who receives the new ones", async () => {
  const refusals = [
    await register('admin', { oauth: { ...exchange, tokenUrl: `${upstream.url}/token` } }),
    await register('admin', { oauth: { ...exchange, issuer: upstream.url } }),
    await register('ops', { oauth: exchange }),
  ]
  expect(refusals.map(({ status }) => status)).toEqual([403, 403, 403])
  expect((await register('admin', { oauth: exchange, placement })).status).toBe(201)
  await ready('added')
  expect(await accountAt('added', await tokenOf('gil'))).toMatch(/^Bearer gil@crm#/)
  const patch = async (body) => (await send(n2, 'ops', 'PATCH /servers/added', body)).status
  expect(await patch({ url: `${upstream.url}/elsewhere` })).toBe(403)
  expect(await patch({ oauth: { audience: 'quorate' } })).toBe(403)
  expect(await patch({ timeoutMs: 50_000 })).toBe(200)
})

it('keeps tokens out of servers, answers, logs, audit records and stored state', async () => {
  await send(n1, 'admin', 'GET /audit?limit=1000')
  await send(n1, 'admin', 'GET /snapshot')
  const stored = answers.join() + storedText(cluster.dir)
  const everything = stored + JSON.stringify(received)
  expect(userTokens.filter((token) => everything.includes(token.split('.')[2]))).toEqual([])
  expect(stored.match(/planted-(?:exchange|tenant)/)?.[0]).toBeUndefined()
})
