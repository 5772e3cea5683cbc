/** Loopback imitations of six providers. Each refuses or withholds what its documentation says that it does. */
import { createHash, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { onTestFinished } from 'vitest'
import { parse } from 'yaml'

export const clientSecret = 'planted+secret~0123456789'
const mcpUrl = 'https://mcp.example.org/mcp'
const pkce = { code_challenge_methods_supported: ['S256'] }

/**
 * `accessClaims` returns null for an opaque token. `refusal` returns the error for an authorization request, if any.
 * `isOffline` says whether it yields a refresh token.
 */
export const providers = {
  Keycloak: {
    path: '/realms/main',
    clientId: 'quorate',
    metadata: {
      ...pkce,
      scopes_supported: ['openid', 'offline_access'],
      authorization_response_iss_parameter_supported: true,
    },
    rotates: true,
    isOffline: () => true,
    accessClaims: () => ({ aud: [mcpUrl, 'account'], realm_access: { roles: ['default-roles-main', 'viewer'] } }),
  },
  'Entra ID': {
    path: '/TENANT_ID/v2.0',
    clientId: 'APPLICATION_ID',
    metadata: { scopes_supported: ['openid', 'profile', 'email', 'offline_access'] },
    needsLocalhost: true,
    needsScopeToRefresh: true,
    subject: 'object-1',
    rotates: true,
    isOffline: ({ scopes }) => scopes.includes('offline_access'),
    refusal: ({ resource, prompt }) =>
      (resource && 'AADSTS9010010: the resource does not match the scopes') ||
      (prompt === 'consent' && 'AADSTS90094: an administrator must approve'),
    accessClaims: ({ scopes }) =>
      scopes.includes('api://APPLICATION_ID/access')
        ? {
            aud: 'APPLICATION_ID',
            scp: 'access',
            roles: ['viewer'],
            oid: scopes.includes('profile') ? 'object-1' : undefined,
          }
        : null,
  },
  Okta: {
    path: '/oauth2/default',
    clientId: 'CLIENT_ID',
    metadata: { ...pkce, scopes_supported: ['openid', 'profile', 'email', 'offline_access'] },
    subject: '00u1',
    isOffline: ({ scopes }) => scopes.includes('offline_access'),
    accessClaims: () => ({ aud: mcpUrl, sub: 'ada@example.org', uid: '00u1', groups: ['Everyone', 'Staff'] }),
  },
  Auth0: {
    path: '/',
    clientId: 'CLIENT_ID',
    metadata: { ...pkce, scopes_supported: ['openid', 'offline_access'] },
    rotates: true,
    isOffline: ({ scopes }) => scopes.includes('offline_access'),
    accessClaims: ({ audience }) =>
      audience === mcpUrl ? { aud: [mcpUrl, 'userinfo'], permissions: ['viewer'] } : null,
  },
  Google: {
    path: '',
    clientId: 'CLIENT_ID.apps.googleusercontent.com',
    metadata: { ...pkce, scopes_supported: ['openid', 'email', 'profile'] },
    // The user has consented before, so only a new prompt yields another refresh token.
    isOffline: (query) => query.access_type === 'offline' && query.prompt === 'consent',
    refusal: ({ scopes }) => scopes.includes('offline_access') && 'invalid scope offline_access',
    accessClaims: () => null,
    idClaims: { hd: 'example.org' },
  },
  Cognito: {
    path: '/POOL_ID',
    clientId: 'CLIENT_ID',
    metadata: { scopes_supported: ['openid', 'email', 'phone', 'profile'] },
    needsLocalhost: true,
    isOffline: () => true,
    refusal: ({ scopes }) => scopes.includes('offline_access') && 'invalid scope offline_access',
    accessClaims: () => ({ client_id: 'CLIENT_ID', token_use: 'access', 'cognito:groups': ['viewer'] }),
  },
}

export async function startStandIn(provider) {
  const keys = await generateKeyPair('ES256')
  const server = createServer((request, response) => void serve(request, response)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  const origin = `http://127.0.0.1:${server.address().port}`
  const issuer = origin + provider.path
  const grants = new Map()
  const sign = (claims, header = {}) =>
    new SignJWT({ iss: issuer, sub: 'user-1', jti: randomUUID(), ...claims })
      .setProtectedHeader({ alg: 'ES256', kid: 'k', ...header })
      .setExpirationTime('1h')
      .sign(keys.privateKey)

  function authorize(query) {
    const request = { ...query, scopes: query.scope?.split(' ') ?? [] }
    const target = new URL(query.redirect_uri)
    const isRegistered = target.hostname !== '127.0.0.1' || !provider.needsLocalhost
    if (query.client_id !== provider.clientId || !isRegistered) return null
    const refusal = provider.refusal?.(request)
    const code = randomUUID()
    grants.set(code, request)
    target.search = new URLSearchParams({
      state: query.state,
      ...(refusal ? { error: 'invalid_request', error_description: refusal } : { code }),
      ...(provider.metadata.authorization_response_iss_parameter_supported && { iss: issuer }),
    })
    return target.href
  }

  async function tokensFor(form, authorization = '') {
    const basic = atob(authorization.slice('Basic '.length)).split(':').map(decodeURIComponent)
    if (basic.join() !== [provider.clientId, clientSecret].join()) return { error: 'invalid_client' }
    const key = form.code ?? form.refresh_token
    const request = grants.get(key)
    const challenge = createHash('sha256')
      .update(form.code_verifier ?? '')
      .digest('base64url')
    const isProven = !form.code || (challenge === request?.code_challenge && form.redirect_uri === request.redirect_uri)
    if (request === undefined || !isProven || provider.refusal?.({ ...request, ...form }))
      return { error: 'invalid_grant' }
    if (form.refresh_token && provider.needsScopeToRefresh && !form.scope)
      return { error: 'invalid_request', error_description: 'AADSTS90009: the application requests a token for itself' }
    const isReplaced = form.code || provider.rotates
    if (isReplaced) grants.delete(key)
    const refreshToken = isReplaced && provider.isOffline(request) ? randomUUID() : undefined
    if (refreshToken) grants.set(refreshToken, request)
    const claims = provider.accessClaims(request)
    return {
      access_token: claims === null ? `opaque.${randomUUID()}` : await sign(claims),
      id_token: request.scopes.includes('openid')
        ? await sign({ aud: provider.clientId, ...provider.idClaims })
        : undefined,
      refresh_token: refreshToken,
    }
  }

  async function serve(request, response) {
    const { pathname, searchParams } = new URL(request.url, origin)
    const json = (body) => response.writeHead(body.error ? 400 : 200).end(JSON.stringify(body))
    if (pathname === `${provider.path.replace(/\/$/, '')}/.well-known/openid-configuration`)
      return json({
        issuer,
        authorization_endpoint: `${origin}/authorize`,
        token_endpoint: `${origin}/token`,
        jwks_uri: `${origin}/keys`,
        ...provider.metadata,
      })
    if (pathname === '/keys') return json({ keys: [{ ...(await exportJWK(keys.publicKey)), kid: 'k' }] })
    if (pathname === '/token')
      return json(
        await tokensFor(Object.fromEntries(new URLSearchParams(await text(request))), request.headers.authorization),
      )
    const location = pathname === '/authorize' && authorize(Object.fromEntries(searchParams))
    return location ? response.writeHead(302, { location }).end() : response.writeHead(404).end()
  }
  return { origin, issuer, sign, stop: () => server.close().closeAllConnections() }
}

/**
 * The blocks under a heading of the manual, pointed at a stand-in: the text to apply, and the part for a node's file.
 */
export function blocksUnder(heading, standIn?) {
  const page = readFileSync(new URL('../../../../docs/reference/security/issuers.md', import.meta.url), 'utf8')
  const section = page.split(/^##? (?!In each)/m).find((each) => each.startsWith(`${heading}\n`))
  const blocks = Array.from(section.matchAll(/```yaml\n(.*?)```/gs), ([, block]) =>
    block.replace(/(?<=issuer: )https:\/\/[^/\s]+/, standIn?.origin).replace(/\$\{\w+_SECRET\}/, clientSecret),
  )
  const forNode = blocks.find((block) => block.startsWith("# In each node's file"))
  return { stored: blocks.find((block) => block !== forNode), node: parse(forNode ?? '') }
}

/** Both parts of the provider's recipe as one `auth` section. */
export function recipeFor(name, standIn) {
  return { auth: { ...blocksUnder('Issuers').node.auth, ...parse(blocksUnder(name, standIn).stored).auth } }
}
