/**
 * Identity assertions on real nodes, with the official SDK's client. The same cluster shows usage, and writes its audit
 * records to stdout.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { Client, CrossAppAccessProvider, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../server-api.ts'
import { storedText } from '../stored-text.ts'
import { apiKeysOf, keyOf, send, sendUntil } from './principals.ts'
import { execCli } from '../built-cli.ts'

const publicUrl = 'http://127.0.0.1'
const secret = 'a+secret:with%signs-0123456789'
let cluster, keys, publicKey, issuer
let turn = 0
const jwks = createServer((_, response) => response.end(JSON.stringify({ keys: [publicKey] })))

/** Takes the place of a load balancer at `publicUrl`. */
function balanced(url, init?, node = cluster.nodes[(turn += 1) % 3]) {
  const { pathname, search } = new URL(url, publicUrl)
  return fetch(node.url + pathname + search, init)
}

function sign(claims = {}, { typ = 'oauth-id-jag+jwt', key = keys.privateKey } = {}) {
  const iat = Math.floor(Date.now() / 1000)
  const usual = {
    iss: issuer,
    sub: 'anyone',
    aud: publicUrl,
    client_id: 'agent',
    jti: randomUUID(),
    iat,
    exp: iat + 300,
  }
  return new SignJWT({ ...usual, ...claims }).setProtectedHeader({ alg: 'ES256', typ }).sign(key)
}

async function trade(assertion, fields = {}, node?) {
  const grant_type = 'urn:ietf:params:oauth:grant-type:jwt-bearer'
  const body = new URLSearchParams({
    grant_type,
    assertion: await assertion,
    client_id: 'agent',
    client_secret: secret,
    ...fields,
  })
  return (await balanced('/oauth/token', { method: 'POST', body }, node)).json()
}

async function statusAt(path, token) {
  const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
  const response = await balanced(path, {
    method: 'POST',
    headers: {
      authorization: `Bearer ${token}`,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params }),
  })
  await response.text()
  return response.status
}

beforeAll(async () => {
  keys = await generateKeyPair('ES256')
  publicKey = await exportJWK(keys.publicKey)
  await once(jwks.listen(0, '127.0.0.1'), 'listening')
  issuer = `http://127.0.0.1:${jwks.address().port}`
  const clients = [
    { id: 'agent', secret },
    { id: 'other', secret: 'another-secret' },
  ]
  cluster = await startLocalCluster({
    nodes: 3,
    config: {
      http: { publicUrl },
      audit: { stdout: true },
      auth: {
        apiKeys: apiKeysOf({ admin: 'admin' }),
        jwt: { issuer, jwksUrl: issuer, audience: publicUrl, rolesClaim: 'groups', roleMap: { staff: ['client'] } },
        authorizationServer: { assertions: { clients, roles: ['guest'] } },
        roles: { guest: { tools: ['none__*'] } },
      },
    },
    servers: { search: { ...fixture('account'), env: { TOKEN: 'shared' } } },
  })
  for (const node of cluster.nodes)
    await sendUntil(node, 'admin', 'GET /servers/search', ({ status }) => status === 'ready')
})
afterAll(async () => {
  await cluster?.stop()
  jwks.close().closeAllConnections()
})

it("lets the SDK's client call as the user, with the roles of her groups, and counts her usage", async () => {
  const toolsOf = async (groups) => {
    const authProvider = new CrossAppAccessProvider({
      clientId: 'agent',
      clientSecret: secret,
      expectedIssuer: publicUrl,
      assertion: ({ authorizationServerUrl: aud, resourceUrl: resource }) =>
        sign({ aud, resource, groups, sub: 'ann', name: 'Ann Lee' }),
    })
    const client = new Client({ name: 'agent', version: '1' })
    await client.connect(
      new StreamableHTTPClientTransport(new URL(`${publicUrl}/mcp`), { authProvider, fetch: balanced }),
    )
    const { tools } = await client.listTools()
    if (tools.length > 0) await client.callTool({ name: tools[0].name, arguments: {} })
    expect(authProvider.tokens().refresh_token).toBeUndefined()
    await client.close()
    return tools.length
  }
  expect(await toolsOf(['admin'])).toBe(0)
  expect(await toolsOf(['staff'])).toBeGreaterThan(0)

  const [node] = cluster.nodes
  const accessToken = await sign({ groups: ['staff'], sub: 'ann', name: 'Ann Lee' }, { typ: 'at+jwt' })
  expect((await send(node, accessToken, 'GET /usage')).body).toMatchObject({
    isOwn: true,
    rows: [{ key: 'jwt:ann', calls: 1 }],
    names: { 'jwt:ann': 'Ann Lee' },
  })
  const { grants } = (await send(node, accessToken, 'GET /grants')).body
  expect(grants).toMatchObject([{ principal: 'jwt:ann', client: 'agent' }, { redirectsTo: '(assertion)' }])

  const env = { ...process.env, QUORATE_API_KEY: keyOf('admin') }
  const run = (...args) => execCli(['usage', '--url', cluster.nodes[1].url, ...args], { env })
  const cli = async (...args) => (await run(...args)).stdout
  expect(await cli('--principal', 'Ann Lee')).toMatch(/^jwt:ann\t1\t\d(?:\t\d+){3}\tAnn Lee\n$/)
  expect(await cli('--by', 'server', '--csv')).toMatch(/^server,calls,failures,durationMs,resultBytes\nsearch,1,/)
  expect(await cli('--unused')).toMatch(/^(?:tool\tsearch__\S+\n)+$/)
  env.QUORATE_API_KEY = accessToken
  expect((await run('--unused')).stderr).toContain('unused by you from')
})

it('keeps the listed roles of a user whose assertion names no groups', async () => {
  const [node] = cluster.nodes
  const rolesAfter = async (token) => {
    expect(await statusAt('/mcp', token)).toBe(200)
    return (await send(node, 'admin', 'GET /people/jwt:lead')).body.roles
  }
  const iat = Math.floor(Date.now() / 1000) - 60
  expect(await rolesAfter(await sign({ sub: 'lead', groups: ['staff'], iat }, { typ: 'at+jwt' }))).toEqual(['client'])
  expect(await rolesAfter((await trade(sign({ sub: 'lead' }))).access_token)).toEqual(['client'])
  expect(await rolesAfter((await trade(sign({ sub: 'lead', groups: [] }))).access_token)).toEqual(['guest'])
})

it('never takes an assertion for an access token', async () => {
  expect(await statusAt('/mcp', await sign({ groups: ['staff'] }, { typ: 'JWT' }))).toBe(200)
  for (const typ of ['oauth-id-jag+jwt', 'application/OAuth-ID-JAG+JWT'])
    expect(await statusAt('/mcp', await sign({ groups: ['staff'] }, { typ }))).toBe(401)
})

it.each([
  ['invalid_client', /secret is wrong/, {}, { client_secret: 'another-secret' }],
  ['invalid_client', /secret is wrong/, {}, { client_secret: '' }],
  ['invalid_grant', /another client/, { client_id: 'other' }],
  ['invalid_grant', /aud claim/, { aud: 'https://elsewhere.example' }],
  ['invalid_grant', /aud claim/, { aud: [publicUrl, 'https://elsewhere.example'] }],
  ['invalid_grant', /auth.jwt.issuer/, { iss: 'https://elsewhere.example' }],
  ['invalid_grant', /expired/, { exp: 1 }],
  ['invalid_grant', /24 hours/, { exp: 2 ** 33 }],
  ['invalid_grant', /jti claim/, { jti: undefined }],
  ['invalid_grant', /sub claim/, { sub: undefined }],
  ['invalid_grant', /sender-constrained/, { cnf: { jkt: 'x' } }],
  ['invalid_target', /one MCP endpoint/, { resource: 'https://elsewhere.example/mcp' }],
  ['invalid_target', /in a group/, { resource: `${publicUrl}/mcp?servers=search` }, { resource: `${publicUrl}/mcp` }],
  ['invalid_target', /in a group/, {}, { resource: `${publicUrl}/mcp?servers=search` }],
  ['invalid_target', /is not for/, { resource: `${publicUrl}/mcp/search` }, { resource: `${publicUrl}/mcp` }],
])('answers %s: %s', async (error, description, claims, fields = {}) => {
  expect(await trade(sign(claims), fields)).toEqual({ error, error_description: expect.stringMatching(description) })
})

it('refuses an access token and a foreign signature as assertions', async () => {
  expect((await trade(sign({}, { typ: 'at+jwt' }))).error_description).toMatch(/typ header/)
  const { privateKey: key } = await generateKeyPair('ES256')
  expect((await trade(sign({}, { key }))).error_description).toMatch(/not signed by the issuer/)
})

it('holds a token to its endpoint, and lets its client revoke it', async () => {
  const { access_token: token } = await trade(sign({ groups: ['staff'], resource: `${publicUrl}/mcp/search` }))
  expect([await statusAt('/mcp/search', token), await statusAt('/mcp', token)]).toEqual([200, 401])
  await balanced('/oauth/revoke', {
    method: 'POST',
    body: new URLSearchParams({ token, client_id: 'agent', client_secret: secret }),
  })
  expect(await statusAt('/mcp/search', token)).toBe(401)
})

it('spends an assertion once in the whole cluster, and stores neither it nor a secret', async () => {
  const assertion = await sign()
  const answers = await Promise.all(cluster.nodes.map((node) => trade(assertion, {}, node)))
  expect(answers.map(({ error = 'ok' }) => String(error)).sort()).toEqual(['invalid_grant', 'invalid_grant', 'ok'])
  const [node] = cluster.nodes
  await node.kill('SIGTERM')
  await node.restart()
  await waitFor('its refusal', async () => /used before/.test((await trade(assertion, {}, node)).error_description))
  const { access_token: token } = answers.find(({ error }) => !error)
  for (const _ of cluster.nodes) expect(await statusAt('/mcp', token)).toBe(200)
  const seen = storedText(node.dataDir) + (await send(node, 'admin', 'GET /settings')).text
  for (const text of [secret, assertion]) expect(seen).not.toContain(text)
})

it('refuses a removed person, and lets her in again after a readmission', async () => {
  const [, node] = cluster.nodes
  const assertion = () => sign({ sub: 'leaver', groups: ['staff'] })
  const { access_token: token } = await trade(assertion(), {}, node)
  expect(await statusAt('/mcp', token)).toBe(200)
  expect((await send(node, 'admin', 'DELETE /people/jwt:leaver')).status).toBe(200)
  for (const each of cluster.nodes) {
    expect(await statusAt('/mcp', token)).toBe(401)
    expect(await trade(assertion(), {}, each)).toMatchObject({
      error: 'invalid_grant',
      error_description: expect.stringContaining('removed'),
    })
  }
  expect((await send(node, 'admin', 'POST /people/jwt:leaver/readmit', {})).status).toBe(200)
  expect(await statusAt('/mcp', (await trade(assertion())).access_token)).toBe(200)
  expect(await statusAt('/mcp', token)).toBe(401)
})

it('writes audit records to stdout, and not to the log that operators read', async () => {
  const [, node] = cluster.nodes
  await trade(sign(), {}, node)
  const { records } = (await send(node, 'admin', `GET /audit?node=${node.id}&limit=1000`)).body
  const lines = readFileSync(node.logFile, 'utf8')
    .split('\n')
    .filter((line) => line.startsWith('{"seq":'))
  expect(lines.slice(0, records.length).map((line) => JSON.parse(line))).toEqual(records.toReversed())
  const logs = await send(node, 'admin', `GET /nodes/${node.id}/logs`)
  expect([logs.status, logs.text.includes(records[0].hash)]).toEqual([200, false])
})
