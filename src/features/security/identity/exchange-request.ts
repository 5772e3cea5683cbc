/**
 * The token request of RFC 8693. This module is loaded on first use. The server has no say in where the request goes.
 */
import type * as oauth from 'oauth4webapi'
import { z } from 'zod'
import { isSecureUrl } from '../../../config/sections/secure-url.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import type { AddressGuard } from '../../../std/os/address-guard.ts'
import { fetchIssuerMetadata } from '../access/issuer-metadata.ts'
import type { LoginSettings } from '../access/policy-store.ts'
import { formOf } from '../credentials/authorization.ts'
import { issuerMetadata, type IssuerMetadata } from '../credentials/discovery.ts'
import type { Target } from '../credentials/grant.ts'
import { readResponse } from '../credentials/issuer-response.ts'
import { authenticationOf } from '../credentials/issuer.ts'
import { fetchFor } from '../credentials/target-fetch.ts'
import type { Exchanged } from './exchanged-tokens.ts'

export type Exchange = {
  readonly target: Target
  readonly subjectToken: string
  /** `auth.jwt.issuer`. */
  readonly issuer: string
  /** Set if the issuer is stored. */
  readonly issuerGuard: AddressGuard | undefined
  readonly signIn: LoginSettings | null
  readonly signal: AbortSignal
}

export async function requestExchange(exchange: Exchange): Promise<Exchanged> {
  const { target, subjectToken, signIn, signal } = exchange
  const login = signIn?.login
  const { audience, scopes, resource, tokenUrl, clientId: ownId } = target.oauth
  const { metadata, guard } = await endpointOf(exchange)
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
  const request = { purpose: 'OAuth', timeoutMs, signal, guard, body, headers: Object.fromEntries(headers) }
  const { access_token: token, expires_in: seconds = defaultLifeSeconds } = await readResponse(
    // The cluster's own issuer is not the server's to vouch for.
    await (tokenUrl ? fetchFor(target, new URL(tokenUrl), request) : fetchOnce(metadata.token_endpoint, request)),
    issued,
    { action: 'token exchange', secrets: [subjectToken, clientSecret] },
  )
  if (token === subjectToken)
    throw new OperatingError('server-failed', "the issuer returned the caller's own token, which no server may receive")
  return { token, lifeMs: seconds * 1000 }
}

type Endpoint = { readonly metadata: IssuerMetadata; readonly guard?: AddressGuard | undefined }

async function endpointOf({ target, issuer, issuerGuard, signIn }: Exchange): Promise<Endpoint> {
  const { oauth: own, isRegistered } = target
  const problem = recipientProblem(target, issuer)
  if (problem !== null) throw new OperatingError('not-configured', problem)
  if (own.tokenUrl) return { metadata: { issuer, token_endpoint: own.tokenUrl } }
  // A file's secret goes only where a file says.
  const hasFileSecret = !isRegistered && Boolean(own.clientSecret)
  if (hasFileSecret && issuerGuard !== undefined && !own.issuer)
    throw new OperatingError(
      'not-configured',
      `a file's oauth.clientSecret goes to a stored issuer only if the file names it; set oauth.issuer to "${issuer}"`,
    )
  if (signIn?.login.tokenUrl && !(hasFileSecret && signIn.guard))
    return { metadata: { issuer, token_endpoint: signIn.login.tokenUrl }, guard: signIn.guard }
  const { data } = issuerMetadata.safeParse(await fetchIssuerMetadata(issuer, 'token_endpoint', issuerGuard))
  if (data !== undefined && isSecureUrl(data.token_endpoint)) return { metadata: data, guard: issuerGuard }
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
