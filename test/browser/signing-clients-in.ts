/**
 * A cluster whose MCP clients get only a URL. Their users sign in through the browser, and each request reaches another
 * of three nodes.
 */
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import { afterAll, beforeAll, expect } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { apiKeysOf, keyOf, send, sendUntil } from '../e2e/security/principals.ts'
import { fixture } from '../e2e/server-api.ts'
import { startSignInIssuer, submitSignIn } from '../e2e/sign-in-issuer.ts'
import { button, open } from './browser.ts'

/** The balancer's address. */
export let url: string
let cluster, issuer, balancer
/** Holds back token requests, so that they arrive during an election. */
let killing
const accessTokenMs = 5000
/** FastMCP's own callback page asks for an image there. */
const logoOrigin = 'https://gofastmcp.com'
const tokenStatuses = []

export async function listen(serve) {
  // The balancer passes on a node's Keep-Alive header, so it must not close an idle connection sooner.
  const server = createServer({ keepAliveTimeout: 0 }, serve).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close().closeAllConnections() }
}

beforeAll(async () => {
  let turn = 0
  balancer = await listen(async (incoming, outgoing) => {
    if (incoming.url === '/oauth/token') await killing
    const { method, headers } = incoming
    const nodes = cluster.nodes.filter((node) => node.isRunning && !node.isOut)
    const forwarded = request(
      nodes[turn++ % nodes.length].url + incoming.url,
      { method, headers, agent: false },
      (response) => {
        if (incoming.url === '/oauth/token') tokenStatuses.push(response.statusCode)
        response.on('error', () => outgoing.destroy()).pipe(outgoing.writeHead(response.statusCode, response.headers))
      },
    )
    incoming.pipe(forwarded).on('error', () => outgoing.destroy())
    outgoing.on('close', () => forwarded.destroy())
  })
  url = balancer.url
  issuer = await startSignInIssuer(() => ['client'])
  const apiKeys = apiKeysOf({ admin: 'admin', ada: 'client' })
  cluster = await startLocalCluster({
    nodes: 3,
    config: { http: { publicUrl: url }, auth: { ...issuer.auth, apiKeys, authorizationServer: { accessTokenMs } } },
    servers: {
      search: {
        ...fixture('account'),
        env: { TOKEN: '${personal:search-key}' },
        tools: { whoami: { readOnly: true } },
      },
    },
  })
  await sendUntil(cluster.nodes[0], 'admin', 'GET /servers/search', ({ replicas }) => replicas?.length === 3)
  for (const [account, who] of [
    ['ada', 'ada'],
    ['bob', await issuerTokenOf('bob')],
  ]) {
    const body = { value: `${account}-planted`, servers: ['search'] }
    await send(cluster.nodes[0], who, 'PUT /credentials/search-key?personal=true', body)
  }
})
afterAll(async () => {
  balancer.close()
  await cluster?.stop()
  issuer.stop()
})

async function issuerTokenOf(user) {
  const step = async (method, body) => (await send(cluster.nodes[0], 'ada', `${method} /login`, body)).body
  const { authorizationUrl, ticket } = await step('POST', { redirectUri: 'http://127.0.0.1:6279/callback' })
  return (await step('PUT', { ticket, callbackUrl: await submitSignIn(authorizationUrl, user) })).token
}

/** Ada has a key, and Bob an account at the issuer. */
export async function allow(authorizationUrl: string, user: string) {
  const { origin } = new URL(new URL(authorizationUrl).searchParams.get('redirect_uri'))
  const page = await open(authorizationUrl, undefined, [issuer.url, origin, logoOrigin])
  await page.route(`${logoOrigin}/**`, (route) => route.abort())
  if (user === 'ada') {
    await page.getByText('Use an API key instead').click()
    await page.getByLabel('Your API key').fill(keyOf('ada'))
    await button(page, 'Allow').click()
  } else {
    await button(page, `Allow and sign in with ${new URL(issuer.url).host}`).click()
    await page.getByLabel('User').fill(user)
    await button(page, 'Continue').click()
  }
  await page.waitForURL(`${origin}/**`)
  return new URL(page.url()).searchParams
}

/** `connect` signs a user's client in, and returns a function that asks the server whose account it uses. */
export async function expectSignInAndRefresh(connect: (user: string) => Promise<() => Promise<string>>) {
  const users = ['ada', 'bob']
  const whoami = [await connect('ada'), await connect('bob')]
  const callAll = () => Promise.all(whoami.map((call) => call()))
  expect(await callAll()).toEqual(users)
  const leader = cluster.node(
    (await sendUntil(cluster.nodes[0], 'admin', 'GET /status', (status) => status.leader)).leader,
  )
  leader.isOut = true
  killing = setTimeout(accessTokenMs + 1000).then(() => leader.kill('SIGKILL'))
  tokenStatuses.length = 0
  await killing
  expect(await callAll()).toEqual(users)
  expect(tokenStatuses.length).toBeGreaterThanOrEqual(2)
  expect([tokenStatuses.filter((status) => status !== 200), issuer.grantErrors]).toEqual([[], []])
  await leader.restart()
  await sendUntil(leader, 'admin', 'GET /servers/search', ({ status }) => status === 'ready')
  leader.isOut = false
}
