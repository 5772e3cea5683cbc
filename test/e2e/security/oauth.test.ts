/** The official SDK client, a real OAuth issuer and two nodes over TLS. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ClientCredentialsProvider } from '@modelcontextprotocol/sdk/client/auth-extensions.js'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { exportJWK, generateKeyPair, SignJWT, UnsecuredJWT } from 'jose'
import { Provider } from 'oidc-provider'
import { Agent, fetch } from 'undici'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { planCluster } from '../../../scripts/lib/cluster-plan.ts'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { builtCli, logTail, spawnNode } from '../../../scripts/lib/node-process.ts'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import { waitFor } from '../../wait.ts'
import { editConfig, fixture } from '../server-api.ts'

const dir = mkdtempSync(join(tmpdir(), 'quorate-oauth-'))
const adminKey = 'planted-admin-0123456789'
const clientSecret = 'planted-client-0123456789'
const secrets = [adminKey, clientSecret]
const outputs: string[] = []
const processes = []
let issuer, issuerServer, signingKey, dispatcher, plans, url

const secureFetch = (target, init = {}) => fetch(target, { ...init, dispatcher })
const get = (path, token) => secureFetch(url + path, { headers: { authorization: `Bearer ${token}` } })
const now = () => Math.floor(Date.now() / 1000)
const claims = (given = {}) => ({
  iss: issuer,
  aud: `${url}/mcp`,
  sub: 'user',
  scope: 'viewer',
  exp: now() + 600,
  ...given,
})
const sign = (given, key = signingKey, alg = 'RS256') =>
  new SignJWT(claims(given)).setProtectedHeader({ alg, kid: 'k' }).sign(key)

async function startIssuer(port) {
  const client = { client_id: 'agent', client_secret: clientSecret, grant_types: ['client_credentials'] }
  const provider = new Provider(issuer, {
    clients: [{ ...client, redirect_uris: [], response_types: [] }],
    jwks: { keys: [{ ...(await exportJWK(signingKey)), kid: 'k' }] },
    ttl: { ClientCredentials: 600 },
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      resourceIndicators: {
        getResourceServerInfo: (_, audience) => ({ audience, scope: 'client', accessTokenFormat: 'jwt' }),
      },
    },
  })
  issuerServer = provider.listen(port, '127.0.0.1')
  await once(issuerServer, 'listening')
}

beforeAll(async () => {
  const [port] = await freePorts(1)
  issuer = `http://127.0.0.1:${port}`
  signingKey = (await generateKeyPair('RS256', { extractable: true })).privateKey
  await startIssuer(port)
  const authority = await createAuthority('ca', Date.now())
  const { cert, key } = await authority.issue('node', ['127.0.0.1'])
  const tls = { certFile: join(dir, 'cert.pem'), keyFile: join(dir, 'key.pem') }
  writeFileSync(tls.certFile, cert)
  writeFileSync(tls.keyFile, key, { mode: 0o600 })
  dispatcher = new Agent({ connect: { ca: authority.cert } })
  const servers = { echo: { ...fixture('echo'), placement: { where: { node: 'n1' } } } }
  plans = await planCluster({ dir, nodes: 2, servers, config: { tls, log: { level: 'debug' } } })
  url = plans[1].url.replace('http:', 'https:')
  const jwt = { issuer, audience: `${url}/mcp`, rolesClaim: 'scope', scopes: ['client'] }
  editConfig(
    plans[0],
    (config) => (config.auth = { jwt, apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }] }),
  )
  for (const plan of plans) {
    const child = spawnNode(plan, { cli: builtCli, env: {}, nodeArgs: [], detached: false })
    processes.push({ child, exited: once(child, 'exit') })
  }
  const shows = (path, text) =>
    get(path, adminKey).then(
      async (response) => (await response.text()).includes(text),
      () => false,
    )
  await waitFor(
    () => `the cluster\n${logTail(plans[1])}`,
    async () => (await shows('/v1/tools', 'echo__line')) && shows('/v1/whoami', 'key:admin'),
  )
}, 90_000)

afterAll(async () => {
  await dispatcher?.destroy()
  for (const { child } of processes) child.kill('SIGTERM')
  await Promise.all(processes.map(({ exited }) => exited))
  issuerServer?.close()
  rmSync(dir, { recursive: true })
})

it('lets the SDK client discover the issuer, get a token and call a tool on the other node', async () => {
  const authProvider = new ClientCredentialsProvider({
    clientId: 'agent',
    clientSecret,
    scope: 'client',
    expectedIssuer: issuer,
  })
  const client = new Client({ name: 'test', version: '1' })
  await client.connect(new StreamableHTTPClientTransport(new URL(`${url}/mcp`), { authProvider, fetch: secureFetch }))
  const { content } = await client.callTool({ name: 'echo__line' })
  await client.close()
  expect(content[0].text).toContain('tools/call')
  outputs.push(content[0].text)
  secrets.push(authProvider.tokens().access_token)
  const { records } = await (await get('/v1/audit?kind=call', adminKey)).json()
  expect(records).toMatchObject([{ principal: 'jwt:agent', node: 'n2', replica: 'n1', outcome: 'ok' }])
})

it.each([
  ['expired', () => sign({ exp: now() - 1 }), 'expired'],
  ['without an expiry', () => sign({ exp: undefined }), '"exp"'],
  ['not yet valid', () => sign({ nbf: now() + 300 }), '"nbf"'],
  ['for another audience', () => sign({ aud: 'other' }), '"aud"'],
  ['without an audience', () => sign({ aud: undefined }), '"aud"'],
  ['from another issuer', () => sign({ iss: 'other' }), '"iss"'],
  ['unsigned', async () => new UnsecuredJWT(claims()).encode(), 'not signed'],
  ['signed with a shared secret', () => sign({}, new Uint8Array(32), 'HS256'), 'not signed'],
  ['signed with another key', async () => sign({}, (await generateKeyPair('RS256')).privateKey), 'not signed'],
])('refuses a token that is %s', async (_, make, reason) => {
  secrets.push(await make())
  const response = await get('/mcp', secrets.at(-1))
  outputs.push(await response.text())
  expect(response.status).toBe(401)
  expect(JSON.parse(outputs.at(-1)).error.message).toContain(reason)
  expect(response.headers.get('www-authenticate')).toContain(
    `error="invalid_token", resource_metadata="${url}/.well-known/oauth-protected-resource/mcp"`,
  )
})

it('closes a stream when its token expires', async () => {
  const token = await sign({ exp: now() + 3 })
  const stream = await get('/v1/events', token)
  expect(stream.status).toBe(200)
  await expect(stream.text()).rejects.toThrow('terminated')
  expect((await get('/v1/status', token)).status).toBe(401)
})

it('shows no token to the server, or in logs, audit records, metrics or errors', async () => {
  for (const path of ['/v1/audit', '/metrics']) outputs.push(await (await get(path, adminKey)).text())
  const everything = [...outputs, ...plans.map(({ logFile }) => readFileSync(logFile, 'utf8'))].join('\n')
  expect(secrets.filter((secret) => everything.includes(secret.slice(-24)))).toEqual([])
})
