/** Follows the manual's recipes for issuers on one real node, with the CLI and a stand-in for each provider. */
import { writeFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { blocksUnder, clientSecret, providers, startStandIn } from '../../features/security/sign-in/stand-ins.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'
import { editConfig } from '../server-api.ts'
import { oauthClient } from './oauth-client.ts'
import { apiKeysOf, keyOf, send } from './principals.ts'
import { execCli } from '../built-cli.ts'

const { auth, http } = blocksUnder('Issuers').node
/** Only a name: the client sends every request to the node. */
const { publicUrl } = http
const client = oauthClient(() => cluster.nodes, publicUrl)
let cluster, node

beforeAll(async () => {
  const config = { auth: { ...auth, apiKeys: apiKeysOf({ admin: 'admin' }) }, http }
  cluster = await startLocalCluster({ nodes: 1, config })
  node = cluster.node('n1')
})
afterAll(() => cluster?.stop())

async function apply(name, standIn?) {
  const file = `${node.dataDir}-issuer.yaml`
  writeFileSync(file, blocksUnder(name, standIn).stored)
  const env = { QUORATE_URL: node.url, QUORATE_API_KEY: keyOf('admin') }
  await execCli(['apply', file, '--yes'], { env })
}

async function reload(authorizationServer) {
  editConfig(node, (config) => Object.assign(config.auth, { authorizationServer }))
  expect((await send(node, 'admin', 'POST /config/reload', {})).status).toBe(200)
  const probe = { grant_type: assertionGrant, assertion: 'none', client_id: 'nobody' }
  await waitFor('the sealed clients', async () => (await client.post('/oauth/token', probe)).status === 401)
}

async function statusWith(token) {
  return (await modernRequest(node.mcpUrl, 'tools/list', {}, { headers: { authorization: `Bearer ${token}` } })).status
}

const assertionGrant = 'urn:ietf:params:oauth:grant-type:jwt-bearer'
const startSigner = () => startStandIn({ path: '', metadata: {} })

/** Okta's custom server and its org's server, which has other keys. */
async function startOkta() {
  const [custom, org] = [await startStandIn(providers.Okta), await startSigner()]
  await apply('Okta', custom)
  const trade = async (claims, fields, signer = org) => {
    const usual = { aud: publicUrl, iat: Math.floor(Date.now() / 1000), scope: 'mcp', client_id: fields.client_id }
    const assertion = await signer.sign({ ...usual, ...claims }, { typ: 'oauth-id-jag+jwt' })
    return (await client.post('/oauth/token', { grant_type: assertionGrant, assertion, ...fields })).body
  }
  return { custom, org, trade }
}

it.each(Object.keys(providers))(
  'signs an MCP client in, and refreshes its token, at a stand-in for %s',
  async (name) => {
    await apply(name, await startStandIn(providers[name]))
    const { submit, proof } = await client.open()
    const { location, cookie } = await submit({ choice: 'issuer' })
    const callback = (await fetch(location, { redirect: 'manual' })).headers.get('location')
    const code = (await client.request(callback, { headers: { cookie } })).location.searchParams.get('code')
    const { body: first } = await client.post('/oauth/token', { grant_type: 'authorization_code', code, ...proof })
    const refresh = { grant_type: 'refresh_token', client_id: proof.client_id, refresh_token: first.refresh_token }
    const { body: second } = await client.post('/oauth/token', refresh)
    expect(await statusWith(second.access_token)).toBe(200)
  },
)

it("takes Okta's assertion and access token for one person, each only from its own server", async () => {
  const { custom, org, trade } = await startOkta()
  await reload(blocksUnder('Okta', org).node.auth.authorizationServer)
  const agent = { client_id: 'agent', client_secret: clientSecret }
  const claims = { ...providers.Okta.accessClaims(), uid: '00u2' }
  const [own, { access_token: traded }] = [await custom.sign(claims), await trade({ sub: '00u2' }, agent)]
  expect(await statusWith(traded)).toBe(200)
  expect((await send(node, own, 'GET /grants')).body.grants).toMatchObject([{ principal: 'jwt:00u2', client: 'agent' }])
  expect(await statusWith(await org.sign(claims))).toBe(401)
  expect((await trade({ sub: '00u2' }, agent, custom)).error).toBe('invalid_grant')
  expect((await trade({ sub: '00u2' }, { client_id: 'agent' })).error).toBe('invalid_client')

  for (const id of ['00u2', 'left@example.org']) await send(node, 'admin', `DELETE /people/jwt:${id}`)
  expect([await statusWith(own), await statusWith(traded)]).toEqual([401, 401])
  expect((await trade({ sub: '00u3', email: 'left@example.org' }, agent)).error_description).toContain('removed')
})

it('admits Claude without a secret, once for each assertion that names it', async () => {
  const { org, trade } = await startOkta()
  await apply('Claude')
  const { authorizationServer } = blocksUnder('Claude', org).node.auth
  await reload(authorizationServer)
  const claude = { client_id: authorizationServer.assertions.clients[0].id }
  const { access_token: token } = await trade({ jti: 'once' }, claude)
  expect(await statusWith(token)).toBe(200)
  expect((await trade({ jti: 'once' }, claude)).error_description).toContain('used before')
  expect((await trade({ client_id: 'agent' }, claude)).error_description).toContain('another client')
  expect((await trade({}, { client_id: 'https://other.example/client' })).error).toBe('invalid_client')
  await client.post('/oauth/revoke', { token, ...claude })
  expect(await statusWith(token)).toBe(401)
})

it('authenticates a client by private_key_jwt', async () => {
  const [{ org, trade }, keys] = [await startOkta(), await startSigner()]
  const clients = [{ id: 'signer', jwksUrl: `${keys.origin}/keys` }]
  await reload({ assertions: { ...blocksUnder('Okta', org).node.auth.authorizationServer.assertions, clients } })
  const tradeAs = async (claims, signer = keys) =>
    trade(
      { client_id: 'signer' },
      {
        client_assertion_type: 'urn:ietf:params:oauth:client-assertion-type:jwt-bearer',
        client_assertion: await signer.sign({ iss: 'signer', sub: 'signer', aud: publicUrl, ...claims }),
      },
    )
  expect(await statusWith((await tradeAs({ jti: 'proof' })).access_token)).toBe(200)
  for (const claims of [{ jti: 'proof' }, { jti: undefined }, { aud: 'https://other.example' }, { iss: 'other' }])
    expect(await tradeAs(claims)).toMatchObject({ error: 'invalid_client' })
  expect((await tradeAs({}, org)).error_description).toContain('jwksUrl')
  expect((await trade({}, { client_id: 'signer' })).error).toBe('invalid_client')
  const metadata = await (await fetch(`${node.url}/.well-known/oauth-authorization-server`)).json()
  expect(metadata.token_endpoint_auth_methods_supported).toContain('private_key_jwt')
})

it('warns of ignored scopes, and gives only their roles once they are mapped', async () => {
  const { org, trade } = await startOkta()
  const agent = { client_id: 'agent' }
  const assertions = { issuer: org.issuer, subjectClaim: 'sub', clients: [{ id: 'agent', public: true }] }
  const warnings = async () => (await send(node, 'admin', 'GET /status')).body.warnings.join()
  await reload({ assertions })
  await trade({ groups: ['Staff'] }, agent)
  expect(await warnings()).not.toContain('assertions.scopes')
  await trade({ groups: ['Staff'], scope: 'read' }, agent)
  expect(await warnings()).toContain('assertions.scopes')

  await reload({ assertions: { ...assertions, scopes: { read: ['viewer'], write: ['client'] } } })
  expect(await warnings()).not.toContain('assertions.scopes')
  const boss = { sub: 'boss', groups: ['Platform'] }
  const { scope, access_token: token } = await trade({ ...boss, scope: 'read write' }, { ...agent, scope: 'read' })
  expect([scope, await statusWith(token)]).toEqual(['read', 200])
  expect((await send(node, 'admin', 'GET /people/jwt:boss')).body.roles).toEqual(['viewer'])
  for (const given of [undefined, 'constructor', 'read'])
    expect((await trade({ ...boss, scope: given }, { ...agent, scope: 'write' })).error).toBe('invalid_scope')
  await reload({ assertions })
  expect(await statusWith(token)).toBe(401)
})
