/** SSE, health paths, CORS, custom routes, the stateless mode and OAuth discovery under a base path. */
import assert from 'node:assert/strict'
import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js'
import type { Context } from 'hono'
import { DiscoveryDocumentCache, FastMCP, type CorsOptions } from 'quorate'
import { freePort, TestClient } from './clients.js'

const issuer = 'https://login.harbour.example'
const server = new FastMCP({
  name: 'Gate',
  version: '1.0.0',
  health: { path: '/alive', message: 'afloat', status: 202 },
  oauth: {
    enabled: true,
    authorizationServer: {
      issuer,
      authorizationEndpoint: `${issuer}/authorize`,
      tokenEndpoint: `${issuer}/token`,
      responseTypesSupported: ['code'],
    },
    protectedResource: { resource: 'https://harbour.example/mcp', authorizationServers: [issuer] },
  },
})
server.addTool({ name: 'open', execute: async () => 'opened' })
const app = server.getApp()
app.get('/berths/:id', (c) => c.json({ id: c.req.param('id'), ...c.req.query() }))
app.post('/berths', async (c: Context) =>
  c.json({ ...(await c.req.json<object>()), by: c.env.incoming.headers['x-by'] }, 201),
)

const cors: CorsOptions = { origin: ['https://desk.harbour.example'], credentials: true, maxAge: 60 }
let port = await freePort()
const get = (path: string, init?: RequestInit) => fetch(`http://127.0.0.1:${port}${path}`, init)
await server.start({ transportType: 'httpStream', httpStream: { host: '127.0.0.1', port, endpoint: '/rpc', cors } })

const [streamable, sse] = [new TestClient(), new TestClient()]
await streamable.overHttp(`http://127.0.0.1:${port}/rpc`)
await sse.connect(new SSEClientTransport(new URL(`http://127.0.0.1:${port}/sse`)))
assert.deepEqual([await streamable.text('open'), await sse.text('open')], ['opened', 'opened'])
const alive = await get('/alive')
assert.deepEqual([alive.status, await alive.text()], [202, 'afloat'])
assert.deepEqual(await (await get('/berths/7?side=port')).json(), { id: '7', side: 'port' })
const created = await get('/berths', { method: 'POST', headers: { 'x-by': 'Ines' }, body: '{"id":8}' })
assert.deepEqual([created.status, await created.json()], [201, { id: 8, by: 'Ines' }])
assert.equal((await get('/nowhere')).status, 404)

const preflight = async (origin: string) =>
  (await get('/rpc', { method: 'OPTIONS', headers: { origin, 'access-control-request-method': 'POST' } })).headers
const allowed = await preflight('https://desk.harbour.example')
assert.equal(allowed.get('access-control-allow-origin'), 'https://desk.harbour.example')
assert.deepEqual(
  [allowed.get('access-control-allow-credentials'), allowed.get('access-control-max-age')],
  ['true', '60'],
)
assert.equal((await preflight('https://other.example')).get('access-control-allow-origin'), null)
await Promise.all([streamable.close(), sse.close()])
await server.stop()

port = await freePort()
await server.start({
  transportType: 'httpStream',
  httpStream: { host: '127.0.0.1', port, basePath: '/north', stateless: true },
})
const stateless = new TestClient()
const { sessionId } = await stateless.overHttp(`http://127.0.0.1:${port}/north/mcp`)
assert.deepEqual([await stateless.text('open'), sessionId], ['opened', undefined])
assert.deepEqual(await (await get('/north/ready')).json(), { mode: 'stateless', ready: 1, status: 'ready', total: 1 })
assert.deepEqual(await (await get('/.well-known/oauth-protected-resource/north/mcp')).json(), {
  resource: 'https://harbour.example/mcp',
  authorization_servers: [issuer],
})
const documents = new DiscoveryDocumentCache()
const metadataUrl = `http://127.0.0.1:${port}/.well-known/oauth-authorization-server/north`
const metadata = await documents.get(metadataUrl)
assert.equal((metadata as { token_endpoint: string }).token_endpoint, `${issuer}/token`)
await stateless.close()
await server.stop()
assert.equal(await documents.get(metadataUrl), metadata)
