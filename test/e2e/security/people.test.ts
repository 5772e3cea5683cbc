/** At a real issuer, someone joins by a group, changes teams and leaves. */
import { afterAll, beforeAll, expect, it, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../server-api.ts'
import { startSignInIssuer, submitSignIn } from '../sign-in-issuer.ts'
import { oauthClient, publicUrl } from './oauth-client.ts'
import { apiKeysOf, keyOf, send, sendUntil } from './principals.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 120_000, hookTimeout: 90_000 })

let cluster, issuer, n1, n2
let groups = ['staff', 'admin']
const client = oauthClient(() => cluster.nodes)
const cli = (...args) =>
  execCli([...args, '--url', n2.url], {
    env: { QUORATE_API_KEY: keyOf('admin') },
  })
const post = (path, body, method = 'POST') =>
  client.request(`/v1${path}`, { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) })
const mcpStatus = async ({ access_token }, node) =>
  (await client.request('/mcp', { method: 'DELETE', headers: { authorization: `Bearer ${access_token}` } }, node))
    .status

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

beforeAll(async () => {
  issuer = await startSignInIssuer()
  issuer.claimsOf = () => ({ groups, email: 'ada@example.org' })
  const roleMap = { staff: ['client'], support: ['client', 'viewer'] }
  const jwt = { ...issuer.auth.jwt, rolesClaim: 'groups', roleMap, nameClaim: 'email' }
  cluster = await startLocalCluster({
    nodes: 2,
    servers: { mail: { ...fixture('account'), env: { TOKEN: '${personal:token}' } } },
    config: {
      http: { publicUrl },
      auth: { ...issuer.auth, jwt, apiKeys: apiKeysOf({ admin: 'admin' }), authorizationServer: true },
    },
  })
  ;[n1, n2] = cluster.nodes
  for (const node of cluster.nodes)
    await sendUntil(
      node,
      'admin',
      'GET /status',
      ({ warnings }) => warnings?.some((text) => text.includes('roleMap')) === false,
    )
})
afterAll(async () => {
  await cluster?.stop()
  issuer.stop()
})

it('follows a user from her first sign-in to her removal and readmission', async () => {
  const { ticket, authorizationUrl } = (await post('/login', { redirectUri: 'http://127.0.0.1:1/callback' })).body
  const login = (await post('/login', { ticket, callbackUrl: await submitSignIn(authorizationUrl, '7f3c') }, 'PUT'))
    .body
  expect(login).toMatchObject({ principal: 'jwt:7f3c', roles: ['client'] })
  const editor = await client.connect({ user: '7f3c' })
  await send(n1, login.token, 'PUT /credentials/token?personal=true', { value: 'ada-0123456789' })
  const { structuredContent } = (
    await sendUntil(n1, login.token, 'POST /tools/mail__whoami/call', (body) => body.result, {})
  ).result
  expect((await cli('person', 'list')).stdout).toMatch(/^jwt:7f3c\tada@example.org\tclient\tactive\t\d{4}-/m)

  groups = ['support']
  const moved = (await post('/login/refresh', { session: login.session })).body
  expect((await send(n1, moved.token, 'GET /status')).status).toBe(200)
  expect((await cli('person', 'show', 'ada@example.org')).stdout).toMatch(
    /roles\tclient, viewer\n.*1 personal account.*1 client sign-in/s,
  )

  await expect(cli('person', 'remove', 'ada@example.org')).rejects.toThrow(/1 personal account.*add --yes/s)
  expect(await mcpStatus(editor, n1)).not.toBe(401)
  expect((await cli('person', 'remove', 'ada@example.org', '--yes')).stderr).toContain(
    'removed jwt:7f3c (ada@example.org)',
  )
  for (const node of cluster.nodes)
    expect([(await send(node, moved.token, 'GET /whoami')).status, await mcpStatus(editor, node)]).toEqual([401, 401])
  expect((await post('/login/refresh', { session: moved.session })).text).toContain('has been removed')
  await expect(client.connect({ user: '7f3c' })).rejects.toThrow('has been removed')
  await waitFor('her process to end', () => !isRunning(structuredContent.pid))
  expect((await cli('audit', 'list', '--principal', 'ada@example.org')).stdout).toMatch(
    /mail__whoami\tok\tada@example.org$/m,
  )

  await cli('person', 'readmit', 'jwt:7f3c')
  expect((await send(n1, moved.token, 'POST /tools/mail__whoami/call', {})).body.error.code).toBe('credential-required')
  expect([await mcpStatus(editor, n1), (await editor.refresh()).body.error]).toEqual([401, 'invalid_grant'])
  expect(await mcpStatus(await client.connect({ user: '7f3c' }), n1)).not.toBe(401)
})
