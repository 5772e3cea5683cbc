/** Finds a server's issuer as MCP specifies: its 401 challenge, resource metadata (RFC 9728), issuer metadata (RFC 8414). */
import { z } from 'zod'
import { OperatingError } from '../../../model/operating-error.ts'
import type { OAuthHttp } from './oauth-http.ts'

const url = z.url({ protocol: /^https?$/ })
const optionalUrl = url.optional().catch(undefined)
const names = z.array(z.string()).optional().catch(undefined)

const resourceMetadata = z.object({
  resource: url,
  authorization_servers: z.array(url).default([]),
  scopes_supported: names,
})

const issuerMetadata = z.object({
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
})
export type IssuerMetadata = z.output<typeof issuerMetadata>

export type Discovered = { readonly metadata: IssuerMetadata; readonly resource: string; readonly scope: string }

export async function discover(http: OAuthHttp): Promise<Discovered> {
  const { oauth, urls } = http.target
  const { issuer, resource, scope } = await describeAny(http, urls)
  const metadata = oauth.tokenUrl
    ? {
        issuer: oauth.issuer ?? issuer,
        token_endpoint: oauth.tokenUrl,
        authorization_endpoint: oauth.authorizationUrl ?? undefined,
        code_challenge_methods_supported: ['S256'],
      }
    : await describeIssuer(http, new URL(oauth.issuer ?? issuer))
  return { metadata, resource, scope: oauth.scopes?.join(' ') || scope }
}

type Described = Readonly<Record<'issuer' | 'resource' | 'scope', string>>

async function describeAny(http: OAuthHttp, [first = '', ...others]: readonly string[]): Promise<Described> {
  try {
    return await describeServer(http, new URL(first))
  } catch (error) {
    if (others.length === 0) throw error
    return describeAny(http, others)
  }
}

async function describeServer(http: OAuthHttp, server: URL): Promise<Described> {
  const challenge = await challengeOf(http, server)
  const named = optionalUrl.parse(parameterOf(challenge, 'resource_metadata'))
  const wellKnown = `${server.origin}/.well-known/oauth-protected-resource`
  const found = await firstDocument(http, resourceMetadata, [
    ...(named ? [named] : []),
    wellKnown + pathOf(server),
    wellKnown,
  ])
  // Otherwise a server could obtain a token that is meant for another one.
  if (found !== undefined && !http.target.urls.some((each) => covers(new URL(found.resource), new URL(each))))
    throw new OperatingError(
      'server-failed',
      `the OAuth metadata of server "${http.target.name}" describes another resource at ${new URL(found.resource).origin}; check the server's url`,
    )
  return {
    // Servers of revision 2025-03-26 are their own issuer.
    issuer: found?.authorization_servers[0] ?? server.origin,
    resource: found?.resource ?? server.origin + pathOf(server),
    scope: parameterOf(challenge, 'scope') ?? found?.scopes_supported?.join(' ') ?? '',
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
  const [origin, path] = [issuer.origin, pathOf(issuer)]
  const found = await firstDocument(http, issuerMetadata, [
    `${origin}/.well-known/oauth-authorization-server${path}`,
    `${origin}/.well-known/openid-configuration${path}`,
    `${origin}${path}/.well-known/openid-configuration`,
  ])
  // Multi-tenant issuers report another path than the one requested, so only the origin must match.
  if (found !== undefined && new URL(found.issuer).origin === origin) return found
  const problem = found === undefined ? 'publishes no OAuth metadata' : 'publishes the metadata of another issuer'
  throw new OperatingError(
    'server-failed',
    `${origin}${path} ${problem}; set oauth.issuer or oauth.tokenUrl, or pass a token in headers`,
  )
}

async function firstDocument<Document>(
  http: OAuthHttp,
  schema: z.ZodType<Document>,
  candidates: readonly string[],
): Promise<Document | undefined> {
  for (const candidate of new Set(candidates)) {
    const response = await http.fetch(candidate)
    const parsed = schema.safeParse(await response.json().catch(() => null))
    if (response.ok && parsed.success) return parsed.data
  }
  return undefined
}

function parameterOf(challenge: string, name: string): string | undefined {
  const [, quoted, bare] = new RegExp(`[\\s,]${name}=(?:"([^"]*)"|([^\\s,]+))`, 'i').exec(challenge) ?? []
  return quoted ?? bare
}

function covers(resource: URL, server: URL): boolean {
  return resource.origin === server.origin && `${pathOf(server)}/`.startsWith(`${pathOf(resource)}/`)
}

function pathOf({ pathname }: URL): string {
  return pathname.replace(/\/$/, '')
}
