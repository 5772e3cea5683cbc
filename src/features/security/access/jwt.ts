import type { JWTPayload, JWTVerifyGetKey } from 'jose'
import { isSecureUrl, type JwtConfig } from '../../../config/sections/auth.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/principal.ts'
import type { Clock } from '../../../std/clock.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Log } from '../../../std/log/log.ts'

/** Verifies the access tokens of one issuer. Results are cached briefly, because a signature check costs more than a call. */
export class JwtVerifier {
  readonly config: JwtConfig
  readonly #ports: Ports
  readonly #cache = new Map<string, { readonly token: VerifiedToken; readonly until: number }>()
  #keys: Promise<JWTVerifyGetKey> | null = null
  #failedAt = -Infinity

  constructor(config: JwtConfig, ports: Ports) {
    this.config = config
    this.#ports = ports
  }

  cached(hash: string): VerifiedToken | undefined {
    const entry = this.#cache.get(hash)
    return entry !== undefined && this.#ports.clock.now() < entry.until ? entry.token : undefined
  }

  async verify(text: string, hash: string): Promise<VerifiedToken> {
    const claims = await this.#claimsOf(text)
    const now = this.#ports.clock.now()
    const expiresAt = (claims.exp ?? 0) * 1000
    if (expiresAt <= now) throw invalid('it has expired')
    const subject = claims.sub ?? claims['client_id']
    if (typeof subject !== 'string' || subject === '') throw invalid('it has no "sub" or "client_id" claim')
    if (claims['cnf'] !== undefined) throw invalid('sender-constrained tokens are not supported')
    const roles = [...new Set([...rolesIn(claims, this.config.rolesClaim), ...this.config.defaultRoles])]
    const token = { principal: { id: `jwt:${subject}`, roles, expiresAt }, issuer: this.config.issuer }
    if (this.#cache.size >= cachedTokensMax) this.#cache.clear()
    this.#cache.set(hash, { token, until: Math.min(expiresAt, now + cacheMs) })
    return token
  }

  async #claimsOf(text: string): Promise<JWTPayload> {
    const { jwtVerify, errors } = await import('jose')
    const { issuer, audience } = this.config
    const currentDate = new Date(this.#ports.clock.now())
    try {
      const options = { issuer, audience, algorithms, currentDate, requiredClaims: ['exp'], clockTolerance: 30 }
      return (await jwtVerify(text, this.#keyFor.bind(this), options)).payload
    } catch (error) {
      if (error instanceof OperatingError) throw error
      if (error instanceof errors.JWTExpired) throw invalid('it has expired')
      if (error instanceof errors.JWTClaimValidationFailed)
        throw invalid(`its "${error.claim}" claim is missing or not accepted`)
      throw invalid('it is not signed by the issuer')
    }
  }

  async #keyFor(...token: Parameters<JWTVerifyGetKey>): Promise<Awaited<ReturnType<JWTVerifyGetKey>>> {
    const { createRemoteJWKSet, errors } = await import('jose')
    const { clock, log } = this.#ports
    const mayRetry = clock.monotonic() - this.#failedAt >= retryMs
    if (this.#keys === null && !mayRetry) throw issuerUnavailable()
    this.#keys ??= jwksUrlOf(this.config).then(
      (url) => createRemoteJWKSet(new URL(url), { cooldownDuration: retryMs, timeoutDuration: fetchMs }),
      (error: unknown) => {
        this.#keys = null
        throw error
      },
    )
    try {
      return await (
        await this.#keys
      )(...token)
    } catch (error) {
      if (error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWKSMultipleMatchingKeys) throw error
      if (mayRetry) {
        this.#failedAt = clock.monotonic()
        log.warn('issuer-unavailable', { issuer: this.config.issuer, error })
      }
      throw issuerUnavailable()
    }
  }
}

export type VerifiedToken = { readonly principal: Principal; readonly issuer: string }
type Ports = { readonly clock: Clock; readonly log: Log }

const algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519']
const cachedTokensMax = 10_000
const cacheMs = 60_000
const retryMs = 2000
const fetchMs = 5000

/** Tries OpenID Connect discovery, then RFC 8414. */
async function jwksUrlOf({ issuer, jwksUrl }: JwtConfig): Promise<string> {
  if (jwksUrl !== null) return jwksUrl
  const { origin, pathname } = new URL(issuer)
  const path = pathname.replace(/\/$/, '')
  for (const place of [`${path}/.well-known/openid-configuration`, `/.well-known/oauth-authorization-server${path}`]) {
    const response = await fetch(origin + place, { redirect: 'manual', signal: AbortSignal.timeout(fetchMs) })
    const metadata: unknown = await response.json().catch(() => null)
    const url = isObject(metadata) && metadata['issuer'] === issuer ? metadata['jwks_uri'] : null
    if (typeof url === 'string' && isSecureUrl(url)) return url
  }
  throw new Error(
    'no discovery document has this exact issuer and an https jwks_uri; check auth.jwt.issuer or set jwksUrl',
  )
}

/** `claim` is a name, which may contain dots, or else a dotted path. Its value is a list or a space-separated string. */
function rolesIn(claims: JWTPayload, claim: string): string[] {
  const value =
    claims[claim] ?? claim.split('.').reduce<unknown>((at, name) => (isObject(at) ? at[name] : null), claims)
  if (typeof value === 'string') return value.split(' ').filter(Boolean)
  return Array.isArray(value) ? value.filter((role) => typeof role === 'string') : []
}

function invalid(reason: string): OperatingError {
  return new OperatingError('unauthenticated', `invalid access token: ${reason}`)
}

function issuerUnavailable(): OperatingError {
  const message = 'cannot fetch the keys of the token issuer; see "issuer-unavailable" in the node log'
  return new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: retryMs })
}
