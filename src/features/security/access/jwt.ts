import type { JWTPayload, JWTVerifyGetKey } from 'jose'
import { isSecureUrl, type JwtConfig } from '../../../config/sections/auth.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/principal.ts'
import type { AddressGuard } from '../../../std/address-guard.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { principalOfClaims, profileOfClaims, type Profile } from './core/claims.ts'

/** Verifies the access tokens of one issuer. Results are cached briefly, because a signature check costs more than a call. */
export class JwtVerifier {
  readonly config: JwtConfig
  /** Set for a stored issuer. */
  readonly guard: AddressGuard | undefined
  readonly #ports: Ports
  readonly #cache = new Map<string, { readonly token: VerifiedToken; readonly until: number }>()
  #keys: Promise<JWTVerifyGetKey> | null = null
  #failedAt = -Infinity

  constructor(config: JwtConfig, ports: Ports, guard?: AddressGuard) {
    this.config = config
    this.guard = guard
    this.#ports = ports
  }

  cached(hash: string): VerifiedToken | undefined {
    const entry = this.#cache.get(hash)
    return entry !== undefined && this.#ports.clock.now() < entry.until ? entry.token : undefined
  }

  async verify(text: string, hash: string): Promise<VerifiedToken> {
    const claims = await this.#claimsOf(text, 'access token')
    const now = this.#ports.clock.now()
    const expiresAt = (claims.exp ?? 0) * 1000
    if (expiresAt <= now) throw invalid('it has expired')
    const subject = claims.sub ?? claims['client_id']
    if (typeof subject !== 'string' || subject === '') throw invalid('it has no "sub" or "client_id" claim')
    if (claims['cnf'] !== undefined) throw invalid('sender-constrained tokens are not supported')
    const principal = principalOfClaims(claims, this.config)
    const named = [claims[this.config.audienceClaim ?? 'aud']].flat().filter((each) => typeof each === 'string')
    const isConfigured = [this.config.audience].flat().some((each) => named.includes(each))
    const profile = profileOfClaims(claims, this.config)
    const token = { principal, profile, issuer: this.config.issuer, ...(!isConfigured && { otherAudiences: named }) }
    if (this.#cache.size >= cachedTokensMax) this.#cache.clear()
    this.#cache.set(hash, { token, until: Math.min(expiresAt, now + cacheMs) })
    return token
  }

  /** Checks what an identity assertion has in common with an access token. Its audience is the caller's to check. */
  async verifyAssertion(text: string): Promise<Pick<VerifiedToken, 'principal'> & { claims: JWTPayload }> {
    const claims = await this.#claimsOf(text, 'assertion')
    if ((claims.exp ?? 0) * 1000 <= this.#ports.clock.now()) throw invalid('it has expired', 'assertion')
    return { claims, principal: principalOfClaims(claims, this.config) }
  }

  /** The refusal of a token that is valid, but not for this request. */
  wrongAudience({ otherAudiences = [] }: VerifiedToken): OperatingError {
    const { audience, audienceClaim } = this.config
    const found = otherAudiences.length > 1 ? otherAudiences : otherAudiences[0]
    const hint = found === undefined ? '; if another claim names the client, set auth.jwt.audienceClaim' : ''
    return invalid(
      `${notAccepted(audienceClaim ?? 'aud', found)}; auth.jwt.audience is ${JSON.stringify(audience)}${hint}`,
    )
  }

  async #claimsOf(text: string, kind: Kind): Promise<JWTPayload> {
    const { jwtVerify, errors } = await import('jose')
    const { issuer } = this.config
    const refusal = (reason: string): OperatingError => invalid(reason, kind)
    const requiredClaims = kind === 'assertion' ? ['exp', 'iat'] : ['exp']
    const currentDate = new Date(this.#ports.clock.now())
    try {
      const options = { issuer, algorithms, currentDate, requiredClaims, clockTolerance: 30 }
      const { payload, protectedHeader } = await jwtVerify(text, this.#keyFor.bind(this), options)
      const isAssertion = /^(?:application\/)?oauth-id-jag\+jwt$/i.test(String(protectedHeader.typ))
      if (isAssertion === (kind === 'assertion')) return payload
      throw refusal(
        isAssertion
          ? 'it is an identity assertion; trade it at /oauth/token'
          : 'its typ header must be oauth-id-jag+jwt',
      )
    } catch (error) {
      if (error instanceof OperatingError) throw error
      if (error instanceof errors.JWTExpired) throw refusal('it has expired')
      // Claims are checked after the signature, so the quoted value is the issuer's own.
      if (error instanceof errors.JWTClaimValidationFailed) {
        const expected = error.claim === 'iss' ? `; auth.jwt.issuer is "${issuer}"` : ''
        throw refusal(notAccepted(error.claim, error.payload[error.claim]) + expected)
      }
      if (error instanceof errors.JWSInvalid || error instanceof errors.JWTInvalid)
        throw refusal(kind === 'assertion' ? 'it is not a signed JWT' : notJwt)
      throw refusal('it is not signed by the issuer')
    }
  }

  async #keyFor(...token: Parameters<JWTVerifyGetKey>): Promise<Awaited<ReturnType<JWTVerifyGetKey>>> {
    const { createRemoteJWKSet, customFetch, errors } = await import('jose')
    const { fetchFromIssuer } = await import('./issuer-metadata.ts')
    const { clock, log } = this.#ports
    const mayRetry = clock.monotonic() - this.#failedAt >= retryMs
    if (this.#keys === null && !mayRetry) throw issuerUnavailable()
    const fetchKeys = (url: string): Promise<Response> => fetchFromIssuer(url, this.guard)
    this.#keys ??= jwksUrlOf(this.config, this.guard).then(
      (url) => createRemoteJWKSet(new URL(url), { cooldownDuration: retryMs, [customFetch]: fetchKeys }),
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

export type VerifiedToken = {
  readonly principal: Principal
  readonly profile: Profile
  readonly issuer: string
  /** Set if the token names no configured audience. It is then valid at most for a URL that it names. */
  readonly otherAudiences?: readonly string[]
}

export const notJwt = 'it is not a signed JWT; have the issuer sign tokens for auth.jwt.audience'

type Kind = 'access token' | 'assertion'
type Ports = { readonly clock: Clock; readonly log: Log }

const algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519']
const cachedTokensMax = 10_000
const cacheMs = 60_000
const retryMs = 2000

async function jwksUrlOf({ issuer, jwksUrl }: JwtConfig, guard: AddressGuard | undefined): Promise<string> {
  if (jwksUrl !== null) return jwksUrl
  const { fetchIssuerMetadata } = await import('./issuer-metadata.ts')
  const { jwks_uri: url } = await fetchIssuerMetadata(issuer, 'jwks_uri', guard)
  if (typeof url === 'string' && isSecureUrl(url)) return url
  throw new Error('the issuer publishes no https jwks_uri; set auth.jwt.jwksUrl')
}

function notAccepted(claim: string, value: unknown): string {
  if (value === undefined) return `its "${claim}" claim is missing`
  return `its "${claim}" claim ${JSON.stringify(value).slice(0, 300)} is not accepted`
}

function invalid(reason: string, kind: Kind = 'access token'): OperatingError {
  return new OperatingError('unauthenticated', `invalid ${kind}: ${reason}`)
}

function issuerUnavailable(): OperatingError {
  const message = 'cannot fetch the keys of the token issuer; see "issuer-unavailable" in the node log'
  return new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: retryMs })
}
