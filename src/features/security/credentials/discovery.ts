/**
 * Finds a server's issuer as MCP specifies: its 401 challenge, resource metadata (RFC 9728), issuer metadata (RFC
 * 8414).
 */
import { z } from 'zod'
import { joinScopes, parseChallenge } from '../../../model/identity/bearer-challenge.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import type { LoginHints } from './challenges.ts'
import { quotable } from './issuer-response.ts'
import type { OAuthHttp } from './oauth-http.ts'

const url = z.url({ protocol: /^https?$/ })
const optionalUrl = url.optional().catch(undefined)
const names = z.array(z.string()).optional().catch(undefined)

const resourceMetadata = z.object({
  resource: url,
  authorization_servers: z.array(url).default([]),
  scopes_supported: names,
})

export const issuerMetadata = z.object({
  issuer: url,
  token_endpoint: url,
  authorization_endpoint: optionalUrl,
  registration_endpoint: optionalUrl,
  revocation_endpoint: optionalUrl,
  scopes_supported: names,
  grant_types_supported: names,
  code_challenge_methods_supported: names,
  token_endpoint_auth_methods_supported: names,
  authorization_response_iss_parameter_supported: z.boolean().catch(false).optional(),
  client_id_metadata_document_supported: z.boolean().catch(false).optional(),
})
export type IssuerMetadata = z.output<typeof issuerMetadata>

export type Discovered = {
  readonly metadata: IssuerMetadata
  readonly resource: string | undefined
  readonly scope: string
}

/** Each setting under `oauth` replaces the discovered value. */
export async function discover(http: OAuthHttp, hints: LoginHints = {}): Promise<Discovered> {
  const { oauth, urls } = http.target
  const { issuer, resource, scope } = await describeAny(http, urls, hints)
  const found = oauth.tokenUrl
    ? await metadataBeside(http, oauth.tokenUrl, oauth.issuer ?? issuer)
    : await describeIssuer(http, new URL(oauth.issuer ?? issuer))
  const metadata = {
    ...found,
    ...(oauth.tokenUrl && { token_endpoint: oauth.tokenUrl }),
    // An operator who names the login page vouches for its PKCE support.
    ...(oauth.authorizationUrl && {
      authorization_endpoint: oauth.authorizationUrl,
      code_challenge_methods_supported: ['S256'],
    }),
    ...(oauth.registrationUrl && { registration_endpoint: oauth.registrationUrl }),
  }
  return {
    metadata,
    resource: oauth.resource === false ? undefined : (oauth.resource ?? resource),
    scope: joinScopes(oauth.scopes?.join(' ') || scope, hints.addedScope),
  }
}

/** With `oauth.tokenUrl`, metadata is optional, and counts only if it describes the issuer that the settings name. */
async function metadataBeside(http: OAuthHttp, tokenUrl: string, issuer: string): Promise<IssuerMetadata> {
  const { oauth } = http.target
  const bare = { issuer, token_endpoint: tokenUrl }
  const found = await describeIssuer(http, new URL(issuer)).catch(() => undefined)
  if (found === undefined || oauth.issuer) return found ?? bare
  const needsLoginPage = oauth.grant !== 'client_credentials' && !oauth.authorizationUrl
  const isRelated =
    sameOrigin(found.token_endpoint, tokenUrl) || sameOrigin(found.authorization_endpoint, oauth.authorizationUrl)
  if (!isRelated && !needsLoginPage) return bare
  // The server chose this document, so it must not direct the client secret or the tokens to another party.
  const isOwn = found.token_endpoint === tokenUrl && sameOrigin(issuer, tokenUrl)
  return isOwn ? found : { ...found, revocation_endpoint: undefined }
}

type Described = Readonly<Record<'issuer' | 'resource' | 'scope', string>>

async function describeAny(
  http: OAuthHttp,
  [first = '', ...others]: readonly string[],
  hints: LoginHints,
): Promise<Described> {
  try {
    return await describeServer(http, new URL(first), hints)
  } catch (error) {
    if (others.length === 0) throw error
    return describeAny(http, others, hints)
  }
}

async function describeServer(http: OAuthHttp, server: URL, hints: LoginHints): Promise<Described> {
  const { name, urls, oauth } = http.target
  const challenge = parseChallenge(await challengeOf(http, server))
  const named = optionalUrl.parse(challenge.resourceMetadata ?? hints.resourceMetadata)
  const wellKnown = `${server.origin}/.well-known/oauth-protected-resource`
  const own = server.origin + pathOf(server)
  // A configured resource replaces the published one, which then need not be valid.
  const schema =
    (oauth.resource ?? null) === null
      ? resourceMetadata
      : resourceMetadata.extend({
          resource: z
            .unknown()
            .optional()
            .transform(() => own),
        })
  const { found, invalid } = await firstDocument(http, schema, 'resource', [
    ...(named ? [named] : []),
    wellKnown + pathOf(server),
    wellKnown,
  ])
  // Otherwise a server could obtain a token that is meant for another one.
  if (found !== undefined && !urls.some((each) => covers(new URL(found.resource), new URL(each))))
    throw new OperatingError(
      'server-failed',
      `the OAuth metadata of server "${name}" describes another resource at ${new URL(found.resource).origin}; check the server's url, or set oauth.resource`,
    )
  if (invalid !== undefined && !oauth.issuer && !oauth.tokenUrl)
    throw new OperatingError(
      'server-failed',
      `the OAuth metadata of server "${name}" has ${invalid}; set oauth.resource or oauth.issuer to replace it`,
    )
  return {
    // Servers of revision 2025-03-26 are their own issuer.
    issuer: found?.authorization_servers[0] ?? server.origin,
    resource: found?.resource ?? own,
    scope: challenge.scope ?? hints.scope ?? found?.scopes_supported?.join(' ') ?? '',
  }
}

async function challengeOf(http: OAuthHttp, server: URL): Promise<string> {
  const headers = { accept: 'application/json, text/event-stream', 'content-type': 'application/json' }
  for (const probe of [{ body: '{"jsonrpc":"2.0","id":0,"method":"ping"}' }, {}]) {
    const response = await http.fetch(server.href, { ...probe, headers, skipsBody: true })
    if (response.status === 401) return response.headers.get('www-authenticate') ?? ''
  }
  return ''
}

async function describeIssuer(http: OAuthHttp, issuer: URL): Promise<IssuerMetadata> {
  const origin = issuer.origin
  const path = pathOf(issuer)
  const { found, invalid } = await firstDocument(http, issuerMetadata, 'issuer', [
    `${origin}/.well-known/oauth-authorization-server${path}`,
    `${origin}/.well-known/openid-configuration${path}`,
    `${origin}${path}/.well-known/openid-configuration`,
  ])
  if (found === undefined)
    throw new OperatingError(
      'server-failed',
      `${origin}${path} publishes ${invalid ? `OAuth metadata with ${invalid}` : 'no OAuth metadata'}; set oauth.issuer or oauth.tokenUrl, or pass a token in headers`,
    )
  // Multi-tenant issuers report another path than the one requested, so only the origin must match.
  if (sameOrigin(found.issuer, origin) || http.target.oauth.issuer) return found
  throw new OperatingError(
    'server-failed',
    `${origin}${path} publishes the metadata of another issuer, ${quotable(found.issuer)}; to trust it, set oauth.issuer to ${origin}${path}`,
  )
}

/** `invalid` describes the first bad field of a document that has the field `marker`, if no candidate is valid. */
async function firstDocument<Document>(
  http: OAuthHttp,
  schema: z.ZodType<Document>,
  marker: string,
  candidates: readonly string[],
): Promise<{ found?: Document; invalid?: string | undefined }> {
  let invalid: string | undefined
  for (const candidate of new Set(candidates)) {
    const response = await http.fetch(candidate)
    const body: unknown = await response.json().catch(() => null)
    if (!response.ok || !isObject(body) || !(marker in body || 'authorization_servers' in body)) continue
    const parsed = schema.safeParse(body)
    if (parsed.success) return { found: parsed.data }
    const field = String(parsed.error.issues[0]?.path[0])
    invalid ??= field in body ? `an invalid "${field}": ${quotable(JSON.stringify(body[field]))}` : `no "${field}"`
  }
  return { invalid }
}

function sameOrigin(a: string | null | undefined, b: string | null | undefined): boolean {
  return Boolean(a && b && new URL(a).origin === new URL(b).origin)
}

function covers(resource: URL, server: URL): boolean {
  return resource.origin === server.origin && `${pathOf(server)}/`.startsWith(`${pathOf(resource)}/`)
}

function pathOf({ pathname }: URL): string {
  return pathname.replace(/\/$/, '')
}
