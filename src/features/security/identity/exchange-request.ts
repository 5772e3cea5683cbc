/** The token request of RFC 8693. This module is loaded on first use. The server has no say in where the request goes. */
import type * as oauth from 'oauth4webapi'
import { z } from 'zod'
import { isSecureUrl, type LoginConfig } from '../../../config/sections/auth.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import { fetchIssuerMetadata } from '../access/issuer-metadata.ts'
import { formOf } from '../credentials/authorization.ts'
import { issuerMetadata, type IssuerMetadata } from '../credentials/discovery.ts'
import type { Target } from '../credentials/grant.ts'
import { readResponse } from '../credentials/issuer-response.ts'
import { authenticationOf } from '../credentials/issuer.ts'
import type { Exchanged } from './exchanged-tokens.ts'

export type Exchange = {
  readonly target: Target
  readonly subjectToken: string
  /** `auth.jwt.issuer`. */
  readonly issuer: string
  readonly login: LoginConfig | undefined
  readonly signal: AbortSignal
}

export async function requestExchange(exchange: Exchange): Promise<Exchanged> {
  const { target, subjectToken, login, signal } = exchange
  const { audience, scopes, resource, tokenUrl, clientId: ownId } = target.oauth
  const metadata = await endpointOf(exchange)
  // The sign-in client is known only to the cluster's issuer.
  const usesLogin = !ownId && !tokenUrl && login !== undefined
  const { clientId: id, clientSecret, clientAuthMethod } = usesLogin ? login : target.oauth
  const { origin, pathname } = new URL(target.urls[0] ?? '')
  const body = formOf({
    grant_type: 'urn:ietf:params:oauth:grant-type:token-exchange',
    subject_token: subjectToken,
    subject_token_type: accessTokenType,
    requested_token_type: accessTokenType,
    audience,
    resource: resource === false ? undefined : (resource ?? (audience ? undefined : origin + pathname)),
    scope: scopes?.join(' '),
  })
  const headers = new Headers({ 'content-type': 'application/x-www-form-urlencoded' })
  if (id) {
    const authenticate = authenticationOf({ id, metadata, authMethod: clientAuthMethod ?? undefined }, clientSecret)
    await authenticate(metadata as oauth.AuthorizationServer, { client_id: id }, body, headers)
  }
  const request = { purpose: 'OAuth', timeoutMs, signal, body, headers: Object.fromEntries(headers) }
  const { access_token: token, expires_in: seconds = defaultLifeSeconds } = await readResponse(
    await fetchOnce(metadata.token_endpoint, request),
    issued,
    { action: 'token exchange', secrets: [subjectToken, clientSecret] },
  )
  if (token === subjectToken)
    throw new OperatingError('server-failed', "the issuer returned the caller's own token, which no server may receive")
  return { token, lifeMs: seconds * 1000 }
}

async function endpointOf({ target, issuer, login }: Exchange): Promise<IssuerMetadata> {
  const problem = recipientProblem(target, issuer)
  if (problem !== null) throw new OperatingError('not-configured', problem)
  const named = target.oauth.tokenUrl ?? login?.tokenUrl
  if (named) return { issuer, token_endpoint: named }
  const { data } = issuerMetadata.safeParse(await fetchIssuerMetadata(issuer, 'token_endpoint'))
  if (data !== undefined && isSecureUrl(data.token_endpoint)) return data
  throw new OperatingError('not-configured', 'the issuer publishes no https token_endpoint; set oauth.tokenUrl')
}

/** Why callers' tokens may not go where the definition says, or null. */
export function recipientProblem(
  { oauth: { issuer: named, tokenUrl }, isRegistered }: Pick<Target, 'oauth' | 'isRegistered'>,
  issuer: string | undefined,
): string | null {
  if (tokenUrl)
    return isRegistered
      ? "only a node's file can name the oauth.tokenUrl that receives callers' tokens; remove it to use auth.jwt.issuer"
      : null
  return named && named !== issuer ? "callers' tokens are exchanged at auth.jwt.issuer; remove oauth.issuer" : null
}

const accessTokenType = 'urn:ietf:params:oauth:token-type:access_token'
const timeoutMs = 10_000
const defaultLifeSeconds = 300
const issued = z.object({
  access_token: z.string().regex(/^[\x21-\x7E]+$/),
  expires_in: z.coerce.number().positive().max(1e10).optional().catch(undefined),
})
