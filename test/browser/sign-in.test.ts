/**
 * The dashboard signs in at a real issuer, behind a proxy that keeps its path prefix and alternates between two nodes.
 */
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { startSignInIssuer } from '../e2e/sign-in-issuer.ts'
import { button, expectAccessible, expectText, open } from './browser.ts'

const key = 'key-for-the-browser-tests-0123456789'
let cluster, issuer, proxy, url

beforeAll(async () => {
  let turn = 0
  // It passes on the node's Keep-Alive header, so it must not close an idle connection sooner.
  proxy = createServer({ keepAliveTimeout: 0 }, (incoming, outgoing) => {
    const { method, headers } = incoming
    const forwarded = request(cluster.nodes[turn++ % 2].url + incoming.url, { method, headers }, (response) =>
      response.pipe(outgoing.writeHead(response.statusCode, response.headers)),
    )
    incoming.pipe(forwarded).on('error', () => outgoing.destroy())
    outgoing.on('close', () => forwarded.destroy())
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  url = `http://127.0.0.1:${proxy.address().port}/gw`
  issuer = await startSignInIssuer(() => ['viewer'])
  const auth = { ...issuer.auth, apiKeys: [{ name: 'root', key, roles: ['admin'] }] }
  cluster = await startLocalCluster({ nodes: 2, config: { auth, http: { publicUrl: url } } })
})
afterAll(async () => {
  proxy.close().closeAllConnections()
  await cluster?.stop()
  issuer.stop()
})

async function signInAs(user, choice = 'Continue', address = `${url}/#/nodes`) {
  const page = await open(address, undefined, [issuer.url])
  await button(page, `Sign in with ${new URL(issuer.url).host}`).click()
  await page.getByLabel('User').fill(user)
  await button(page, choice).click()
  return page
}

const refreshes = () => issuer.grants.filter((grant) => grant === 'refresh_token').length

it('returns to the page, renews the token across a reload, and revokes it at sign-out', async () => {
  for (const list of [issuer.grants, issuer.grantErrors]) list.length = 0
  issuer.tokenSeconds = 4
  const page = await signInAs('ada')
  await expectText(page.locator('.account'), 'jwt:ada (viewer)')
  expect(page.url()).toBe(`${url}/#/nodes`)
  await expectText(page.locator('h1'), 'Nodes')
  await expect.poll(refreshes).toBeGreaterThan(0)
  issuer.tokenSeconds = 600
  const before = refreshes()
  await expect.poll(refreshes).toBeGreaterThan(before)
  // The page's content security policy stops `waitForFunction` at its second try.
  const isRenewed = 'JSON.parse(sessionStorage["quorate:/gw:renewal"]).renewAt > Date.now() + 60000'
  await expect.poll(() => page.evaluate(isRenewed)).toBe(true)
  await page.reload()
  await expectText(page.locator('.account'), 'jwt:ada')
  expect(issuer.grantErrors).toEqual([])
  await button(page, 'Sign out').click()
  await expect.poll(() => issuer.revocations).toBe(1)
  expect(await page.evaluate('sessionStorage.length')).toBe(0)
})

it("shows the issuer's reason for a refusal", async () => {
  const page = await signInAs('bob', 'Refuse')
  await expectText(page.locator('main'), 'access_denied: Not today')
  await expectAccessible(page, 'sign-in-issuer')
})

it('asks for a new sign-in when the issuer has ended the old one', async () => {
  issuer.tokenSeconds = 4
  const page = await signInAs('eve')
  await expectText(page.locator('.account'), 'jwt:eve')
  await issuer.endLogins()
  await expectText(page.locator('main'), /Sign in again: .*invalid_grant/)
})

it('still accepts a key', async () => {
  await expectText((await open(`${url}/`, key)).locator('.account'), 'key:root')
})

it('leads from the notification of an approval through the sign-in to that approval', async () => {
  issuer.tokenSeconds = 600
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  const steps = { review: { forEach: [1], approval: { message: 'Ship it?' } } }
  await fetch(`${url}/v1/workflows/ship`, { method: 'PUT', headers, body: JSON.stringify({ steps }) })
  await fetch(`${url}/v1/workflows/ship/runs`, { method: 'POST', headers, body: '{}' })
  let address
  const alerts = async () => (await fetch(`${url}/v1/alerts`, { headers })).text()
  await expect.poll(async () => (address = /decide at ([^"]+)/.exec(await alerts())?.[1])).toContain(`${url}/#/`)
  const page = await signInAs('ada', 'Continue', address)
  await expectText(page.locator('main'), /Ship it\?.*ship \/ review\[0\]/)
})
