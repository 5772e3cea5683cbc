/** OAuth protected resource metadata (RFC 9728), and the challenge that points clients to it. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { credentialOf } from '../../features/security/access/authenticator.ts'
import { baseUrlOf, type BaseSettings } from '../../features/security/access/resource-url.ts'
import { prefixOf } from './public-url.ts'

/** With `isIssuing`, clients are sent to the cluster's own authorization server. They should request `scopes`. */
export type ResourceSettings = BaseSettings & { readonly isIssuing: boolean; readonly scopes: readonly string[] }

export const metadataPath = '/.well-known/oauth-protected-resource'

export function sendMetadata(res: ServerResponse, path: string, settings: ResourceSettings): void {
  const { jwt, isIssuing, scopes } = settings
  const base = baseUrlOf(res.req, settings)
  const prefix = prefixOf(base)
  const rest = path.slice(metadataPath.length)
  // The challenge names a URL below the prefix. A client that has seen none asks at the root, with the prefix in the
  // path.
  const isPrefixed = rest.startsWith(prefix) && /^\/(?:mcp(?:\/|$)|sse$)/.test(rest.slice(prefix.length))
  res.writeHead(200, {
    'content-type': 'application/json',
    'cache-control': 'no-store',
    'access-control-allow-origin': '*',
    'access-control-allow-headers': '*',
  })
  res.end(
    JSON.stringify({
      resource: base + (isPrefixed ? rest.slice(prefix.length) : rest),
      resource_name: 'Quorate',
      authorization_servers: [isIssuing ? base : jwt?.issuer],
      bearer_methods_supported: ['header'],
      ...(scopes.length > 0 && { scopes_supported: scopes }),
    }),
  )
}

/** The value of WWW-Authenticate. */
export function challengeOf(
  req: IncomingMessage,
  resourcePath: string,
  status: number,
  settings: ResourceSettings | null,
): string {
  const fields = ['realm="quorate"']
  if (credentialOf(req) !== '') fields.push(`error="${status === 403 ? 'insufficient_scope' : 'invalid_token'}"`)
  if (settings !== null)
    fields.push(`resource_metadata="${baseUrlOf(req, settings)}${metadataPath}${encodeURI(resourcePath)}"`)
  const scopes = settings?.scopes ?? []
  if (scopes.length > 0) fields.push(`scope="${scopes.map(encodeURI).join(' ')}"`)
  return `Bearer ${fields.join(', ')}`
}
