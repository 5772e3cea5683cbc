/** OAuth protected resource metadata (RFC 9728), and the challenge that points clients to it. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { JwtConfig } from '../../config/sections/auth.ts'
import { credentialOf } from '../../features/security/access/authenticator.ts'

export const metadataPath = '/.well-known/oauth-protected-resource'

export function sendMetadata(res: ServerResponse, path: string, jwt: JwtConfig): void {
  const requested = originOf(res.req, jwt) + path.slice(metadataPath.length)
  // Clients ask the issuer for a token for `resource`, so it has to be an accepted audience where one covers the URL.
  const audience = [jwt.audience].flat().find((each) => `${requested}/`.startsWith(each.replace(/\/?$/, '/')))
  res.writeHead(200, {
    'content-type': 'application/json',
    'cache-control': 'no-store',
    'access-control-allow-origin': '*',
    'access-control-allow-headers': '*',
  })
  res.end(
    JSON.stringify({
      resource: audience ?? requested,
      resource_name: 'Quorate',
      authorization_servers: [jwt.issuer],
      bearer_methods_supported: ['header'],
      ...(jwt.scopes.length > 0 && { scopes_supported: jwt.scopes }),
    }),
  )
}

/** The value of WWW-Authenticate. */
export function challengeOf(req: IncomingMessage, resourcePath: string, status: number, jwt: JwtConfig | null): string {
  const fields = ['realm="quorate"']
  if (credentialOf(req) !== '') fields.push(`error="${status === 403 ? 'insufficient_scope' : 'invalid_token'}"`)
  if (jwt !== null) fields.push(`resource_metadata="${originOf(req, jwt)}${metadataPath}${encodeURI(resourcePath)}"`)
  if (jwt !== null && jwt.scopes.length > 0) fields.push(`scope="${jwt.scopes.map(encodeURI).join(' ')}"`)
  return `Bearer ${fields.join(', ')}`
}

/** The origin as the client sees it, also behind a proxy that terminates TLS. */
function originOf({ headers, socket }: IncomingMessage, { audience }: JwtConfig): string {
  const host = (headers.host ?? 'localhost').replaceAll(/[^\w.:[\]-]/g, '')
  const isSecure =
    'encrypted' in socket ||
    headers['x-forwarded-proto'] === 'https' ||
    [audience].flat().some((each) => `${each}/`.startsWith(`https://${host}/`))
  return `${isSecure ? 'https' : 'http'}://${host}`
}
