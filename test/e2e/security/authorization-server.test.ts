/** The cluster issues tokens to MCP clients. test/browser has the same with real clients and a real browser. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { text } from 'node:stream/consumers'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { decodeJwt } from 'jose'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'
import { fixture } from '../server-api.ts'
import { startSignInIssuer, submitSignIn } from '../sign-in-issuer.ts'
import { storedText } from '../stored-text.ts'
import { oauthClient, publicUrl, redirectUri } from './oauth-client.ts'
import { apiKeysOf, keyOf, send, sendUntil } from './principals.ts'
import { execCli } from '../built-cli.ts'

let cluster, issuer, documents
const scratch = mkdtempSync(path.join(tmpdir(), 'quorate-oauth-'))
const roles = {}
const pages = new Map<string, (response, request) => unknown>([
  ['/exchange', exchangeToken],
  ['/crm', serveCrm],
])
const client = oauthClient(() => cluster.nodes.filter(({ isRunning }) => isRunning))
const ada = { key: keyOf('ada') }

beforeAll(async () => {
  issuer = await startSignInIssuer((user) => roles[user] ?? ['client'])
  const authority = await createAuthority('Test CA', Date.now())
  writeFileSync(path.join(scratch, 'ca.pem'), authority.cert)
  documents = createServer(await authority.issue('documents', ['127.0.0.1']), (request, response) =>
    pages.get(request.url)(response, request),
  )
  await once(documents.listen(0, '127.0.0.1'), 'listening')
  const apiKeys = apiKeysOf({ admin: 'admin', ada: 'client', bob: 'client', agent: 'agent' })
  const origin = `https://127.0.0.1:${documents.address().port}`
  cluster = await startLocalCluster({
    nodes: 3,
    env: { NODE_EXTRA_CA_CERTS: path.join(scratch, 'ca.pem') },
    config: {
      log: { level: 'debug' },
      http: { publicUrl },
      auth: {
        ...issuer.auth,
        apiKeys,
        authorizationServer: { refreshGraceMs: 0 },
        roles: { agent: { groups: ['desk'] } },
      },
      groups: { desk: { include: ['search__*'] } },
      policies: [{ name: 'careful', tools: ['search__leak'], approval: {} }],
    },
    servers: {
      search: { ...fixture('account'), env: { TOKEN: 'shared' } },
      crm: {
        url: `${origin}/crm`,
        protocol: 'legacy',
        oauth: { grant: 'token_exchange', audience: 'crm', tokenUrl: `${origin}/exchange` },
      },
    },
  })
  await untilServing()
})
afterAll(async () => {
  await cluster?.stop()
  issuer.stop()
  documents.close().closeAllConnections()
  rmSync(scratch, { recursive: true })
})

async function untilServing() {
  const isReady = ({ replicas }) => replicas?.filter(({ status }) => status === 'ready').length === 3
  for (const node of cluster.nodes) await sendUntil(node, 'admin', 'GET /servers/search', isReady)
}

const reply = (response, body) => response.setHeader('content-type', 'application/json').end(JSON.stringify(body))

async function exchangeToken(response, request) {
  const { sub, iss } = decodeJwt(new URLSearchParams(await text(request)).get('subject_token'))
  reply(response, {
    access_token: iss === issuer.url ? `${sub}@crm` : 'foreign',
    token_type: 'Bearer',
    expires_in: 600,
  })
}

/** Its tool returns the account of the token that it received. */
async function serveCrm(response, request) {
  if (request.method !== 'POST') return response.writeHead(405).end()
  const { id, method } = JSON.parse(await text(request))
  if (id === undefined) return response.writeHead(202).end()
  const result = {
    initialize: {
      protocolVersion: '2025-06-18',
      capabilities: { tools: {} },
      serverInfo: { name: 'crm', version: '1' },
    },
    'tools/list': { tools: [{ name: 'account', inputSchema: { type: 'object' } }] },
    'tools/call': { content: [{ type: 'text', text: /(\w+)@crm/.exec(request.headers.authorization)?.[1] }] },
  }[method]
  return reply(response, { jsonrpc: '2.0', id, result: result ?? {} })
}

const list = (token, endpoint = '/mcp', node = cluster.nodes[0]) =>
  modernRequest(node.url + endpoint, 'tools/list', {}, { headers: { authorization: `Bearer ${token}` } })
const statuses = (token) => Promise.all(cluster.nodes.map(async (node) => (await list(token, '/mcp', node)).status))
const grantsOf = async (who) => (await send(cluster.nodes[1], who, 'GET /grants')).body.grants
const failure = ({ status, body }) => `${status} ${body.error}`

async function cli(who, ...args) {
  const env = { ...process.env, QUORATE_URL: cluster.nodes[0].url, QUORATE_API_KEY: keyOf(who) }
  return (await execCli(args, { env })).stdout
}

/** Each step is an action, followed by the record's code if it has one. */
async function expectAudited(...steps: string[]) {
  const audited = async () => {
    const { records } = (await send(cluster.nodes[0], 'admin', 'GET /audit?kind=change&limit=1000')).body
    return records.map(({ action, code = '' }) => `${action} ${code}`.trim())
  }
  await expect.poll(audited).toEqual(expect.arrayContaining(steps))
}

function expectNoTokenStored() {
  const stored = storedText(cluster.dir)
  expect(stored).not.toMatch(/qo[acr]1\.[\w-]{24}/)
  expect(issuer.secrets.slice(1).filter((secret) => stored.includes(secret))).toEqual([])
}

describe('the authorization server', () => {
  afterAll(expectNoTokenStored)

  describe('discovery and registration', () => {
    it('leads from a 401 to the metadata, wherever a client looks for it', async () => {
      const challenge = (await client.request('/gw/mcp/search', { method: 'POST' })).headers.get('www-authenticate')
      const { body } = await client.request(/resource_metadata="(.+?)"/.exec(challenge)[1])
      expect(body).toMatchObject({ resource: `${publicUrl}/mcp/search`, authorization_servers: [publicUrl] })
      for (const url of [
        '/.well-known/oauth-authorization-server/gw',
        '/gw/.well-known/oauth-authorization-server',
        '/gw/.well-known/openid-configuration',
      ])
        expect((await client.request(url)).body).toMatchObject({
          issuer: publicUrl,
          token_endpoint: `${publicUrl}/oauth/token`,
        })
    })

    it('writes no log entry for a registration', async () => {
      await client.register()
      const applied = async () => (await send(cluster.nodes[0], 'admin', 'GET /raft')).body.appliedIndex
      const before = await applied()
      for (let at = 0; at < 100; at += 1) expect((await client.register()).status).toBe(201)
      expect((await applied()) - before).toBeLessThan(30)
    })

    it.each([
      [{ redirect_uris: ['http://app.example.org/'] }, '400 invalid_redirect_uri'],
      [{ redirect_uris: [] }, '400 invalid_redirect_uri'],
      [{ grant_types: ['client_credentials'] }, '400 invalid_client_metadata'],
      [{ token_endpoint_auth_method: 'private_key_jwt' }, '400 invalid_client_metadata'],
      [{ padding: 'x'.repeat(70_000) }, '400 invalid_request'],
    ])('refuses registration %#', async (metadata, expected) => {
      expect(failure(await client.register(metadata))).toBe(expected)
    })

    it('requires the secret of a confidential client, in the body or the header', async () => {
      const { client_id, client_secret } = (await client.register({ token_endpoint_auth_method: undefined })).body
      const [first, second] = [await client.authorize(ada, { client_id }), await client.authorize(ada, { client_id })]
      expect(failure(await client.post('/oauth/token', first))).toBe('401 invalid_client')
      expect((await client.post('/oauth/token', { ...first, client_secret })).status).toBe(200)
      const authorization = `Basic ${btoa(`${client_id}:${client_secret}`)}`
      expect((await client.post('/token', { ...second, client_id: undefined }, { authorization })).status).toBe(200)
    })
  })

  describe('a client with a metadata document', () => {
    function publish(name, fields = {}, serve = (response, text) => response.end(text)) {
      const client_id = `https://127.0.0.1:${documents.address().port}/${name}`
      const text = JSON.stringify({
        client_id,
        client_name: 'Documented',
        redirect_uris: ['http://127.0.0.1/callback'],
        ...fields,
      })
      pages.set(`/${name}`, (response) => serve(response, text))
      return { client_id }
    }

    it('connects, and refreshes while its document is unavailable', async () => {
      const methods = {
        token_endpoint_auth_method: 'private_key_jwt',
        token_endpoint_auth_methods_supported: ['none', 'private_key_jwt'],
      }
      const fields = publish('good.json', methods, (response, text) =>
        response.setHeader('cache-control', 'no-store').end(text),
      )
      const { refresh } = await client.connect(ada, fields)
      publish('good.json', {}, (response) => response.destroy())
      expect((await refresh()).status).toBe(200)
      expect(await grantsOf('ada')).toContainEqual(
        expect.objectContaining({ client: 'Documented', clientUrl: fields.client_id }),
      )
    })

    it.each([
      ['other-id', { client_id: 'https://127.0.0.1/other' }, undefined, 'this URL as its client_id'],
      ['large', { padding: 'x'.repeat(20_000) }, undefined, 'more than 16384 bytes'],
      ['moved', {}, (response) => response.writeHead(302, { location: '/good.json' }).end(), 'HTTP status 302'],
      ['slow', {}, (response) => response.write('{'), 'timeout'],
      ['secret', { token_endpoint_auth_method: 'client_secret_basic' }, undefined, 'token_endpoint_auth_method none'],
      ['a/../good.json', {}, undefined, 'dot segments'],
    ])('is refused with the document %s', async (name, fields, serve, reason) => {
      expect(await client.open(publish(name, fields, serve))).toMatchObject({
        status: 400,
        text: expect.stringContaining(reason),
      })
    })
  })

  describe('consent', () => {
    it('redirects only to an address that the client has registered', async () => {
      for (const fields of [{ redirect_uri: 'https://other.example.org/' }, { client_id: 'made-up' }])
        expect(await client.open(fields)).toMatchObject({ status: 400, location: undefined })
    })

    it.each([
      [{ code_challenge: undefined }, 'invalid_request'],
      [{ code_challenge_method: 'plain' }, 'invalid_request'],
      [{ response_type: 'token' }, 'unsupported_response_type'],
      [{ resource: `${publicUrl}/v1` }, 'invalid_target'],
    ])('tells the client of the mistake %j', async (fields, error) => {
      const { searchParams } = (await client.open(fields)).location
      expect(Object.fromEntries(searchParams)).toMatchObject({ error, state: 'a b&c', iss: publicUrl })
    })

    it('does not send the browser to an unknown site unasked', async () => {
      const redirect_uri = 'https://app.example.org/callback'
      const { client_id } = (await client.register({ redirect_uris: [redirect_uri] })).body
      const page = await client.open({ client_id, redirect_uri, response_type: 'token' })
      expect(page).toMatchObject({
        status: 400,
        location: undefined,
        text: expect.stringContaining('Return to app.example.org'),
      })
    })

    it('counts only from the page, in the browser that opened it', async () => {
      const [page, other] = [await client.open(), await client.open()]
      for (const headers of [{}, { cookie: other.cookie }, { cookie: page.cookie, origin: 'http://127.0.0.1:9' }])
        expect((await page.submit({ choice: 'issuer' }, headers)).location).toBeUndefined()
      const callback = await submitSignIn((await page.submit({ choice: 'issuer' })).location.href, 'eve')
      expect(await client.request(callback)).toMatchObject({
        status: 400,
        text: expect.stringContaining('another browser'),
      })
    })

    it('asks again after a wrong key, and reports a denial', async () => {
      const { submit } = await client.open()
      expect(await submit({ choice: 'key', key: 'mistyped' })).toMatchObject({
        status: 403,
        text: expect.stringContaining('API key is unknown'),
      })
      expect((await submit({ choice: 'deny' })).location.searchParams.get('error')).toBe('access_denied')
    })

    it('keeps the key form open after a wrong key, and accepts one that was copied with its scheme', async () => {
      const { submit } = await client.open()
      expect((await submit({ choice: 'key', key: 'mistyped' })).text).toContain('<details open>')
      expect((await submit({ choice: 'key', key: ` Bearer ${ada.key}` })).location.searchParams.has('code')).toBe(true)
    })

    it('names the address to use if the roles are restricted to a group', async () => {
      const agent = { key: keyOf('agent') }
      await expect(client.connect(agent)).rejects.toThrow(`give your client ${publicUrl}/mcp/group/desk instead`)
      const { access_token } = await client.connect(agent, { resource: `${publicUrl}/mcp/group/desk` })
      expect((await list(access_token, '/mcp/group/desk')).result.tools).toHaveLength(3)
    })
  })

  describe('tokens', () => {
    it('are valid on every node at once, and only at their endpoint', async () => {
      const { access_token: token } = await client.connect(
        { key: keyOf('admin') },
        { resource: `${publicUrl}/mcp/search` },
      )
      for (const node of cluster.nodes)
        expect((await list(token, '/mcp/search', node)).result.tools[0].name).toBe('whoami')
      expect((await list(token)).error.message).toContain(`valid only at ${publicUrl}/mcp/search`)
      expect((await send(cluster.nodes[0], token, 'GET /keys')).status).toBe(401)
      expect((await list(token.replace(/\d\.([\w-]+)$/, '99.$1'), '/mcp/search')).status).toBe(401)
    })

    it('need the verifier, the client, the redirect URI and the resource of their code', async () => {
      const form = await client.authorize(ada)
      const { client_id } = (await client.register()).body
      for (const wrong of [
        { code_verifier: 'x'.repeat(43) },
        { client_id },
        { redirect_uri: `${redirectUri}2` },
        { code: 'made-up' },
      ])
        expect(failure(await client.post('/oauth/token', { ...form, ...wrong }))).toBe('400 invalid_grant')
      expect(failure(await client.post('/oauth/token', { ...form, resource: `${publicUrl}/mcp/search` }))).toBe(
        '400 invalid_target',
      )
      expect(failure(await client.post('/oauth/token', { ...form, grant_type: 'password' }))).toBe(
        '400 unsupported_grant_type',
      )
      expect((await list(form.code)).status).toBe(401)
      expect((await client.post('/oauth/token', form)).status).toBe(200)
    })

    it('are issued at most once for a code that reaches all nodes together', async () => {
      const form = await client.authorize(ada)
      const answers = await Promise.all(cluster.nodes.map((node) => client.post('/oauth/token', form, {}, node)))
      expect(answers.filter(({ body }) => body.error === 'invalid_grant').length).toBeGreaterThanOrEqual(2)
    })

    it('survive a repeated refresh, and end with a reused one', async () => {
      const { refresh } = await client.connect(ada)
      const [lost, repeated] = [await refresh(), await refresh()]
      expect([lost.status, repeated.status]).toEqual([200, 200])
      const { body } = await refresh(repeated.body.refresh_token)
      expect(await statuses(body.access_token)).toEqual([200, 200, 200])
      expect(failure(await refresh())).toBe('400 invalid_grant')
      expect(failure(await refresh(body.refresh_token))).toBe('400 invalid_grant')
      await expect.poll(() => statuses(body.access_token), { timeout: 30_000 }).toEqual([401, 401, 401])
      await expectAudited('client.register', 'grant.create', 'grant.redeem', 'grant.refresh', 'grant.end reused')
    })

    it('end when the client revokes one', async () => {
      const { access_token, refresh_token: token, client_id } = await client.connect(ada)
      for (const each of [token, token, 'unknown'])
        expect((await client.post('/oauth/revoke', { client_id, token: each })).status).toBe(200)
      expect(await statuses(access_token)).toEqual([401, 401, 401])
      await expectAudited('grant.end revoked-by-client')
    })

    it('end with their key, also if a new key gets its name', async () => {
      const createKey = async () =>
        (await send(cluster.nodes[0], 'admin', 'POST /keys', { name: 'cy', roles: ['client'] })).body.key
      const { access_token, refresh } = await client.connect({ key: await createKey() })
      await send(cluster.nodes[0], 'admin', 'DELETE /keys/cy')
      const key = await createKey()
      expect(await statuses(access_token)).toEqual([401, 401, 401])
      expect(failure(await refresh())).toBe('400 invalid_grant')
      expect(await grantsOf(key)).toEqual([])
      await expectAudited('grant.end credential-ended')
    })

    it('take their held calls with them, and no others', async () => {
      const [node] = cluster.nodes
      const hold = async (by) => {
        const tokens = await client.connect(ada)
        const headers = { authorization: `Bearer ${tokens.access_token}` }
        const answer = modernRequest(
          node.mcpUrl,
          'tools/call',
          { name: 'search__leak', arguments: { by } },
          { headers },
        )
        const isOwn = (each) => each.arguments.by === by
        const { approvals } = await sendUntil(node, 'admin', 'GET /approvals', (body) => body.approvals.some(isOwn))
        return { ...tokens, answer, id: approvals.find(isOwn).id }
      }
      const [revoked, kept] = [await hold('revoked'), await hold('kept')]
      await client.post('/oauth/revoke', { client_id: revoked.client_id, token: revoked.access_token })
      for (const { id } of [revoked, kept]) await send(node, 'admin', `POST /approvals/${id}/approve`, {})
      expect((await revoked.answer).error.message).toContain('key or grant is no longer valid')
      expect((await kept.answer).result.content[0].text).toContain('refused')
    })

    it('are listed and revoked by their owner alone, which closes their streams', async () => {
      const { access_token } = await client.connect({ key: keyOf('bob') })
      const headers = { authorization: `Bearer ${access_token}`, accept: 'text/event-stream' }
      const stream = await fetch(`${cluster.nodes[2].url}/sse`, { headers })
      // The response says `Connection: close`, so fetch may take the end of the connection for the end of the body.
      let isOpen = true
      const closed = Promise.allSettled([stream.text()]).then(() => (isOpen = false))
      const { grants } = JSON.parse(await cli('bob', 'grant', 'list', '--json'))
      expect(grants).toMatchObject([
        { principal: 'key:bob', client: 'Test', endpoint: '/mcp', redirectsTo: '127.0.0.1:1' },
      ])
      expect(await cli('admin', 'grant', 'list', '--principal', 'key:bob')).toContain(grants[0].id)
      expect((await send(cluster.nodes[0], 'ada', `DELETE /grants/${grants[0].id}`)).status).toBe(404)
      expect([stream.status, isOpen]).toEqual([200, true])
      await cli('bob', 'grant', 'revoke', grants[0].id)
      expect(await statuses(access_token)).toEqual([401, 401, 401])
      await closed
      expect(isOpen).toBe(false)
      await expectAudited('grant.revoke')
    })
  })

  describe("an issuer's user", () => {
    it('is renewed there once for parallel refreshes, with the current roles', async () => {
      issuer.grantErrors.length = 0
      const { access_token, refresh } = await client.connect({ user: 'dee' }, { state: 's'.repeat(4096) })
      const hasSearch = async () => (await list(access_token)).result.tools.some(({ name }) => name.endsWith('whoami'))
      expect(await hasSearch()).toBe(true)
      roles['dee'] = ['viewer']
      const before = issuer.grants.length
      expect((await Promise.all([refresh(), refresh(), refresh()])).map(({ status }) => status)).toEqual([
        200, 200, 200,
      ])
      expect([issuer.grants.length - before, issuer.grantErrors]).toEqual([1, []])
      expect(await hasSearch()).toBe(false)
    })

    it("reaches a server with token exchange through the issuer's token behind the grant", async () => {
      for (const [at, user] of ['eve', 'eli'].entries()) {
        const headers = { authorization: `Bearer ${(await client.connect({ user })).access_token}` }
        const { result } = await modernRequest(
          cluster.nodes[at].mcpUrl,
          'tools/call',
          { name: 'crm__account' },
          { headers },
        )
        expect(result.content[0].text).toBe(user)
      }
    })

    it('keeps the grant while the issuer is down', async () => {
      issuer.tokenSeconds = 3
      const { access_token, refresh } = await client.connect({ user: 'fay' })
      Object.assign(issuer, { isDown: true, tokenSeconds: 600 })
      await waitFor('the expiry', async () => (await list(access_token)).status === 401, 30_000, 200)
      expect(failure(await refresh())).toBe('503 temporarily_unavailable')
      issuer.isDown = false
      expect(await statuses((await refresh()).body.access_token)).toEqual([200, 200, 200])
    })

    it('keeps the grant through a rotation of the cluster secret', async () => {
      const { access_token, refresh } = await client.connect({ user: 'gil' })
      await cli('admin', 'secret', 'rotate', path.join(scratch, 'secret'))
      expect(await statuses(access_token)).toEqual([200, 200, 200])
      const before = issuer.grants.length
      expect([(await refresh()).status, issuer.grants.length - before]).toEqual([200, 1])
    })

    it('loses the grant with the last role, or with the login', async () => {
      const [first, second] = [await client.connect({ user: 'hal' }), await client.connect({ user: 'ida' })]
      roles['hal'] = []
      expect(failure(await first.refresh())).toBe('400 invalid_grant')
      await expect(client.connect({ user: 'hal' })).rejects.toThrow('jwt:hal has no role')
      await issuer.endLogins()
      expect(failure(await second.refresh())).toBe('400 invalid_grant')
      await expect.poll(() => statuses(second.access_token), { timeout: 30_000 }).toEqual([401, 401, 401])
      await expectAudited('grant.end ended-by-issuer')
    })
  })

  it('checks tokens without a quorum, and asks a refreshing client to wait', async () => {
    const { access_token, refresh } = await client.connect(ada)
    expect(await statuses(access_token)).toEqual([200, 200, 200])
    onTestFinished(async () => {
      await Promise.all(cluster.nodes.slice(1).map((node) => node.restart()))
      await untilServing()
    })
    await Promise.all(cluster.nodes.slice(1).map((node) => node.kill('SIGKILL')))
    expect((await list(access_token)).status).toBe(200)
    expect(failure(await refresh())).toBe('503 temporarily_unavailable')
  })
})
