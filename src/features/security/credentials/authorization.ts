/** The browser's part of the authorization code grant: the URL of the login page, and the redirect back. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { IssuerMetadata } from './discovery.ts'
import { quotable, refusedLogin } from './issuer-response.ts'

export type Fields = Readonly<Record<string, string | null | undefined>>

export function formOf(fields: Fields): URLSearchParams {
  return new URLSearchParams(Object.entries(fields).filter((field): field is [string, string] => Boolean(field[1])))
}

/** `configured` parameters win over those in the endpoint's own query, which win over the defaults. */
export function authorizationUrl(endpoint: URL, configured: Fields | null | undefined, fields: Fields): string {
  const url = new URL(endpoint)
  const own = formOf({ ...fields, response_type: 'code', code_challenge_method: 'S256' })
  url.search = formOf({
    ...offlineParameters(url.hostname, fields['scope'] ?? ''),
    ...Object.fromEntries(url.searchParams),
    ...Object.fromEntries(own),
    ...configured,
  }).toString()
  return url.href
}

/** What an issuer needs before it hands out a refresh token. */
function offlineParameters(host: string, scope: string): Fields {
  if (host === 'accounts.google.com') return { access_type: 'offline', prompt: 'consent' }
  // OpenID Connect asks for a consent prompt, but Entra then ignores the consent of an administrator.
  const isEntra = /^login\.(?:microsoftonline\.(?:com|us)|partner\.microsoftonline\.cn)$|\.ciamlogin\.com$/.test(host)
  return scope.split(' ').includes('offline_access') && !isEntra ? { prompt: 'consent' } : {}
}

/**
 * Checks the redirect and returns its code. `issuer` is the configured name, which may differ from the published one.
 */
export function codeOf(
  query: URLSearchParams,
  state: string,
  metadata: IssuerMetadata,
  { issuer, section = 'oauth', issuerKey = 'oauth.issuer' }: Partial<Record<'section' | 'issuerKey', string>> & Fields,
): string {
  if (query.get('state') !== state)
    throw new OperatingError('bad-request', 'the "state" of the callback does not match this login; log in again')
  const named = query.get('iss')
  if (named !== null && named !== metadata.issuer && named !== issuer)
    throw new OperatingError(
      'bad-request',
      `the callback comes from the issuer "${quotable(named)}", but "${metadata.issuer}" was expected; if the first is right, set ${issuerKey} to it`,
    )
  if (query.has('error')) throw refusedLogin(query, section)
  if (named === null && metadata.authorization_response_iss_parameter_supported)
    throw new OperatingError('bad-request', 'the callback lacks the "iss" that the issuer promises; log in again')
  const code = query.get('code')
  if (!code) throw new OperatingError('bad-request', 'the callback has no "code"; log in again')
  return code
}
