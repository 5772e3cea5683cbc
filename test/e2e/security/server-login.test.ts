/**
 * A login to a server that challenges only tool calls, at an issuer that has client ID metadata documents and no
 * registration.
 */
import { once } from 'node:events'
import { createServer, get } from 'node:http'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { api, call, hostsOf } from '../server-api.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 90_000 })

const publicUrl = 'https://mcp.example.org/gw'
let cluster, node, server, url
let isRevoked = false

/** Requests a public URL from the node, as a reverse proxy that keeps Host and the prefix would. */
async function viaProxy(address) {
  const { host, pathname } = new URL(address)
  const [response] = await once(get(node.url + pathname, { headers: { host } }), 'response')
  return JSON.parse(await text(response))
}

async function serve(request, response) {
  const { pathname, searchParams: query } = new URL(request.url, url)
  const json = (body) => response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  const challenge = (status, fields) => response.writeHead(status, { 'www-authenticate': `Bearer ${fields}` }).end()
  if (pathname === '/hidden') return json({ resource: `${url}/mcp`, authorization_servers: [`${url}/issuer`] })
  if (pathname === '/issuer/.well-known/openid-configuration')
    return json({
      issuer: `${url}/issuer`,
      authorization_endpoint: `${url}/authorize`,
      token_endpoint: `${url}/token`,
      code_challenge_methods_supported: ['S256'],
      client_id_metadata_document_supported: true,
    })
  if (pathname === '/authorize') {
    const client = await viaProxy(query.get('client_id'))
    const redirect = query.get('redirect_uri')
    // The port of a loopback URI is free.
    const isKnown = client.redirect_uris.includes(redirect.replace(/:\d+/, ':6279')) && redirect.includes('localhost')
    if (!isKnown || client.client_id !== query.get('client_id')) return response.writeHead(400).end()
    const back = new URLSearchParams({ state: query.get('state'), code: query.get('scope') })
    return response.writeHead(302, { location: `${redirect}?${back.toString()}` }).end()
  }
  if (request.method !== 'POST') return response.writeHead(404).end()
  const body = await text(request)
  if (pathname === '/token') {
    const code = new URLSearchParams(body).get('code')
    if (code === null) return json({ error: 'bad_refresh_token', error_description: 'The user left the team.' })
    return json({ access_token: `for-${code.replaceAll(' ', '+')}`, refresh_token: 'refresh-token' })
  }
  const { id, method } = JSON.parse(body)
  if (id === undefined) return response.writeHead(202).end()
  const { authorization } = request.headers
  if (method === 'tools/call' && (authorization === undefined || isRevoked))
    return challenge(401, `resource_metadata="${url}/hidden", scope="read"`)
  if (method === 'tools/call' && !authorization.includes('read+write'))
    return challenge(403, 'error="insufficient_scope", error_description="Read-only login", scope="write"')
  const result = {
    initialize: { protocolVersion: '2025-06-18', capabilities: { tools: {} }, serverInfo: { name: 's', version: '1' } },
    ping: {},
    'tools/list': { tools: [{ name: 'save', inputSchema: { type: 'object' } }] },
    'tools/call': { content: [{ type: 'text', text: 'saved' }] },
  }[method]
  return json({ jsonrpc: '2.0', id, ...(result ? { result } : { error: { code: -32_601, message: 'Not found' } }) })
}

const cli = (...args) => execCli(['--url', node.url, 'server', ...args])
const save = async () => JSON.stringify(await call(node, 'notes__save'))
const patiently = { timeout: 45_000, interval: 500 }

async function login(...flags) {
  const running = cli('login', 'notes', ...flags)
  let stderr = ''
  running.child.stderr.on('data', (chunk) => (stderr += chunk))
  const printed = waitFor(
    () => stderr,
    () => /^(http\S+)\n/m.exec(stderr)?.[1],
    45_000,
  )
  expect((await fetch(await Promise.race([running, printed]))).status).toBe(200)
  await running
}

beforeAll(async () => {
  server = createServer((request, response) => void serve(request, response).catch(() => response.destroy()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  url = `http://127.0.0.1:${server.address().port}`
  const notes = { url: `${url}/mcp`, oauth: { callbackPort: 3118 } }
  cluster = await startLocalCluster({ nodes: 1, config: { http: { publicUrl } }, servers: { notes } })
  ;[node] = cluster.nodes
  await hostsOf(node, 'notes')
})
afterAll(async () => {
  await cluster?.stop()
  server.close().closeAllConnections()
})

it('refuses a redirect URI that is not on loopback', async () => {
  await expect(cli('login', 'notes', '--redirect-uri', 'https://example.org/callback')).rejects.toThrow('on loopback')
})

it('follows a login from its start, through a missing scope, to its revocation', { timeout: 270_000 }, async () => {
  // Logs in with the last challenge, the client's document and the configured redirect URI.
  await expect.poll(save, patiently).toMatch('quorate server login notes')
  await login('--port', '0')
  expect((await api(node, 'GET /servers/notes/login')).body).toMatchObject({ status: 'active', scope: 'read' })

  // Names a missing scope, and adds it at the next login.
  await expect.poll(save, patiently).toMatch(/Read-only login: it needs the scopes \\"write\\".*server login notes/)
  await login('--redirect-uri', 'http://localhost:0/callback')
  await expect.poll(save, patiently).toMatch('saved')

  // Shows login-required with the issuer's reason once it keeps refusing the refresh token.
  isRevoked = true
  const status = async () => {
    await call(node, 'notes__save')
    return (await api(node, 'GET /servers/notes/login')).body.status
  }
  await expect.poll(status, { timeout: 45_000, interval: 1000 }).toBe('login-required')
  expect((await cli('credentials', 'notes')).stdout).toContain('bad_refresh_token (The user left the team.)')
})
