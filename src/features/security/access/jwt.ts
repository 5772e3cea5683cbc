import type { JwtConfig } from '../../../config/sections/auth.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { AddressGuard } from '../../../std/os/address-guard.ts'
import {
  hasUnsplitRoles,
  idsOfClaims,
  principalOfClaims,
  profileOfClaims,
  subjectOfClaims,
  type JwtClaims,
  type Profile,
} from './core/claims.ts'
import { invalidJwt, notAccepted, SignerKeys, tokenSigner, type SignerPorts } from './signer-keys.ts'

/**
 * Verifies the access tokens of one issuer. Results are cached briefly, because a signature check costs more than a
 * call.
 */
export class JwtVerifier {
  readonly config: JwtConfig
  /** Set for a stored issuer. */
  readonly guard: AddressGuard | undefined
  readonly #ports: SignerPorts
  readonly #cache = new Map<string, { readonly token: VerifiedToken; readonly until: number }>()
  readonly #keys: SignerKeys
  #hasWarned = false

  constructor(config: JwtConfig, ports: SignerPorts, guard?: AddressGuard) {
    this.config = config
    this.guard = guard
    this.#ports = ports
    this.#keys = new SignerKeys(tokenSigner(config, guard), ports)
  }

  cached(hash: string): VerifiedToken | undefined {
    const entry = this.#cache.get(hash)
    return entry !== undefined && this.#ports.clock.now() < entry.until ? entry.token : undefined
  }

  async verify(text: string, hash: string): Promise<VerifiedToken> {
    const claims = await this.#keys.claimsOf(text, 'access token')
    const now = this.#ports.clock.now()
    const expiresAt = (claims.exp ?? 0) * 1000
    const { issuer, subjectClaim } = this.config
    if (subjectOfClaims(claims, subjectClaim) === null)
      throw invalidJwt(
        subjectClaim === undefined
          ? 'it has no "sub" or "client_id" claim'
          : `it has no "${subjectClaim}" claim, which auth.jwt.subjectClaim requires`,
      )
    if (claims['cnf'] !== undefined) throw invalidJwt('sender-constrained tokens are not supported')
    const principal = principalOfClaims(claims, this.config)
    const named = [claims[this.config.audienceClaim ?? 'aud']].flat().filter((each) => typeof each === 'string')
    const isConfigured = [this.config.audience].flat().some((each) => named.includes(each))
    const profile = profileOfClaims(claims, this.config)
    this.#warnOfUnsplitRoles(claims, principal.id)
    const ids = idsOfClaims(claims, subjectClaim)
    const token = { principal, profile, issuer, ids, ...(!isConfigured && { otherAudiences: named }) }
    if (this.#cache.size >= cachedTokensMax) this.#cache.clear()
    this.#cache.set(hash, { token, until: Math.min(expiresAt, now + cacheMs) })
    return token
  }

  /** The refusal of a token that is valid, but not for this request. */
  wrongAudience({ otherAudiences = [] }: VerifiedToken): OperatingError {
    const { audience, audienceClaim } = this.config
    const found = otherAudiences.length > 1 ? otherAudiences : otherAudiences[0]
    const hint = found === undefined ? '; if another claim names the client, set auth.jwt.audienceClaim' : ''
    return invalidJwt(
      `${notAccepted(audienceClaim ?? 'aud', found)}; auth.jwt.audience is ${JSON.stringify(audience)}${hint}`,
    )
  }

  #warnOfUnsplitRoles(claims: JwtClaims, principal: string): void {
    if (this.#hasWarned || !hasUnsplitRoles(claims, this.config)) return
    this.#hasWarned = true
    const text = 'a string with spaces counts as one value; if it is a list, have the issuer send an array'
    this.#ports.log.warn('roles-claim-not-split', { claim: this.config.rolesClaim, principal, text })
  }
}

export type VerifiedToken = {
  readonly principal: Principal
  readonly profile: Profile
  readonly issuer: string
  readonly ids: readonly string[]
  /** Set if the token names no configured audience. It is then valid at most for a URL that it names. */
  readonly otherAudiences?: readonly string[]
}

const cachedTokensMax = 10_000
const cacheMs = 60_000
