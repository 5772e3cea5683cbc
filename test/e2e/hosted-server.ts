/** A real OAuth issuer, and a stateless MCP server that accepts only its tokens. Both listen on loopback. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { Provider } from 'oidc-provider'

export const clientSecret = 'planted+client/secret-0123456789'

async function listen() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  return { server, url: `http://127.0.0.1:${server.address().port}` }
}

export async function startHosted() {
  const [issuer, mcp, unlisted] = [await listen(), await listen(), await listen()]
  const hosted = {
    issuer: issuer.url,
    url: mcp.url,
    /** A server that the tests leave out of `registry.allowHosts`. */
    unlisted: unlisted.url,
    unlistedRequests: 0,
    /** Overrides of the resource metadata, by path. */
    metadata: {},
    requests: [],
    grants: [],
    grantErrors: [],
    secrets: [clientSecret],
    rejected: new Set(),
    /** The life of the next access tokens. */
    tokenSeconds: 3600,
    /** The account of each tool call, with its arguments. */
    calls: [],
    /** Ends the logins of an account, as its owner might at the issuer. */
    endLogins: (account) =>
      Promise.all((grantIds[account] ?? []).map((id) => provider.RefreshToken.revokeByGrantId(id))),
    stop: () => [issuer, mcp, unlisted].forEach(({ server }) => server.close().closeAllConnections()),
  }
  const grantIds = {}
  const provider = new Provider(issuer.url, {
    clients: [
      {
        client_id: 'machine',
        client_secret: clientSecret,
        grant_types: ['client_credentials'],
        redirect_uris: [],
        response_types: [],
      },
    ],
    features: {
      clientCredentials: { enabled: true },
      registration: { enabled: true },
      revocation: { enabled: true },
      resourceIndicators: { getResourceServerInfo: (_, audience) => ({ audience, scope: 'mcp' }) },
    },
    rotateRefreshToken: true,
    ttl: { AccessToken: () => hosted.tokenSeconds },
  })
  // The development pages would load a font from the internet.
  provider.use(async (context, next) => {
    await next()
    if (typeof context.body === 'string') context.body = context.body.replace(/@import url\(.*?\);/, '')
  })
  provider.on('grant.success', ({ oidc, body }) => {
    hosted.grants.push(oidc.params.grant_type)
    const { accountId, grantId } = oidc.entities.RefreshToken ?? {}
    if (grantId) (grantIds[accountId] ??= []).push(grantId)
    hosted.secrets.push(...[body.access_token, body.refresh_token].filter(Boolean))
  })
  provider.on('grant.error', (_, error) => hosted.grantErrors.push(error.message))
  issuer.server.on('request', provider.callback())
  unlisted.server.on('request', (_, response) => response.end(String((hosted.unlistedRequests += 1))))

  async function serve(request, response) {
    const json = (body) => response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    const { url, headers } = request
    hosted.requests.push({ url, headers })
    if (url === '/metadata/redirected') return response.writeHead(302, { location: unlisted.url }).end()
    if (url.startsWith('/metadata/')) {
      const path = url.slice('/metadata'.length)
      return json({
        resource: mcp.url + path,
        authorization_servers: [issuer.url],
        scopes_supported: ['mcp'],
        ...hosted.metadata[path],
      })
    }
    const bearer = headers.authorization?.slice('Bearer '.length) ?? 'none'
    const token = (await provider.AccessToken.find(bearer)) ?? (await provider.ClientCredentials.find(bearer))
    if (url !== '/open' && (token?.aud !== mcp.url + url || token.scope !== 'mcp' || hosted.rejected.has(bearer)))
      return response
        .writeHead(401, { 'www-authenticate': `Bearer resource_metadata="${mcp.url}/metadata${url}"` })
        .end()
    if (request.method !== 'POST') return response.writeHead(405).end()
    const { id, method, params } = JSON.parse(await text(request))
    if (method === 'tools/call') hosted.calls.push({ account: token?.accountId, ...params.arguments })
    if (id === undefined) return response.writeHead(202).end()
    const result = {
      initialize: {
        protocolVersion: '2025-06-18',
        capabilities: { tools: {} },
        serverInfo: { name: 'hosted', version: '1' },
      },
      ping: {},
      'tools/list': { tools: [{ name: 'whoami', inputSchema: { type: 'object' } }] },
      'tools/call': { content: [{ type: 'text', text: token?.accountId ?? token?.clientId ?? 'anonymous' }] },
    }[method]
    return json({
      jsonrpc: '2.0',
      id,
      ...(result ? { result } : { error: { code: -32_601, message: 'Method not found' } }),
    })
  }
  mcp.server.on('request', (request, response) => void serve(request, response).catch(() => response.destroy()))
  return hosted
}

/** Submits the issuer's login and consent forms as a browser would. Returns the callback URL. */
export async function consent(authorizationUrl: string, account = 'account-1'): Promise<string> {
  const cookies = new Map()
  let url = new URL(authorizationUrl)
  let form
  while (url.pathname !== '/callback') {
    const headers = { cookie: [...cookies.values()].join('; ') }
    const response = await fetch(url, { redirect: 'manual', headers, ...(form && { method: 'POST', body: form }) })
    for (const cookie of response.headers.getSetCookie()) cookies.set(cookie.split('=')[0], cookie.split(';')[0])
    const page = await response.text()
    if (response.status >= 400) throw new Error(page)
    const prompt = /name="prompt" value="(\w+)"/.exec(page)?.[1]
    form = prompt && new URLSearchParams({ prompt, login: account, password: 'any' })
    url = new URL(response.headers.get('location') ?? url, url)
  }
  return url.href
}
