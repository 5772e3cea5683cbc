/**
 * Two users sign in, connect their own accounts to one server, and call it through three nodes while the leader is
 * killed.
 */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { startHosted } from '../e2e/hosted-server.ts'
import { answers, apiKeysOf, send, sendUntil } from '../e2e/security/principals.ts'
import { fixture } from '../e2e/server-api.ts'
import { startSignInIssuer, submitSignIn } from '../e2e/sign-in-issuer.ts'
import { storedText } from '../e2e/stored-text.ts'
import { waitFor } from '../wait.ts'
import { act, button, card, expectAccessible, expectText, link, open } from './browser.ts'

let cluster, hosted, issuer
const users = ['ada', 'bob']
const tokens = {}

beforeAll(async () => {
  hosted = await startHosted()
  issuer = await startSignInIssuer(() => ['client'])
  cluster = await startLocalCluster({
    nodes: 3,
    config: { log: { level: 'debug' }, auth: { ...issuer.auth, apiKeys: apiKeysOf({ admin: 'admin' }) } },
    servers: {
      tracker: { url: `${hosted.url}/tracker`, oauth: { owner: 'principal' }, tools: { whoami: { readOnly: true } } },
      search: { ...fixture('account'), env: { TOKEN: '${personal:search-key}' } },
    },
  })
  for (const server of ['tracker', 'search'])
    await sendUntil(cluster.nodes[0], 'admin', `GET /servers/${server}`, ({ replicas }) => replicas?.length === 3)
  for (const user of users) tokens[user] = await tokenOf(user)
})
afterAll(async () => {
  await cluster?.stop()
  hosted.stop()
  issuer.stop()
})

/** A token for the user's MCP client. This request is not in `answers`, because its answer rightly holds the token. */
async function tokenOf(user) {
  const request = async (method, body) => {
    const init = { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    return (await fetch(`${cluster.nodes[0].url}/v1/login`, init)).json()
  }
  const { authorizationUrl, ticket } = await request('POST', { redirectUri: 'http://127.0.0.1:6279/callback' })
  return (await request('PUT', { ticket, callbackUrl: await submitSignIn(authorizationUrl, user) })).token
}

const call = (node, user, server = 'tracker') =>
  send(node, tokens[user], `POST /tools/${server}__whoami/call`, { arguments: { caller: user } })

async function openAs(user, url) {
  const page = await open(url, undefined, [issuer.url, hosted.issuer])
  await button(page, `Sign in with ${new URL(issuer.url).host}`).click()
  await page.getByLabel('User').fill(user)
  await button(page, 'Continue').click()
  await expectText(page.locator('.account'), `jwt:${user}`)
  return page
}

const refreshes = () => hosted.grants.filter((grant) => grant === 'refresh_token').length

/** Calls as both users through every node. */
async function callUntil(nodes, what, isDone) {
  const round = async () => {
    const calls = nodes.flatMap((node) => users.map(async (user) => [user, await call(node, user)]))
    for (const [user, { body, text }] of await Promise.all(calls))
      expect(body.result?.content[0].text, text).toBe(`${user}-at-tracker`)
    return isDone()
  }
  await waitFor(what, round, 90_000, 200)
}

describe('users who connect their accounts', () => {
  afterAll(expectNoSecretsShown)

  it('refuses a link that was made for another user', async () => {
    tokens['cy'] = await tokenOf('cy')
    const page = await openAs('bob', (await call(cluster.nodes[0], 'cy')).body.error.details.url)
    await expectText(page.locator('main'), 'this link was made for another user')
    expect(await button(page, 'Connect').count()).toBe(0)
  })

  it('sets and deletes a personal credential', async () => {
    const [node] = cluster.nodes
    const page = await openAs('ada', `${node.url}/#/connections`)
    await act(card(page, 'search'), 'Set', { Value: 'ada-planted-1' })
    await expectText(card(page, 'search'), 'search-key was set on')
    await expectAccessible(page, 'connections')
    expect((await call(node, 'ada', 'search')).body.result.content[0].text).toBe('ada')
    await act(card(page, 'search'), 'Delete')
    await expectText(card(page, 'search'), 'not connected')
  })

  it("uses each user's own token while refresh tokens rotate and the leader dies", { timeout: 240_000 }, async () => {
    hosted.tokenSeconds = 3
    const pages = {}
    for (const [at, user] of users.entries()) {
      const page = (pages[user] = await openAs(user, (await call(cluster.nodes[at], user)).body.error.details.url))
      await button(page, 'Connect').click()
      await page.locator('[name=login]').fill(`${user}-at-tracker`)
      await page.locator('[name=password]').fill('any')
      await button(page, 'Sign-in').click()
      await button(page, 'Continue').click()
      await expectText(card(page, 'tracker'), `You are logged in at ${hosted.issuer}`)
      await link(page, '‹ All connections').waitFor()
    }
    await callUntil(cluster.nodes, 'rotations', () => refreshes() >= 4)

    // A node that dies between the issuer's answer and the commit takes the only valid refresh token with it.
    hosted.tokenSeconds = 15
    const leader = cluster.node(
      (await sendUntil(cluster.nodes[0], 'admin', 'GET /status', (status) => status.leader)).leader,
    )
    const isFresh = async (user) =>
      (await send(leader, tokens[user], 'GET /servers/tracker/login')).body.expiresAt > Date.now() + 6000
    await callUntil(cluster.nodes, 'fresh tokens', async () => (await isFresh('ada')) && isFresh('bob'))
    hosted.tokenSeconds = 3
    await leader.kill('SIGKILL')
    const survivors = cluster.nodes.filter((node) => node !== leader)
    const before = refreshes()
    await callUntil(survivors, 'rotations under a new leader', () => refreshes() >= before + 4)
    await leader.restart()
    await callUntil(cluster.nodes, 'the restarted node', () => refreshes() >= before + 6)

    expect(hosted.calls.filter(({ account, caller }) => account !== `${caller}-at-tracker`)).toEqual([])
    expect(hosted.grantErrors).toEqual([])

    await pages.bob.reload()
    await act(card(pages.bob, 'tracker'), 'Disconnect')
    await expectText(card(pages.bob, 'tracker'), 'not connected')
    await waitFor('the refusal', async () => (await call(leader, 'bob')).body.error?.code === 'credential-required')
    expect((await call(leader, 'ada')).body.result.content[0].text).toBe('ada-at-tracker')
  })

  /** No test may leave a value or a token in logs, audit records, backups or answers. */
  async function expectNoSecretsShown() {
    for (const route of ['/snapshot', '/audit?limit=1000', '/credentials', '/servers/tracker', '/servers/search/logs'])
      expect((await send(cluster.nodes[0], 'admin', `GET ${route}`)).status).toBe(200)
    // The configuration file holds the client secret of the sign-in.
    const planted = ['ada-planted-1', ...hosted.secrets, ...issuer.secrets.slice(1)]
    const everything = `${answers.join()}${storedText(cluster.dir)}`
    expect(planted.filter((secret) => everything.includes(secret))).toEqual([])
  }
})
