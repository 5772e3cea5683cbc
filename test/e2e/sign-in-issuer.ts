/** A real OpenID provider for a cluster's sign-in. It rotates refresh tokens, and ends a login that reuses one. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { Provider } from 'oidc-provider'

const clientSecret = 'planted-sign-in-secret-0123456789'
const audience = 'https://quorate.test/mcp'
const page = `<!doctype html><html lang="en"><title>Issuer</title><link rel="icon" href="data:,">
<form method="post"><label>User <input name="user"></label><button>Continue</button>
<button name="refuse" value="yes">Refuse</button></form>`

/** `rolesOf` maps a user's name to the roles in their tokens. Any port on 127.0.0.1 is a valid redirect URI. */
export async function startSignInIssuer(rolesOf: (user: string) => string[] = () => ['admin']) {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const url = `http://127.0.0.1:${server.address().port}`
  const issuer = {
    url,
    /** The keys of a node's `auth` section. */
    auth: { jwt: { issuer: url, audience }, login: { clientId: 'quorate', clientSecret } },
    /** The life of the next access tokens. */
    tokenSeconds: 600,
    /** Further claims of a user's tokens. */
    claimsOf: (_user: string): object => ({}),
    isDown: false,
    grants: [],
    grantErrors: [],
    revocations: 0,
    secrets: [clientSecret],
    /** Ends every login, as an administrator of the issuer might. */
    endLogins: () => Promise.all(grantIds.map(async (id) => (await provider.Grant.find(id))?.destroy())),
    stop: () => server.close().closeAllConnections(),
  }
  const grantIds = []
  const provider = new Provider(url, {
    clients: [
      {
        client_id: 'quorate',
        client_secret: clientSecret,
        application_type: 'native',
        grant_types: ['authorization_code', 'refresh_token'],
        redirect_uris: ['/', '/gw/', '/callback'].map((path) => `http://127.0.0.1${path}`),
      },
    ],
    pkce: { required: () => true },
    rotateRefreshToken: true,
    ttl: { AccessToken: () => issuer.tokenSeconds },
    extraTokenClaims: (_, token) => ({ roles: rolesOf(token.accountId), ...issuer.claimsOf(token.accountId) }),
    features: {
      devInteractions: { enabled: false },
      revocation: { enabled: true },
      resourceIndicators: { getResourceServerInfo: () => ({ audience, scope: '', accessTokenFormat: 'jwt' }) },
    },
  })
  provider.on('grant.success', ({ oidc, body }) => {
    issuer.grants.push(oidc.params.grant_type)
    issuer.secrets.push(...[body.access_token, body.refresh_token, body.id_token].filter(Boolean))
  })
  provider.on('grant.error', (_, error) => issuer.grantErrors.push(error.message))
  provider.on('refresh_token.destroyed', () => (issuer.revocations += 1))

  async function interact(request, response) {
    if (request.method === 'GET') return response.writeHead(200, { 'content-type': 'text/html' }).end(page)
    const form = new URLSearchParams(await text(request))
    if (form.has('refuse'))
      return provider.interactionFinished(request, response, { error: 'access_denied', error_description: 'Not today' })
    const accountId = form.get('user')
    const grant = new provider.Grant({ accountId, clientId: 'quorate' })
    grant.addOIDCScope('openid offline_access')
    grantIds.push(await grant.save())
    return provider.interactionFinished(request, response, {
      login: { accountId },
      consent: { grantId: grantIds.at(-1) },
    })
  }
  const serve = provider.callback()
  server.on('request', (request, response) => {
    if (issuer.isDown) response.writeHead(503).end()
    else if (request.url.startsWith('/interaction/')) interact(request, response).catch(() => response.destroy())
    else void serve(request, response)
  })
  return issuer
}

/** Submits the issuer's form as a browser would. Returns the callback URL. */
export async function submitSignIn(authorizationUrl: string, user: string): Promise<string> {
  const cookies = new Map()
  let url = new URL(authorizationUrl)
  const { origin } = url
  while (url.origin === origin) {
    const form = url.pathname.startsWith('/interaction/') && { method: 'POST', body: new URLSearchParams({ user }) }
    const response = await fetch(url, {
      redirect: 'manual',
      headers: { cookie: [...cookies.values()].join('; ') },
      ...form,
    })
    for (const cookie of response.headers.getSetCookie()) cookies.set(cookie.split('=')[0], cookie.split(';')[0])
    if (!response.headers.has('location')) throw new Error(await response.text())
    url = new URL(response.headers.get('location'), url)
  }
  return url.href
}
