/** Logins against a server and an issuer whose responses each test scripts. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { oauthKey } from '../../../../src/config/sections/oauth.ts'
import { authorizationUrl } from '../../../../src/features/security/credentials/authorization.ts'
import { Challenges } from '../../../../src/features/security/credentials/challenges.ts'
import { clientDocument, clientDocumentUrl } from '../../../../src/features/security/credentials/client-document.ts'
import { beginLogin, finishLogin, renew, revoke } from '../../../../src/features/security/credentials/issuer.ts'
import { OAuthHttp } from '../../../../src/features/security/credentials/oauth-http.ts'

const redirectUri = 'http://localhost:6279/callback'
const resourcePath = '/.well-known/oauth-protected-resource/mcp'
const metadataPath = '/.well-known/oauth-authorization-server'

async function site() {
  const routes = {}
  const requests = []
  const answer = async (request, response) => {
    requests.push({ url: request.url, headers: request.headers, form: new URLSearchParams(await text(request)) })
    const { status = 200, ...body } = routes[request.url] ?? { status: 404 }
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  }
  const server = createServer((request, response) => void answer(request, response)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return { url: `http://127.0.0.1:${server.address().port}`, routes, requests }
}

async function setUp() {
  const [server, issuer] = [await site(), await site()]
  const resource = { resource: `${server.url}/mcp`, authorization_servers: [issuer.url], scopes_supported: ['read'] }
  const metadata = {
    issuer: issuer.url,
    authorization_endpoint: `${issuer.url}/authorize`,
    token_endpoint: `${issuer.url}/token`,
    scopes_supported: ['offline_access'],
    code_challenge_methods_supported: ['S256'],
  }
  server.routes[resourcePath] = resource
  issuer.routes[metadataPath] = metadata
  issuer.routes['/token'] = { access_token: 'access-0123456789', refresh_token: 'refresh-0123456789' }
  async function begin(oauth = {}, hints = {}, publicUrl = null, returnTo = redirectUri) {
    const target = { name: 's', urls: [`${server.url}/mcp`], oauth: oauthKey.parse({ clientId: 'app', ...oauth }) }
    const http = new OAuthHttp(
      target,
      () => ({ allowHosts: [] }),
      new AbortController().signal,
      clientDocumentUrl(publicUrl),
    )
    const { url, login } = await beginLogin(http, returnTo, hints)
    const finish = async (query = {}) =>
      finishLogin(
        http,
        login,
        new URL(`${redirectUri}?${new URLSearchParams({ state: login.state, code: 'c', ...query }).toString()}`),
        0,
      )
    return { http, url, query: Object.fromEntries(new URL(url).searchParams), finish }
  }
  return { server, issuer, resource, metadata, begin }
}

it.each([
  ['https://accounts.google.com/o/oauth2/v2/auth', 'mail', null, { access_type: 'offline', prompt: 'consent' }],
  ['https://login.microsoftonline.com/t/authorize', 'offline_access', null, {}],
  ['https://login.example.org/a', 'offline_access', null, { prompt: 'consent' }],
  ['https://login.example.org/a?prompt=login', 'offline_access', null, { prompt: 'login' }],
  ['https://login.example.org/a', 'offline_access', { prompt: '', hd: 'example.org' }, { hd: 'example.org' }],
])('adds the right parameters at %s for "%s" with %j', (endpoint, scope, configured, added) => {
  const { searchParams } = new URL(authorizationUrl(new URL(endpoint), configured, { scope }))
  expect(Object.fromEntries(searchParams)).toEqual({
    scope,
    response_type: 'code',
    code_challenge_method: 'S256',
    ...added,
  })
})

it('rejects parameters on which the security of a login depends', () => {
  expect(() => oauthKey.parse({ authorizationParameters: { state: 'x' } })).toThrow('cannot be set here')
})

it('keeps the rest of the metadata when settings replace the endpoints', async () => {
  const { issuer, metadata, begin } = await setUp()
  delete metadata.code_challenge_methods_supported
  await expect(begin()).rejects.toThrow(`set oauth.authorizationUrl to ${issuer.url}/authorize`)
  for (const tokenUrl of [null, `${issuer.url}/token`]) {
    const { url, query, finish } = await begin({ authorizationUrl: `${issuer.url}/other`, tokenUrl })
    expect(url).toContain('/other?')
    expect(query.scope).toBe('read offline_access')
    expect((await finish()).refreshToken).toBeDefined()
  }
})

it('sends no client secret to a revocation endpoint that the server chose', async () => {
  const { server, issuer, resource, metadata, begin } = await setUp()
  resource.authorization_servers = [server.url]
  server.routes[metadataPath] = { ...metadata, issuer: server.url, revocation_endpoint: `${server.url}/revoke` }
  issuer.routes['/revoke'] = {}
  const settings = { clientSecret: 'secret', tokenUrl: metadata.token_endpoint }
  for (const revocationUrl of [null, `${issuer.url}/revoke`]) {
    const { http, finish } = await begin({ ...settings, revocationUrl })
    expect(await revoke(http, await finish())).toBe(revocationUrl !== null)
  }
  expect(server.requests.filter(({ headers }) => headers.authorization)).toEqual([])
})

it('sends the client secret as configured', async () => {
  const { issuer, begin } = await setUp()
  await (await begin({ issuer: issuer.url, clientSecret: 's', clientAuthMethod: 'client_secret_post' })).finish()
  expect(issuer.requests.at(-1).form.get('client_secret')).toBe('s')
})

it.each([
  ['api://tracker', 'api://tracker'],
  [false, null],
])('sends resource %j in place of an invalid published one', async (setting, sent) => {
  const { issuer, resource, begin } = await setUp()
  resource.resource = 'api://published'
  await expect(begin()).rejects.toThrow('an invalid "resource": "api://published"; set oauth.resource')
  const { http, query, finish } = await begin({ resource: setting })
  await renew(http, await finish(), 0)
  const forms = issuer.requests.slice(-2).map(({ form }) => form.get('resource'))
  expect([query.resource ?? null, ...forms]).toEqual([sent, sent, sent])
})

it('names both issuers when the callback comes from another one', async () => {
  const { server, issuer, metadata, begin } = await setUp()
  delete server.routes[resourcePath]
  const urls = { tokenUrl: metadata.token_endpoint, authorizationUrl: metadata.authorization_endpoint }
  await expect((await begin(urls)).finish({ iss: issuer.url })).rejects.toThrow(
    `"${issuer.url}", but "${server.url}" was expected; if the first is right, set oauth.issuer`,
  )
  await (await begin({ ...urls, issuer: issuer.url })).finish({ iss: issuer.url })
})

it('accepts a gateway that publishes another issuer only when told to', async () => {
  const { server, issuer, resource, metadata, begin } = await setUp()
  const registrationUrl = `${server.url}/register`
  resource.authorization_servers = [server.url]
  server.routes[metadataPath] = { ...metadata, registration_endpoint: registrationUrl }
  server.routes['/register'] = { client_id: 'registered' }
  await expect(begin({ clientId: null })).rejects.toThrow(`to trust it, set oauth.issuer to ${server.url}`)
  for (const oauth of [{ issuer: server.url }, { issuer: issuer.url, registrationUrl }])
    expect((await begin({ clientId: null, ...oauth })).query.client_id).toBe('registered')
})

it('uses the metadata and scopes that the server named in calls on any node', async () => {
  const { server, resource, begin } = await setUp()
  delete server.routes[resourcePath]
  server.routes['/hidden'] = resource
  const handlers = []
  const rpc = {
    handle: (_, handler) => handlers.push(handler),
    request: async (node, _, input) => handlers[node](input),
  }
  const nodes = [new Challenges(rpc, () => [1]), new Challenges(rpc, () => [0])]
  nodes[1].record('k', `Bearer resource_metadata="${server.url}/hidden"`)
  nodes[1].record('k', 'Bearer error="insufficient_scope", error_description="scope=\\"no\\"", scope="write"')
  nodes[0].record('k', 'Bearer error=insufficient_scope, scope="admin read"')
  const { query } = await begin({}, await nodes[0].gather({ name: 's', key: 'k' }))
  expect(query.scope).toBe('read write admin offline_access')
})

it.each([
  [{ error: 'bad_refresh_token', error_description: 'It has expired.' }, 'bad_refresh_token (It has expired.)', true],
  [
    { status: 400, error_code: 'refresh_token_not_found', msg: 'Not Found' },
    'refresh_token_not_found (Not Found)',
    true,
  ],
  [{ status: 400, error: 'invalid_request', error_description: 'bad\r\nrefresh-0123456789' }, '(bad [redacted])', true],
  [{ status: 429, error: 'too_many_requests' }, 'too_many_requests', false],
  [{ status: 503 }, 'HTTP status 503', false],
])('reports the refusal %j', async (response, message, isRefusal) => {
  const { issuer, begin } = await setUp()
  const { http, finish } = await begin()
  const grant = await finish()
  issuer.routes['/token'] = response
  await expect(renew(http, grant, 0)).rejects.toMatchObject({
    message: expect.stringContaining(message),
    details: { isRefusal },
  })
})

it('reports why the issuer refused a login', async () => {
  const { finish } = await (await setUp()).begin()
  await expect(finish({ error: 'invalid_target', error_description: 'AADSTS9010010: mismatch' })).rejects.toThrow(
    '(invalid_target: AADSTS9010010: mismatch); set oauth.resource',
  )
})

it('uses its client ID metadata document where registration is absent or refused', async () => {
  const { issuer, metadata, begin } = await setUp()
  const publicUrl = 'https://mcp.example.org/gw/'
  const clientId = async () => (await begin({ clientId: null }, {}, publicUrl)).query.client_id
  await expect(clientId()).rejects.toThrow('set oauth.clientId, or set oauth.registrationUrl')
  metadata.client_id_metadata_document_supported = true
  await expect(begin({ clientId: null })).rejects.toThrow('set http.publicUrl')
  expect(await clientId()).toBe('https://mcp.example.org/gw/oauth/client.json')
  expect(clientDocument(publicUrl)).toMatchObject({
    client_id: await clientId(),
    redirect_uris: expect.arrayContaining([publicUrl, redirectUri]),
  })
  metadata.registration_endpoint = `${issuer.url}/register`
  issuer.routes['/register'] = { status: 403, error: 'access_denied' }
  expect(await clientId()).toContain('client.json')
  issuer.routes['/register'] = { client_id: 'registered' }
  expect(await clientId()).toBe('registered')
})

it.each([
  [redirectUri, 'native'],
  ['https://mcp.example.org/', 'web'],
])('registers a client that returns to %s as %s', async (returnTo, type) => {
  const { issuer, metadata, begin } = await setUp()
  metadata.registration_endpoint = `${issuer.url}/register`
  issuer.routes['/register'] = { client_id: 'registered' }
  await begin({ clientId: null }, {}, null, returnTo)
  const [body] = issuer.requests.find(({ url }) => url === '/register').form.keys()
  expect(JSON.parse(body).application_type).toBe(type)
})

it.each([
  [undefined, 'read offline_access'],
  ['read', 'read'],
])('refreshes with the granted scope if the issuer names %s', async (scope, sent) => {
  const { issuer, begin } = await setUp()
  const { http, finish } = await begin()
  issuer.routes['/token'].scope = scope
  const grant = await finish()
  delete issuer.routes['/token'].scope
  await renew(http, await renew(http, grant, 0), 0)
  expect(issuer.requests.slice(-2).map(({ form }) => form.get('scope'))).toEqual([sent, sent])
})

it.each([
  ['invalid_scope', ['read offline_access', null]],
  ['invalid_request', ['read offline_access', null]],
  ['invalid_grant', ['read offline_access']],
  ['temporarily_unavailable', ['read offline_access']],
])('after %s, has sent a refresh with the scopes %j', async (error, scopes) => {
  const { issuer, begin } = await setUp()
  const { http, finish } = await begin()
  const grant = await finish()
  issuer.routes['/token'] = { status: 400, error }
  issuer.requests.length = 0
  await expect(renew(http, grant, 0)).rejects.toThrow(error)
  expect(issuer.requests.map(({ form }) => form.get('scope'))).toEqual(scopes)
})
