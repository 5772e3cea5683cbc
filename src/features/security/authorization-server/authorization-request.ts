/** Checks a request to the authorization endpoint (OAuth 2.1, section 4.1.1). */
import {
  InvalidRequestError,
  InvalidTargetError,
  OAuthError,
  UnsupportedResponseTypeError,
} from '@modelcontextprotocol/sdk/server/auth/errors.js'
import type { Clients, DocumentSetting } from './clients.ts'
import { endpointOfResource } from './core/endpoints.ts'
import { matchesRedirect, redirectProblem } from './core/redirects.ts'
import type { NewGrant } from './state.ts'

/** Where the response goes. `issuer` is the cluster's base URL. */
export type Reply = { readonly redirectUri: string; readonly state: string | undefined; readonly issuer: string }
export type AuthorizationRequest = Reply & Pick<NewGrant, 'client' | 'resource' | 'endpoint' | 'challenge'>

/**
 * Throws if the client or its redirect URI is invalid. Any other error is returned, because the client may be told of
 * it.
 */
export async function readAuthorizationRequest(
  query: URLSearchParams,
  {
    clients,
    issuer,
    allowRedirects,
    clientDocuments,
  }: { clients: Clients; issuer: string; allowRedirects: readonly string[] } & DocumentSetting,
): Promise<AuthorizationRequest | (Reply & { readonly error: OAuthError })> {
  const { redirectUris, ...client } = await clients.find(required(query, 'client_id'), { clientDocuments })
  const only = redirectUris.length === 1 ? redirectUris[0] : undefined
  const redirectUri = parameter(query, 'redirect_uri') ?? only ?? required(query, 'redirect_uri')
  const problem = redirectUris.some((each) => matchesRedirect(each, redirectUri))
    ? redirectProblem(redirectUri, allowRedirects)
    : 'is not one that the client has registered'
  if (problem !== null) throw new InvalidRequestError(`the redirect URI ${redirectUri.slice(0, 200)} ${problem}`)
  const reply = { redirectUri, state: parameter(query, 'state'), issuer }
  if ((reply.state?.length ?? 0) > stateLengthMax)
    throw new InvalidRequestError(`state has more than ${stateLengthMax} characters`)
  try {
    return { ...reply, client, ...requestedAccess(query, issuer) }
  } catch (error) {
    if (error instanceof OAuthError) return { ...reply, error }
    throw error
  }
}

/** The redirect URI with the response's parameters. `iss` lets the client detect a mix-up of servers (RFC 9207). */
export function replyUrl({ redirectUri, state, issuer }: Reply, result: { code: string } | OAuthError): string {
  const fields = result instanceof OAuthError ? errorFields(result) : result
  const query = new URLSearchParams({ ...fields, ...(state !== undefined && { state }), iss: issuer })
  // The query that the URI has already stays as it was written.
  return `${new URL(redirectUri).href}${redirectUri.includes('?') ? '&' : '?'}${query.toString()}`
}

/** A description may hold only printable ASCII, without double quotes and backslashes. */
export function errorFields({ errorCode, message }: OAuthError): Record<'error' | 'error_description', string> {
  return { error: errorCode, error_description: message.replaceAll('"', "'").replaceAll(/[^\x20-\x7e]|\\/g, '?') }
}

/** An empty parameter counts as absent, and none may be repeated. */
export function parameter(fields: URLSearchParams, name: string): string | undefined {
  const values = fields.getAll(name)
  if (values.length > 1) throw new InvalidRequestError(`${name} is given more than once`)
  return values[0] || undefined
}

export function required(fields: URLSearchParams, name: string): string {
  const value = parameter(fields, name)
  if (value === undefined) throw new InvalidRequestError(`${name} is missing`)
  return value
}

const stateLengthMax = 4096

/** Scopes are ignored, because roles say what a principal may do. Clients before 2025-06-18 send no resource. */
function requestedAccess(
  query: URLSearchParams,
  issuer: string,
): Pick<NewGrant, 'resource' | 'endpoint' | 'challenge'> {
  if (required(query, 'response_type') !== 'code') throw new UnsupportedResponseTypeError('response_type must be code')
  const challenge = parameter(query, 'code_challenge') ?? ''
  if (!/^[\w-]{43}$/.test(challenge) || parameter(query, 'code_challenge_method') !== 'S256')
    throw new InvalidRequestError('PKCE is required: send a code_challenge with code_challenge_method S256')
  const resources = query.getAll('resource').filter(Boolean)
  const endpoints = (resources.length === 0 ? [issuer] : resources).map(
    (each) => endpointOfResource(each, issuer)?.path,
  )
  const [endpoint] = endpoints
  if (endpoint === undefined || endpoints.some((each) => each !== endpoint))
    throw new InvalidTargetError(
      `resource must be one MCP endpoint of this cluster, such as ${issuer}/mcp; if clients use another address, set http.publicUrl`,
    )
  return { resource: issuer + endpoint, endpoint, challenge }
}
