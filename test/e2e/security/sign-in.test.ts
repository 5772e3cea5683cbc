/** `quorate login` at a real issuer. Only one of the two nodes has the `auth` section. */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { api, editConfig } from '../server-api.ts'
import { startSignInIssuer, submitSignIn } from '../sign-in-issuer.ts'
import { storedText } from '../stored-text.ts'
import { execCli } from '../built-cli.ts'

const home = mkdtempSync(join(tmpdir(), 'quorate-home-'))
const file = join(home, '.config/quorate/logins.json')
const key = 'planted-admin-key-0123456789'
let cluster, issuer, n1, n2

const cli = (node, args, env = {}) => execCli([...args, '--url', node.url], { env: { HOME: home, ...env } })
const whoami = async (node, env = {}) => JSON.parse((await cli(node, ['whoami', '--json'], env)).stdout).principal

async function login(node, user) {
  const running = cli(node, ['login', '--port', '0'])
  let stderr = ''
  running.child.stderr.on('data', (chunk) => (stderr += chunk))
  const printed = waitFor(
    () => stderr,
    () => /^(http\S+)\n/m.exec(stderr)?.[1],
    45_000,
  )
  await fetch(await submitSignIn(await Promise.race([running, printed]), user))
  return (await running).stderr
}

function expireSavedToken() {
  const { logins } = JSON.parse(readFileSync(file, 'utf8'))
  writeFileSync(file, JSON.stringify({ logins: logins.map((each) => ({ ...each, renewAt: 0, expiresAt: 0 })) }))
}

beforeAll(async () => {
  issuer = await startSignInIssuer()
  cluster = await startLocalCluster({ nodes: 2, config: { log: { level: 'debug' } } })
  ;[n1, n2] = cluster.nodes
})
afterAll(async () => {
  await cluster?.stop()
  issuer.stop()
  rmSync(home, { recursive: true })
})

it('a cluster turns on sign-in, and users sign in, renew their logins and sign out', async () => {
  await expectAdviceWithoutLogin()
  await expectLoginOnEveryNode()
  await expectTokenSentNowhereElse()
  await expectOneRefresh()
  await expectRenewalByBridge()
  await expectRevocationAtLogout()
  await expectReasonOfIssuer()
  await expectOwnTicketOnly()
  expectNoSecretsWritten()
})

/** Says what is missing until a node has auth.login. */
async function expectAdviceWithoutLogin() {
  await expect(cli(n2, ['login'])).rejects.toThrow('offers no sign-in at an issuer')
  editConfig(n1, (config) => (config.auth = { ...issuer.auth, apiKeys: [{ name: 'root', key, roles: ['admin'] }] }))
  await cli(n1, ['config', 'reload'])
  await expect.poll(async () => (await api(n2, 'GET /login')).body.issuer, { timeout: 30_000 }).toBe(issuer.url)
  await expect(whoami(n2)).rejects.toThrow('quorate login')
}

/** Signs in through one node, and uses the login with every node. */
async function expectLoginOnEveryNode() {
  expect(await login(n2, 'ada')).toContain('signed in as jwt:ada (admin)')
  expect([await whoami(n1), await whoami(n2)]).toEqual(['jwt:ada', 'jwt:ada'])
  expect(await whoami(n1, { QUORATE_API_KEY: key })).toBe('key:root')
  expect(statSync(file).mode & 0o777).toBe(0o600)
  const { records } = JSON.parse((await cli(n2, ['audit', 'list', '--json'])).stdout)
  expect(records).toContainEqual(expect.objectContaining({ action: 'login.finish', target: 'jwt:ada' }))
}

/** Sends the token to no other address. */
async function expectTokenSentNowhereElse() {
  const seen = []
  const other = createServer(({ headers }, response) =>
    response.writeHead(404).end(String(seen.push(headers.authorization))),
  )
  await once(other.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => other.close())
  await expect(whoami({ url: `http://127.0.0.1:${other.address().port}` })).rejects.toThrow('404')
  expect(seen).toEqual([undefined])
}

/** Refreshes once for concurrent commands, and keeps the login while the issuer is down. */
async function expectOneRefresh() {
  expireSavedToken()
  issuer.isDown = true
  await expect(whoami(n1)).rejects.toThrow(/cannot renew the login.*HTTP status 503/)
  issuer.isDown = false
  expect(await Promise.all([n1, n2, n1].map((node) => whoami(node)))).toEqual(Array(3).fill('jwt:ada'))
  expect(issuer.grants).toEqual(['authorization_code', 'refresh_token'])
}

/** Lets "quorate stdio" use and renew the login. */
async function expectRenewalByBridge() {
  expireSavedToken()
  const running = cli(n1, ['stdio'])
  const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
  running.child.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })}\n`)
  await once(running.child.stdout, 'data')
  running.child.stdin.end()
  expect(JSON.parse((await running).stdout).result).toHaveProperty('serverInfo')
  expect(issuer.grantErrors).toEqual([])
}

/** Revokes the login at logout. */
async function expectRevocationAtLogout() {
  expect((await cli(n1, ['logout'])).stderr).toContain('the issuer revoked it')
  expect(issuer.revocations).toBe(1)
  await expect(whoami(n2)).rejects.toThrow('authentication is required')
}

/** Reports the issuer's reason when it has ended the login. */
async function expectReasonOfIssuer() {
  await login(n1, 'bob')
  await issuer.endLogins()
  expireSavedToken()
  await expect(whoami(n1)).rejects.toThrow(
    /the sign-in has ended: .*invalid_grant \(grant request is invalid\).* login/,
  )
}

/** Completes a sign-in on another node, but only with its own ticket. */
async function expectOwnTicketOnly() {
  const begin = async () => (await api(n1, 'POST /login', { redirectUri: 'http://127.0.0.1:1/callback' })).body
  const [own, other] = [await begin(), await begin()]
  const callbackUrl = await submitSignIn(own.authorizationUrl, 'eve')
  const finish = (ticket) => api(n2, 'PUT /login', { ticket, callbackUrl })
  for (const ticket of [other.ticket, 'qs1.made-up']) expect((await finish(ticket)).status).toBe(400)
  expect((await api(n2, 'POST /login/refresh', { session: own.ticket })).status).toBe(401)
  expect((await finish(own.ticket)).body.principal).toBe('jwt:eve')
}

/** Writes no token or secret to a log or the data directory. */
function expectNoSecretsWritten() {
  editConfig(n1, (config) => delete config.auth)
  const written = storedText(cluster.dir)
  expect(issuer.secrets.filter((secret) => written.includes(secret))).toEqual([])
}
