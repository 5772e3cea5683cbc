import type { IncomingMessage } from 'node:http'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { sameValue } from '../../../std/same-value.ts'
import { catchUpFor, UncheckedCredential } from './catch-up.ts'
import type { Profile } from './core/claims.ts'
import { askHook, type Authenticate } from './hook.ts'
import { JwtVerifier, type VerifiedToken } from './jwt.ts'
import type { PolicyStore } from './policy-store.ts'
import { isIssuedFor } from './resource-url.ts'
import { notJwt, type SignerPorts } from './signer-keys.ts'

/**
 * Finds the principal of an HTTP request. It tries API keys, the cluster's tokens, the issuer, and the embedding
 * program's hook.
 */
export class Authenticator {
  readonly #options: AuthenticatorOptions
  #verifier: JwtVerifier | null = null

  constructor(options: AuthenticatorOptions) {
    this.#options = options
    this.#followIssuer()
    options.policies.onChanged(() => this.#followIssuer())
  }

  /** Synchronous for known keys and recently verified tokens. A refusal is always a rejected promise. */
  identify(request: IncomingMessage): Identity | Promise<Identity> {
    const { policies, issued } = this.#options
    if (!policies.current.isEnabled) return nobody
    const credential = credentialOf(request)
    const hash = credential === '' ? '' : sha256Hex(credential)
    if (issued && credential.startsWith(issued.prefix))
      return this.#key(hash) ?? issued.identify(request, credential, hash)
    return (
      this.#key(hash) ??
      this.#cachedToken(request, hash) ??
      this.#verify(request, credential, hash).then((found) => this.#admit(found))
    )
  }

  /** Throws unless the token is valid for every URL. */
  async verifyToken(text: string): Promise<Principal> {
    const verifier = this.#verifier
    if (verifier === null) throw new OperatingError('not-configured', 'auth.jwt is not set')
    const token = await verifier.verify(text, sha256Hex(text))
    if (token.otherAudiences !== undefined) throw verifier.wrongAudience(token)
    return this.#admit(token).principal
  }

  /** Throws for a user who was removed, whatever the age of the token. */
  #admit<Found extends Identity>(found: Found): Found {
    const policy = this.#options.policies.current
    if (found.principal === null) return found
    const barred = policy.barredIdOf(found)
    if (barred !== undefined) throw removedUser(barred)
    const principal = policy.admit(found.principal)
    return principal === found.principal ? found : { ...found, principal }
  }

  #cachedToken(request: IncomingMessage, hash: string): Identity | undefined {
    const token = this.#verifier?.cached(hash)
    if (token === undefined || this.#options.policies.current.barredIdOf(token) !== undefined) return undefined
    return this.#fits(token, request) ? this.#admit(token) : undefined
  }

  #fits({ otherAudiences }: VerifiedToken, request: IncomingMessage): boolean {
    if (otherAudiences === undefined) return true
    const jwt = this.#verifier?.config
    return jwt !== undefined && isIssuedFor(request, otherAudiences, { jwt, publicUrl: this.#options.publicUrl })
  }

  /** Only hashes are compared, so the time of a lookup says nothing about a key. */
  #key(keyHash: string): Identity | undefined {
    const principal = keyHash === '' ? undefined : this.#options.policies.current.principalOfKey(keyHash)
    return principal && { principal, keyHash }
  }

  async #verify(request: IncomingMessage, credential: string, hash: string): Promise<Identity> {
    const { policies, hook, clock, log } = this.#options
    const verifier = credential.startsWith(createdKeyPrefix) ? null : this.#verifier
    if (credential.startsWith(createdKeyPrefix)) {
      try {
        await catchUpFor('API key', policies.state.barrier(), () => this.#key(hash) !== undefined)
      } catch (error) {
        if (hook === undefined || !(error instanceof UncheckedCredential)) throw error
        // The hook may know the caller by something else, but its refusal says nothing about the key.
        return { principal: await askHook(hook, request, clock, log).catch(() => Promise.reject(error)) }
      }
      const identity = this.#key(hash)
      if (identity !== undefined) return identity
    } else if (verifier !== null && credential.split('.').length === 3) {
      try {
        const token = await verifier.verify(credential, hash)
        if (this.#fits(token, request)) return token
        throw verifier.wrongAudience(token)
      } catch (error) {
        if (hook === undefined) throw error
      }
    }
    if (hook !== undefined) return { principal: await askHook(hook, request, clock, log) }
    if (credential === '')
      throw new OperatingError(
        'unauthenticated',
        missing + (policies.current.hasLogin ? ', or run "quorate login"' : ''),
      )
    const asToken = verifier === null ? '' : `; if it is an access token, ${notJwt}`
    throw new OperatingError('unauthenticated', `the API key is unknown, expired or revoked${asToken}`)
  }

  #followIssuer(): void {
    const { current, issuerGuard } = this.#options.policies
    if (sameValue(current.jwt, this.#verifier?.config ?? null) && issuerGuard === this.#verifier?.guard) return
    this.#verifier = current.jwt && new JwtVerifier(current.jwt, this.#options, issuerGuard)
  }
}

export type AuthenticatorOptions = SignerPorts & {
  readonly policies: PolicyStore
  readonly publicUrl: string | null
  readonly issued?: IssuedTokens
  readonly hook: Authenticate | undefined
}

/** A principal, and what is needed to notice later that its credential is no longer valid. */
export type Identity = {
  readonly principal: Principal | null
  readonly profile?: Profile
  /** The ids whose removal bars a user's token. */
  readonly ids?: readonly string[]
  readonly keyHash?: string
  readonly issuer?: string
  /** Set for a token of the cluster. `current` returns undefined once its grant or its key is revoked. */
  readonly issued?: { readonly grant: string; readonly expiresAt: number; current(): Principal | null | undefined }
  /** The issuer's JWT behind a token of the cluster. */
  readonly subjectToken?: string
}

/** Checks the tokens of the cluster's own authorization server. */
export type IssuedTokens = {
  readonly prefix: string
  identify(request: IncomingMessage, token: string, hash: string): Identity | Promise<Identity>
}

export const createdKeyPrefix = 'qk1.'
const nobody: Identity = { principal: null }
const missing =
  'authentication is required: send a key or token in the Authorization or X-API-Key header; the CLI reads QUORATE_API_KEY'

export function removedUser(id: string): OperatingError {
  const advice = 'an admin can let them in again with "quorate person readmit"'
  return new OperatingError('unauthenticated', `${id} has been removed from this cluster; ${advice}`)
}

/**
 * X-API-Key comes first, because a proxy may use Authorization for its own purposes. Empty if there is no credential.
 */
export function credentialOf({ headers }: Pick<IncomingMessage, 'headers'>): string {
  return headers['x-api-key']?.toString() || (/^bearer +(\S+)$/i.exec(headers.authorization ?? '')?.[1] ?? '')
}
