/** Two nodes obtain tokens from a real issuer that rotates refresh tokens and revokes a login that reuses one. */
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { clientSecret, consent, startHosted } from '../hosted-server.ts'
import { api, call, hostsOf, serverWhen } from '../server-api.ts'
import { storedText } from '../stored-text.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 90_000 })

let cluster, hosted, n1, n2
const cli = (...args) => execCli(['--url', n2.url, 'server', ...args], { timeout: 60_000 })
const whoami = async (node, server) => JSON.stringify(await call(node, `${server}__whoami`))
const metricsText = async () =>
  (await Promise.all([n1, n2].map(async ({ url }) => (await fetch(`${url}/metrics`)).text()))).join()
const begin = (name) => api(n2, `POST /servers/${name}/login`, { redirectUri: 'http://127.0.0.1:6279/callback' })
const failure = async (name) => (await serverWhen(n2, name, ({ status }) => status === 'failed')).replicas[0].reason
const machine = () => ({ grant: 'client_credentials', issuer: hosted.issuer, clientId: 'machine', clientSecret })

/** The server ends with its test, or the next test would count its requests for tokens. */
function add(name, entry = {}) {
  onTestFinished(() => api(n1, `DELETE /servers/${name}`))
  return api(n1, 'POST /servers', { name, url: `${hosted.url}/${name}`, ...entry })
}

async function login(name, ...flags) {
  const running = cli('login', name, ...flags)
  let stderr = ''
  running.child.stderr.on('data', (chunk) => (stderr += chunk))
  const url = await Promise.race([
    running,
    waitFor(
      () => stderr,
      () => /^(http\S+)\n/m.exec(stderr)?.[1],
      45_000,
    ),
  ])
  const callback = await consent(url)
  if (flags.includes('--paste')) running.child.stdin.write(`${callback}\n`)
  else {
    // The login would fail if the CLI accepted this callback.
    await fetch(callback.replace('state=', 'state=x'))
    await fetch(callback)
  }
  expect((await running).stderr).toContain('logged in')
}

beforeAll(async () => {
  hosted = await startHosted()
  const placement = { where: { node: 'n1' } }
  cluster = await startLocalCluster({
    nodes: 2,
    config: {
      log: { level: 'debug' },
      registry: { allowHosts: [hosted.url, hosted.issuer].map((url) => new URL(url).host) },
    },
    servers: { filed: { url: `${hosted.url}/filed`, placement }, open: { url: `${hosted.url}/open`, placement } },
  })
  ;[n1, n2] = cluster.nodes
})
beforeEach(() => {
  hosted.grants.length = 0
  hosted.grantErrors.length = 0
})
afterAll(async () => {
  await cluster?.stop()
  hosted.stop()
})

describe('the logins of a cluster', () => {
  afterAll(expectNoSecretWritten)

  it("never passes on a client's credentials", async () => {
    await hostsOf(n2, 'open')
    const headers = { authorization: 'Bearer of-the-client', 'x-api-key': 'of-the-client', cookie: 'a=of-the-client' }
    for (const [url, name] of [
      [n1.mcpUrl, 'open__whoami'],
      [`${n2.mcpUrl}/open`, 'whoami'],
    ]) {
      const client = new Client({ name: 'test', version: '1' }, { capabilities: { sampling: {} } })
      await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers } }))
      await client.listTools()
      expect((await client.callTool({ name })).content[0].text).toBe('anonymous')
      await client.close()
    }
    expect(JSON.stringify(hosted.requests)).not.toContain('of-the-client')
  })

  it('shares one client credentials token between the nodes', async () => {
    const added = await add('shared', { oauth: machine() })
    expect(added.body.definition.oauth.clientSecret).toBe('[redacted]')
    await hostsOf(n2, 'shared', 2)
    expect(await whoami(n2, 'shared')).toContain('machine')
    expect(hosted.grants).toEqual(['client_credentials'])
    expect((await begin('shared')).status).toBe(409)
  })

  it('logs in, and keeps the login only for the same server and URL', { timeout: 270_000 }, async () => {
    // Logs in with discovery, registration and PKCE, and refreshes once for both nodes.
    await add('user')
    expect(await failure('user')).toContain('server login user')
    await login('user', '--port', '0')
    await hostsOf(n2, 'user', 2)
    hosted.rejected = new Set(hosted.secrets.slice(-2))
    const answers = await Promise.all([n1, n2, n1, n2, n1, n2].map((node) => whoami(node, 'user')))
    for (const answer of answers) expect(answer).toContain('account-1')
    expect(hosted.grants.filter((grant) => grant === 'refresh_token')).toHaveLength(1)
    expect(hosted.grantErrors).toEqual([])
    expect((await cli('credentials', 'user')).stdout).toMatch(/status\s+active/)
    expect(await metricsText()).toContain('quorate_oauth_refreshes_total{')

    // Gives a restored server its login back.
    await cli('remove', 'user')
    await cli('restore', 'user')
    await waitFor('a call with the login', async () => (await whoami(n1, 'user')).includes('account-1'))

    // Sends no token to a changed URL, or to a later server of the name.
    await api(n1, 'PATCH /servers/user?force=true', { url: `${hosted.url}/moved` })
    await failure('user')
    const sent = hosted.requests.filter(({ url }) => url === '/moved').map(({ headers }) => headers.authorization)
    expect(new Set(sent)).toEqual(new Set([undefined]))
    await api(n1, 'DELETE /servers/user')
    await add('user')
    expect((await api(n1, 'GET /servers/user/login')).body.status).toBe('none')
  })

  it("logs in to another node's server by pasting, and logs out", async () => {
    await login('filed', '--paste')
    await hostsOf(n2, 'filed')
    expect(await whoami(n2, 'filed')).toContain('account-1')
    expect((await cli('logout', 'filed')).stderr).toContain('the issuer revoked')
    expect(await failure('filed')).toContain('401')
  })

  it('refuses a callback with a wrong state, issuer or ticket', async () => {
    onTestFinished(() => api(n1, 'DELETE /servers/filed/login'))
    const { ticket, authorizationUrl } = (await begin('filed')).body
    const callback = await consent(authorizationUrl)
    const finish = async (name, callbackUrl) =>
      (await api(n1, `PUT /servers/${name}/login`, { ticket, callbackUrl })).status
    expect(await finish('filed', callback.replace('state=', 'state=x'))).toBe(400)
    expect(await finish('filed', callback.replace('iss=', 'iss=x'))).toBe(400)
    expect(await finish('filed', `${callback}&error=access_denied`)).toBe(403)
    expect(await finish('open', callback)).toBe(400)
    expect(await finish('filed', callback)).toBe(200)
  })

  it('applies the registry guards to configured, discovered and redirected URLs', async () => {
    expect((await add('configured', { oauth: { ...machine(), tokenUrl: hosted.unlisted } })).status).toBe(403)
    hosted.metadata['/discovered'] = { authorization_servers: [hosted.unlisted] }
    for (const name of ['discovered', 'redirected']) {
      await add(name, { disabled: true })
      expect((await begin(name)).body.error.message).toContain('registry.allowHosts')
    }
    expect(hosted.unlistedRequests).toBe(0)
  })

  it('explains unusable metadata and settings', async () => {
    hosted.metadata['/other'] = { resource: `${hosted.url}/filed` }
    await add('other', { disabled: true })
    expect((await begin('other')).body.error.message).toContain('another resource')
    expect((await add('vague', { oauth: { ...machine(), issuer: undefined } })).body.error.message).toContain(
      'set issuer or tokenUrl',
    )
    await add('wrong', { oauth: { ...machine(), clientSecret: `${clientSecret}x` } })
    expect(await failure('wrong')).toContain('invalid_client')
    await expect.poll(() => storedText(cluster.dir).includes('oauth-refresh-failed')).toBe(true)
  })

  /** No test may leave a token or a secret in a log, the data directory or the metrics. */
  async function expectNoSecretWritten() {
    const written = storedText(cluster.dir)
    const metrics = await metricsText()
    expect(hosted.secrets.filter((secret) => written.includes(secret) || metrics.includes(secret))).toEqual([])
  }

  it('does not call a login active while the server refuses its new tokens', async () => {
    const loginWhen = (node, status) =>
      waitFor(`the status ${status}`, async () => {
        await whoami(node, 'picky')
        const { body } = await api(n2, 'GET /servers/picky/login')
        return body.status === status && body
      })
    await add('picky')
    await failure('picky')
    await login('picky')
    await waitFor('a call', async () => (await whoami(n1, 'picky')).includes('account-1'))
    const rejectsAll = vi.spyOn(hosted.rejected, 'has').mockReturnValue(true)
    onTestFinished(() => rejectsAll.mockRestore())
    expect(await loginWhen(n1, 'login-required')).toMatchObject({
      refreshable: true,
      reason: expect.stringContaining('HTTP status 401'),
    })
    rejectsAll.mockRestore()
    expect((await loginWhen(n2, 'active')).reason).toBeNull()
  })
})
