/** Custom authentication, headers in the session data, and tool authorization. */
import assert from 'node:assert/strict'
import type { IncomingHttpHeaders } from 'node:http'
import { FastMCP, getAuthSession, requireAll, requireAny, requireAuth, requireRole, requireScopes } from 'quorate'
import type { AzureSession, GitHubSession, GoogleSession, SSEServer } from 'quorate'
import { freePort, TestClient } from './clients.js'

interface Crew {
  headers: IncomingHttpHeaders
  role: string
  [key: string]: unknown
}

const server = new FastMCP({
  name: 'Bridge',
  version: '1.0.0',
  authenticate: async ({ headers }): Promise<Crew | undefined> => {
    const role = headers['x-rank']
    // oxlint-disable-next-line typescript/only-throw-error -- a refusal is a thrown Response
    if (role === 'stowaway') throw new Response('{"reason":"not on the list"}', { status: 403 })
    return typeof role === 'string' ? { headers, role, scopes: ['deck'], accessToken: `token of ${role}` } : undefined
  },
})
server.addTool({
  name: 'token',
  canAccess: requireAll(requireAuth, requireScopes('deck')),
  execute: async (_, { session }) => getAuthSession<GoogleSession | GitHubSession | AzureSession>(session).accessToken,
})
server.addTool({
  name: 'steer',
  canAccess: requireAny(requireRole('captain', 'pilot'), requireScopes('deck', 'helm')),
  execute: async (_, { session }) => String(session?.headers['x-course']),
})
server.addTool({ name: 'cook', canAccess: (crew) => crew.role === 'cook', execute: async () => 'stew' })
const port = await freePort()
const url = `http://127.0.0.1:${port}/mcp`
await server.start({ transportType: 'httpStream', httpStream: { host: '127.0.0.1', port } })
const running: SSEServer = { close: () => server.stop() }

const [captain, cook] = [new TestClient(), new TestClient()]
await captain.overHttp(url, { 'x-rank': 'captain', 'x-course': '270' })
await cook.overHttp(url, { 'x-rank': 'cook' })
assert.deepEqual(await captain.toolNames(), ['token', 'steer'])
assert.deepEqual(await cook.toolNames(), ['token', 'cook'])
assert.deepEqual([await captain.text('steer'), await cook.text('token')], ['270', 'token of cook'])
await assert.rejects(cook.text('steer'), { code: -32_601 })
await assert.rejects(new TestClient().overHttp(url), { code: 401 })
await assert.rejects(new TestClient().overHttp(url, { 'x-rank': 'stowaway' }), {
  code: 403,
  message: /not on the list/,
})
assert.equal((await fetch(`http://127.0.0.1:${port}/sse`)).status, 401)
await Promise.all([captain.close(), cook.close()])
await running.close()
