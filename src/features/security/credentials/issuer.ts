/** Requests to an authorization server. This module is loaded on first use. */
import * as oauth from 'oauth4webapi'
import { z } from 'zod'
import { joinScopes } from '../../../model/identity/bearer-challenge.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { authorizationUrl, codeOf, formOf, type Fields } from './authorization.ts'
import type { LoginHints } from './challenges.ts'
import { discover, type Discovered } from './discovery.ts'
import type { Grant, OAuthClient } from './grant.ts'
import { readResponse } from './issuer-response.ts'
import type { OAuthHttp, OAuthRequest } from './oauth-http.ts'

export type PendingLogin = { readonly client: OAuthClient } & Readonly<
  Record<'state' | 'verifier' | 'redirectUri', string>
>

export async function beginLogin(
  http: OAuthHttp,
  redirectUri: string,
  hints: LoginHints = {},
): Promise<{ url: string; login: PendingLogin }> {
  const { clientId, clientSecret, issuer, tokenUrl, audience, authorizationParameters } = http.target.oauth
  if (clientSecret && !issuer && !tokenUrl)
    throw new OperatingError('not-configured', 'set oauth.issuer to say who may receive oauth.clientSecret')
  const found = await discover(http, hints)
  const { metadata } = found
  if (metadata.authorization_endpoint === undefined)
    throw new OperatingError(
      'not-configured',
      'the issuer has no login page; set oauth.authorizationUrl, or oauth.grant: client_credentials',
    )
  if (!metadata.code_challenge_methods_supported?.includes('S256'))
    throw new OperatingError(
      'server-failed',
      `the issuer does not advertise PKCE with S256; if it supports it, set oauth.authorizationUrl to ${metadata.authorization_endpoint}`,
    )
  const url = new URL(metadata.authorization_endpoint)
  for (const each of [url, new URL(metadata.token_endpoint)]) http.check(each)
  // OpenID providers issue a refresh token only for this scope.
  const isOffline = found.scope !== '' && metadata.scopes_supported?.includes('offline_access')
  const wanted = { ...found, scope: joinScopes(found.scope, isOffline ? 'offline_access' : '') }
  const client = clientId ? { ...wanted, id: clientId } : await obtainClient(http, wanted, redirectUri)
  const state = oauth.generateRandomState()
  const verifier = oauth.generateRandomCodeVerifier()
  const page = authorizationUrl(url, authorizationParameters, {
    client_id: client.id,
    redirect_uri: redirectUri,
    state,
    code_challenge: await oauth.calculatePKCECodeChallenge(verifier),
    resource: client.resource,
    scope: client.scope,
    audience,
  })
  return { url: page, login: { client, state, verifier, redirectUri } }
}

export function finishLogin(http: OAuthHttp, login: PendingLogin, callback: URL, now: number): Promise<Grant> {
  const { client, state, verifier, redirectUri } = login
  const code = codeOf(callback.searchParams, state, client.metadata, { issuer: http.target.oauth.issuer })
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
  const { client, refreshToken } = previous
  const refresh = (scope?: string): Promise<Grant> =>
    requestTokens(http, client, { type: 'refresh_token', refresh_token: refreshToken, scope }, now)
  // Without the scope, some issuers give a token that the server refuses. Others refuse the parameter.
  const scope = previous.scope ?? client.scope
  const next = await (scope
    ? refresh(scope).catch((error: unknown) => (mayBeAboutScope(error) ? refresh() : Promise.reject(error)))
    : refresh())
  return { ...next, refreshToken: next.refreshToken ?? refreshToken, scope: previous.scope ?? next.scope }
}

/** A refresh token that the issuer has called invalid is not sent again. */
function mayBeAboutScope(error: unknown): boolean {
  const { isRefusal, oauthError } = (error instanceof OperatingError && error.details) || {}
  return isRefusal === true && oauthError !== 'invalid_grant' && oauthError !== 'invalid_client'
}

export async function revoke(http: OAuthHttp, { client, accessToken, refreshToken }: Grant): Promise<boolean> {
  const endpoint = http.target.oauth.revocationUrl ?? client.metadata.revocation_endpoint
  if (endpoint === undefined) return false
  const parties = partiesOf(http, { ...client, metadata: { ...client.metadata, revocation_endpoint: endpoint } })
  return (await oauth.revocationRequest(...parties, refreshToken ?? accessToken, optionsOf(http))).ok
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
  scope: optionalText,
  expires_in: z.coerce.number().positive().max(1e10).optional().catch(undefined),
})

/** Registration comes first, because an issuer cannot fetch the document of a cluster in a private network. */
async function obtainClient(http: OAuthHttp, found: Discovered, redirectUri: string): Promise<OAuthClient> {
  const id = found.metadata.client_id_metadata_document_supported ? http.clientDocumentUrl : undefined
  try {
    return await register(http, found, redirectUri)
  } catch (error) {
    const isRefused =
      error instanceof OperatingError && (error.code === 'not-configured' || error.details?.['isRefusal'])
    if (id === undefined || !isRefused) throw error
    return { ...found, id, authMethod: 'none' }
  }
}

async function register(http: OAuthHttp, found: Discovered, redirectUri: string): Promise<OAuthClient> {
  const {
    registration_endpoint: endpoint,
    token_endpoint_auth_methods_supported: methods,
    grant_types_supported: grants,
  } = found.metadata
  if (endpoint === undefined)
    throw new OperatingError(
      'not-configured',
      `the issuer has no dynamic client registration; register a client with the redirect URI ${redirectUri} and set oauth.clientId, or set ${found.metadata.client_id_metadata_document_supported ? 'http.publicUrl to an https URL, so that Quorate can offer a client ID metadata document' : 'oauth.registrationUrl'}`,
    )
  const body = JSON.stringify({
    client_name: 'Quorate',
    application_type: /^https:/i.test(redirectUri) ? 'web' : 'native',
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
  const client = await readResponse(response, registration, { action: 'client registration' })
  return { ...found, id: client.client_id, secret: client.client_secret, authMethod: client.token_endpoint_auth_method }
}

export async function requestTokens(
  http: OAuthHttp,
  client: OAuthClient,
  { type, ...fields }: Fields & { type: string },
  now: number,
): Promise<Grant> {
  const form = formOf({ ...fields, resource: client.resource })
  const response = await oauth.genericTokenEndpointRequest(...partiesOf(http, client), type, form, optionsOf(http))
  const secrets = [
    secretOf(http, client),
    ...[...form].flatMap(([name, value]) => (/^code|token$/.test(name) ? [value] : [])),
  ]
  const {
    access_token: accessToken,
    refresh_token: refreshToken,
    expires_in: seconds,
    scope,
  } = await readResponse(response, tokens, { action: 'token request', secrets })
  return {
    client,
    accessToken,
    refreshToken,
    scope,
    issuedAt: now,
    expiresAt: seconds === undefined ? null : Math.floor(now + seconds * 1000),
  }
}

function partiesOf(http: OAuthHttp, client: OAuthClient): [oauth.AuthorizationServer, oauth.Client, oauth.ClientAuth] {
  const authMethod = http.target.oauth.clientAuthMethod ?? client.authMethod
  return [
    client.metadata as oauth.AuthorizationServer,
    { client_id: client.id },
    authenticationOf({ ...client, authMethod }, secretOf(http, client)),
  ]
}

function secretOf({ target }: OAuthHttp, client: OAuthClient): string | null | undefined {
  return target.oauth.clientId ? target.oauth.clientSecret : client.secret
}

export function authenticationOf(
  { id, metadata, authMethod }: Pick<OAuthClient, 'id' | 'metadata' | 'authMethod'>,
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
