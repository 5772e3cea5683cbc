/** Fetches the documents of the cluster's token issuer. */
import type { AddressGuard } from '../../../std/address-guard.ts'
import { isObject } from '../../../std/is-object.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'

const issuerTimeoutMs = 5000

export function fetchFromIssuer(url: string, guard: AddressGuard | undefined): Promise<Response> {
  return fetchOnce(url, { purpose: 'OAuth', timeoutMs: issuerTimeoutMs, guard })
}

/** Tries OpenID Connect discovery, then RFC 8414. The document must name exactly this issuer and have the field `needed`. */
export async function fetchIssuerMetadata(
  issuer: string,
  needed: string,
  guard: AddressGuard | undefined,
): Promise<Readonly<Record<string, unknown>>> {
  const { origin, pathname } = new URL(issuer)
  const path = pathname.replace(/\/$/, '')
  let problem = `${issuer} publishes no discovery document with "${needed}"; check auth.jwt.issuer`
  for (const place of [`${path}/.well-known/openid-configuration`, `/.well-known/oauth-authorization-server${path}`]) {
    const response = await fetchFromIssuer(origin + place, guard)
    if (response.status >= 500 || response.status === 429)
      problem = `${issuer} answered with HTTP status ${response.status}`
    const metadata: unknown = await response.json().catch(() => null)
    if (!isObject(metadata) || typeof metadata['issuer'] !== 'string') continue
    if (metadata['issuer'] !== issuer)
      problem = `the issuer calls itself ${JSON.stringify(metadata['issuer'].slice(0, 200))}, not "${issuer}"; set auth.jwt.issuer to that`
    else if (needed in metadata) return metadata
  }
  throw new OperatingError('server-failed', problem)
}
