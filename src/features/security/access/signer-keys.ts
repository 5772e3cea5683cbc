/** Checks the JWTs of one signer against the keys that it publishes. The JOSE library loads on first use. */
import type { JWTPayload, JWTVerifyGetKey } from 'jose'
import { OperatingError } from '../../../model/operating-error.ts'
import type { AddressGuard } from '../../../std/os/address-guard.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import type { PolicyStore } from './policy-store.ts'

/** An issuer, or a client that signs its own JWTs. */
export type Signer = {
  readonly issuer: string
  /** Null if it is discovered. */
  readonly jwksUrl: string | null
  /** What messages call the setting that holds `issuer`. */
  readonly setting: string
  /** Set if the signer's addresses are stored. */
  readonly guard?: AddressGuard | undefined
}

export type SignerPorts = { readonly clock: Clock; readonly log: Log; readonly onUnavailable?: () => void }
type JwtKind = 'access token' | 'assertion' | 'client_assertion'

export const notJwt = 'it is not a signed JWT; have the issuer sign tokens for auth.jwt.audience'
export const signatureAlgorithms = [
  'RS256',
  'RS384',
  'RS512',
  'PS256',
  'PS384',
  'PS512',
  'ES256',
  'ES384',
  'ES512',
  'EdDSA',
  'Ed25519',
]
const retryMs = 2000

export function tokenSigner({ issuer, jwksUrl }: Pick<Signer, 'issuer' | 'jwksUrl'>, guard?: AddressGuard): Signer {
  return { issuer, jwksUrl, setting: 'auth.jwt.issuer', guard }
}

/** Null without `auth.jwt`, which says whose users the assertions name. */
export function assertionSigner(policies: Pick<PolicyStore, 'current' | 'issuerGuard'>): Signer | null {
  const { jwt, authorizationServer } = policies.current
  if (jwt === null) return null
  const issuer = authorizationServer?.assertions?.issuer ?? jwt.issuer
  if (issuer === jwt.issuer) return tokenSigner(jwt, policies.issuerGuard)
  return { issuer, jwksUrl: null, setting: 'auth.authorizationServer.assertions.issuer' }
}

export class SignerKeys {
  readonly #signer: Signer
  readonly #ports: SignerPorts
  #keys: Promise<JWTVerifyGetKey> | null = null
  #failedAt = -Infinity

  constructor(signer: Signer, ports: SignerPorts) {
    this.#signer = signer
    this.#ports = ports
  }

  /** Checks the signature, the type, the issuer and the expiry. The audience is the caller's to check. */
  async claimsOf(text: string, kind: JwtKind): Promise<JWTPayload> {
    const { jwtVerify, errors } = await import('jose')
    const { issuer, setting } = this.#signer
    const { clock } = this.#ports
    const refusal = (reason: string): OperatingError => invalidJwt(reason, kind)
    const requiredClaims = kind === 'assertion' ? ['exp', 'iat'] : ['exp']
    const currentDate = new Date(clock.now())
    try {
      const options = { issuer, algorithms: signatureAlgorithms, currentDate, requiredClaims, clockTolerance: 30 }
      const { payload, protectedHeader } = await jwtVerify(text, this.#keyFor.bind(this), options)
      const isAssertion = /^(?:application\/)?oauth-id-jag\+jwt$/i.test(String(protectedHeader.typ))
      if (isAssertion && kind !== 'assertion') throw refusal('it is an identity assertion; trade it at /oauth/token')
      if (!isAssertion && kind === 'assertion') throw refusal('its typ header must be oauth-id-jag+jwt')
      // The tolerance is only for a JWT that seems to come from the future.
      if ((payload.exp ?? 0) * 1000 <= clock.now()) throw refusal('it has expired')
      return payload
    } catch (error) {
      if (error instanceof OperatingError) throw error
      if (error instanceof errors.JWTExpired) throw refusal('it has expired')
      // Claims are checked after the signature, so the quoted value is the signer's own.
      if (error instanceof errors.JWTClaimValidationFailed) {
        const expected = error.claim === 'iss' ? `; ${setting} is "${issuer}"` : ''
        throw refusal(notAccepted(error.claim, error.payload[error.claim]) + expected)
      }
      if (error instanceof errors.JWSInvalid || error instanceof errors.JWTInvalid)
        throw refusal(kind === 'access token' ? notJwt : 'it is not a signed JWT')
      throw refusal(wrongSignature[kind])
    }
  }

  async #keyFor(...token: Parameters<JWTVerifyGetKey>): Promise<Awaited<ReturnType<JWTVerifyGetKey>>> {
    const { createRemoteJWKSet, customFetch, errors } = await import('jose')
    const { fetchFromIssuer, jwksUrlOf } = await import('./issuer-metadata.ts')
    const { clock, log } = this.#ports
    const mayRetry = clock.monotonic() - this.#failedAt >= retryMs
    if (this.#keys === null && !mayRetry) throw issuerUnavailable()
    const fetchKeys = (url: string): Promise<Response> => fetchFromIssuer(url, this.#signer.guard)
    this.#keys ??= jwksUrlOf(this.#signer).then(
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
        log.warn('issuer-unavailable', { issuer: this.#signer.issuer, error })
        this.#ports.onUnavailable?.()
      }
      throw issuerUnavailable()
    }
  }
}

const wrongSignature: Readonly<Record<JwtKind, string>> = {
  'access token': 'it is not signed by the issuer',
  assertion: 'it is not signed by the issuer; see auth.authorizationServer.assertions.issuer',
  client_assertion: "it is not signed with a key from the client's jwksUrl",
}

export function notAccepted(claim: string, value: unknown): string {
  if (value === undefined) return `its "${claim}" claim is missing`
  return `its "${claim}" claim ${JSON.stringify(value).slice(0, 300)} is not accepted`
}

export function invalidJwt(reason: string, kind: JwtKind = 'access token'): OperatingError {
  return new OperatingError('unauthenticated', `invalid ${kind}: ${reason}`)
}

function issuerUnavailable(): OperatingError {
  const message = 'cannot fetch the keys of the token issuer; see "issuer-unavailable" in the node log'
  return new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: retryMs })
}
