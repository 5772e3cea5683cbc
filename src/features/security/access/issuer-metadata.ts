/** Fetches the documents of the cluster's token issuer. */
import { isSecureUrl } from '../../../config/sections/secure-url.ts'
import type { AddressGuard } from '../../../std/os/address-guard.ts'
import { isObject } from '../../../std/is-object.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import type { Signer } from './signer-keys.ts'

const issuerTimeoutMs = 5000

export function fetchFromIssuer(url: string, guard: AddressGuard | undefined): Promise<Response> {
  return fetchOnce(url, { purpose: 'OAuth', timeoutMs: issuerTimeoutMs, guard })
}

/** `body` is null unless the response is JSON. */
export type FetchJson = (url: string, guard: AddressGuard | undefined) => Promise<{ status: number; body: unknown }>

export const fetchJson: FetchJson = async (url, guard) => {
  const response = await fetchFromIssuer(url, guard)
  return { status: response.status, body: await response.json().catch(() => null) }
}

/**
 * Tries OpenID Connect discovery, then RFC 8414. The document must name exactly this issuer and have the field
 * `needed`.
 */
export async function fetchIssuerMetadata(
  issuer: string,
  needed: string,
  guard: AddressGuard | undefined,
  { setting = 'auth.jwt.issuer', getJson = fetchJson }: { setting?: string; getJson?: FetchJson } = {},
): Promise<Readonly<Record<string, unknown>>> {
  const { origin, pathname } = new URL(issuer)
  const path = pathname.replace(/\/$/, '')
  let problem = `${issuer} publishes no discovery document with "${needed}"; check ${setting}`
  for (const place of [`${path}/.well-known/openid-configuration`, `/.well-known/oauth-authorization-server${path}`]) {
    const response = await getJson(origin + place, guard)
    if (response.status >= 500 || response.status === 429)
      problem = `${issuer} answered with HTTP status ${response.status}`
    const metadata = response.body
    if (!isObject(metadata) || typeof metadata['issuer'] !== 'string') continue
    if (metadata['issuer'] !== issuer)
      problem = `the issuer calls itself ${JSON.stringify(metadata['issuer'].slice(0, 200))}, not "${issuer}"; set ${setting} to that`
    else if (needed in metadata) return metadata
  }
  throw new OperatingError('server-failed', problem)
}

export async function jwksUrlOf({ issuer, jwksUrl, setting, guard }: Signer, getJson = fetchJson): Promise<string> {
  if (jwksUrl !== null) return jwksUrl
  const { jwks_uri: url } = await fetchIssuerMetadata(issuer, 'jwks_uri', guard, { setting, getJson })
  if (typeof url === 'string' && isSecureUrl(url)) return url
  throw new OperatingError('server-failed', 'the issuer publishes no https jwks_uri; for auth.jwt, set jwksUrl')
}

/** Fetches the keys as the check of a token would. Returns the failure, whose code is `denied` if a guard refuses. */
export async function tryKeysOf(signer: Signer, getJson: FetchJson): Promise<OperatingError | null> {
  try {
    const url = await jwksUrlOf(signer, getJson)
    const { status, body } = await getJson(url, signer.guard)
    const hasKeys = isObject(body) && Array.isArray(body['keys']) && body['keys'].length > 0
    if (status === 200 && hasKeys) return null
    return new OperatingError('server-failed', `${new URL(url).origin} sent no keys (HTTP status ${status})`)
  } catch (error) {
    if (error instanceof OperatingError) return error
    throw error
  }
}
