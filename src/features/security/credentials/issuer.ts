/** Requests to an authorization server. This module is loaded on first use. */
import * as oauth from 'oauth4webapi'
import { z } from 'zod'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import { discover, type Discovered } from './discovery.ts'
import type { Grant, OAuthClient } from './grant.ts'
import type { OAuthHttp, OAuthRequest } from './oauth-http.ts'

export type PendingLogin = { readonly client: OAuthClient } & Readonly<
  Record<'state' | 'verifier' | 'redirectUri', string>
>

export async function beginLogin(http: OAuthHttp, redirectUri: string): Promise<{ url: string; login: PendingLogin }> {
  const { clientId, clientSecret, issuer, tokenUrl, audience } = http.target.oauth
  if (clientSecret && !issuer && !tokenUrl)
    throw new OperatingError('not-configured', 'set oauth.issuer to say who may receive oauth.clientSecret')
  const found = await discover(http)
  const { metadata } = found
  if (metadata.authorization_endpoint === undefined)
    throw new OperatingError(
      'not-configured',
      'the issuer has no login page; set oauth.authorizationUrl, or oauth.grant: client_credentials',
    )
  if (!metadata.code_challenge_methods_supported?.includes('S256'))
    throw new OperatingError(
      'server-failed',
      'the issuer does not advertise PKCE with S256; if it supports it, set oauth.authorizationUrl and oauth.tokenUrl',
    )
  const url = new URL(metadata.authorization_endpoint)
  for (const each of [url, new URL(metadata.token_endpoint)]) http.check(each)
  // OpenID providers issue a refresh token only for this scope, and only after a consent prompt.
  const scopes = new Set(found.scope.split(' ').filter(Boolean))
  if (scopes.size > 0 && metadata.scopes_supported?.includes('offline_access')) scopes.add('offline_access')
  const wanted = { ...found, scope: [...scopes].join(' ') }
  const client = clientId ? { ...wanted, id: clientId } : await register(http, wanted, redirectUri)
  const [state, verifier] = [oauth.generateRandomState(), oauth.generateRandomCodeVerifier()]
  const query = formOf({
    response_type: 'code',
    client_id: client.id,
    redirect_uri: redirectUri,
    state,
    code_challenge: await oauth.calculatePKCECodeChallenge(verifier),
    code_challenge_method: 'S256',
    resource: client.resource,
    scope: client.scope,
    prompt: scopes.has('offline_access') ? 'consent' : null,
    audience,
  })
  for (const [name, value] of query) url.searchParams.set(name, value)
  return { url: url.href, login: { client, state, verifier, redirectUri } }
}

export function finishLogin(http: OAuthHttp, login: PendingLogin, callback: URL, now: number): Promise<Grant> {
  const { client, state, verifier, redirectUri } = login
  try {
    oauth.validateAuthResponse(client.metadata as oauth.AuthorizationServer, { client_id: client.id }, callback, state)
  } catch (error) {
    if (error instanceof oauth.AuthorizationResponseError)
      throw new OperatingError('denied', `the issuer refused the login (${errorCodeOf(error) ?? 'no reason given'})`)
    throw new OperatingError(
      'bad-request',
      'the "state" or "iss" of the callback does not match this login; log in again',
    )
  }
  const code = callback.searchParams.get('code')
  return requestTokens(
    http,
    client,
    { type: 'authorization_code', code, code_verifier: verifier, redirect_uri: redirectUri },
    now,
  )
}

/** Uses the client credentials or the refresh token. */
export async function renew(http: OAuthHttp, previous: Grant | undefined, now: number): Promise<Grant> {
  const { grant, clientId, audience } = http.target.oauth
  if (grant === 'client_credentials' || previous === undefined) {
    const client = { ...(await discover(http)), id: clientId ?? '' }
    return requestTokens(http, client, { type: 'client_credentials', scope: client.scope, audience }, now)
  }
  const next = await requestTokens(
    http,
    previous.client,
    { type: 'refresh_token', refresh_token: previous.refreshToken },
    now,
  )
  return { ...next, refreshToken: next.refreshToken ?? previous.refreshToken }
}

export async function revoke(http: OAuthHttp, { client, accessToken, refreshToken }: Grant): Promise<boolean> {
  if (client.metadata.revocation_endpoint === undefined) return false
  return (await oauth.revocationRequest(...partiesOf(http, client), refreshToken ?? accessToken, optionsOf(http))).ok
}

const optionalText = z.string().min(1).optional().catch(undefined)
const registration = z.object({
  client_id: z.string(),
  client_secret: optionalText,
  token_endpoint_auth_method: optionalText,
})
const tokens = z.object({
  access_token: z.string().regex(/^[\x21-\x7E]+$/),
  refresh_token: optionalText,
  expires_in: z.coerce.number().positive().max(1e10).optional().catch(undefined),
})

async function register(http: OAuthHttp, found: Discovered, redirectUri: string): Promise<OAuthClient> {
  const {
    registration_endpoint: endpoint,
    token_endpoint_auth_methods_supported: methods,
    grant_types_supported: grants,
  } = found.metadata
  if (endpoint === undefined)
    throw new OperatingError(
      'not-configured',
      `the issuer has no dynamic client registration; register a client with the redirect URI ${redirectUri} and set oauth.clientId`,
    )
  const body = JSON.stringify({
    client_name: 'Quorate',
    application_type: 'native',
    redirect_uris: [redirectUri],
    response_types: ['code'],
    grant_types: ['authorization_code', 'refresh_token'].filter((grant) => grants?.includes(grant) ?? true),
    token_endpoint_auth_method: ['none', 'client_secret_basic', 'client_secret_post'].find(
      (method) => methods?.includes(method) ?? true,
    ),
    scope: found.scope || undefined,
  })
  const send = (text: string): Promise<Response> =>
    http.fetch(endpoint, { body: text, headers: { 'content-type': 'application/json' } })
  let response = await send(body)
  // Some issuers need the scopes here, and others refuse those that belong to a resource.
  if (response.status === 400 && found.scope !== '')
    response = await send(JSON.stringify({ ...JSON.parse(body), scope: undefined }))
  const client = await read(response, registration, 'client registration')
  return { ...found, id: client.client_id, secret: client.client_secret, authMethod: client.token_endpoint_auth_method }
}

type Fields = Readonly<Record<string, string | null | undefined>>

async function requestTokens(
  http: OAuthHttp,
  client: OAuthClient,
  { type, ...fields }: Fields & { type: string },
  now: number,
): Promise<Grant> {
  const form = formOf({ ...fields, resource: client.resource })
  const response = await oauth.genericTokenEndpointRequest(...partiesOf(http, client), type, form, optionsOf(http))
  const {
    access_token: accessToken,
    refresh_token: refreshToken,
    expires_in: seconds,
  } = await read(response, tokens, 'token request')
  return {
    client,
    accessToken,
    refreshToken,
    issuedAt: now,
    expiresAt: seconds === undefined ? null : Math.floor(now + seconds * 1000),
  }
}

function partiesOf(http: OAuthHttp, client: OAuthClient): [oauth.AuthorizationServer, oauth.Client, oauth.ClientAuth] {
  const secret = http.target.oauth.clientId ? http.target.oauth.clientSecret : client.secret
  return [client.metadata as oauth.AuthorizationServer, { client_id: client.id }, authenticationOf(client, secret)]
}

function authenticationOf(
  { id, metadata, authMethod }: OAuthClient,
  secret: string | null | undefined,
): oauth.ClientAuth {
  if (!secret || authMethod === 'none') return oauth.None()
  const methods = authMethod === undefined ? metadata.token_endpoint_auth_methods_supported : [authMethod]
  if (methods?.includes('client_secret_basic') === false) return oauth.ClientSecretPost(secret)
  // The library's Basic scheme also escapes "-", "_" and ".", which not every issuer decodes.
  const basic = btoa(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`)
  return (_issuer, _client, _body, headers) => headers.set('authorization', `Basic ${basic}`)
}

/** OAuthHttp decides where plain HTTP is allowed. */
function optionsOf(http: OAuthHttp): oauth.HttpRequestOptions<'POST', URLSearchParams> {
  return {
    [oauth.allowInsecureRequests]: true,
    [oauth.customFetch]: (url: string, request: OAuthRequest) => http.fetch(url, request),
  }
}

async function read<Body>(response: Response, schema: z.ZodType<Body>, action: string): Promise<Body> {
  const body: unknown = await response.json().catch(() => null)
  const parsed = schema.safeParse(body)
  if (response.ok && parsed.success) return parsed.data
  const oauthError = errorCodeOf(body)
  const cause = oauthError ?? (response.ok ? 'an invalid response' : `HTTP status ${response.status}`)
  const hint = oauthError === 'invalid_client' ? '; check oauth.clientId and oauth.clientSecret' : ''
  throw new OperatingError('server-failed', `the issuer answered the ${action} with ${cause}${hint}`, {
    details: { oauthError },
  })
}

/** The description is left out, because issuers quote credentials in it. */
function errorCodeOf(body: unknown): string | undefined {
  const code = isObject(body) ? body['error'] : undefined
  return typeof code === 'string' && /^[a-z_]{1,40}$/.test(code) ? code : undefined
}

function formOf(fields: Fields): URLSearchParams {
  return new URLSearchParams(Object.entries(fields).filter((field): field is [string, string] => Boolean(field[1])))
}
