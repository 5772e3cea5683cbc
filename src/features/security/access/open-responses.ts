import type { ServerResponse } from 'node:http'
import type { JwtConfig } from '../../../config/sections/auth.ts'
import { isInRealm } from '../../../model/realm.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Identity } from './authenticator.ts'
import type { PolicyStore } from './policy-store.ts'
import type { StalenessGate } from './staleness-gate.ts'
import { isEndless } from '../../../mcp/protocol/events.ts'

/**
 * Closes responses that outlive their credential. A revocation or a removal closes all of them. An expired token, a
 * changed role or unconfirmed rules close only subscriptions, so that a long call still gets its result.
 */
export class OpenResponses {
  readonly #policies: PolicyStore
  readonly #staleness: StalenessGate
  readonly #clock: Clock
  /** An array with swap removal: a Set would be rehashed all the time at this turnover. */
  readonly #open: Open[] = []
  #timer: Timer | null = null

  constructor(policies: PolicyStore, staleness: StalenessGate, clock: Clock) {
    this.#policies = policies
    this.#staleness = staleness
    this.#clock = clock
    policies.onChanged(() => this.#sweep())
  }

  track(response: ServerResponse, identity: Identity): void {
    const policy = this.#policies.current
    const { signature } = policy.grantsOf(identity.principal)
    const entry = { response, identity, signature, jwt: policy.jwt, index: this.#open.length }
    this.#open.push(entry)
    response.on('close', () => {
      const last = this.#open[entry.index] === entry ? this.#open.pop() : undefined
      if (last === undefined || last === entry) return
      last.index = entry.index
      this.#open[entry.index] = last
    })
    this.#schedule()
  }

  stop(): void {
    this.#open.length = 0
    this.#timer?.cancel()
  }

  #schedule(): void {
    if (this.#timer !== null || this.#open.length === 0) return
    const { isEnabled, staleMaxMs } = this.#policies.current
    if (!isEnabled && staleMaxMs === 0) return
    this.#timer = this.#clock.after(sweepMs, () => {
      this.#timer = null
      this.#sweep()
    })
  }

  #sweep(): void {
    for (const { response } of this.#open.filter((entry) => this.#isStale(entry))) {
      // A complete request without a response yet may be the revocation itself. It is closed later if it becomes a
      // stream.
      if (!response.writableEnded && (response.headersSent || !response.req.complete)) response.destroy()
    }
    this.#schedule()
  }

  #isStale({ response: { req }, identity, signature, jwt }: Open): boolean {
    const policy = this.#policies.current
    const { principal, keyHash, issuer, issued } = identity
    if (principal === null && policy.isEnabled) return true
    // A file key can gain roles while its stream is open.
    const current = issued ? issued.current() : keyHash === undefined ? principal : policy.principalOfKey(keyHash)
    if (current === undefined || policy.isRemoved(principal)) return true
    if (policy.barredIdOf(identity) !== undefined) return true
    if (issuer !== undefined && principal !== null && !isInRealm(principal, policy.jwt)) return true
    if (req.method !== 'GET' && !isEndless(req.headers['mcp-method'])) return false
    if (this.#staleness.isClosed) return true
    // The token's claims are gone, so only a new request can show its roles.
    if (issuer !== undefined && !issued && jwt !== policy.jwt && !sameValue(roleRules(jwt), roleRules(policy.jwt)))
      return true
    const expiresAt = issued?.expiresAt ?? principal?.expiresAt ?? Infinity
    return expiresAt <= this.#clock.now() || policy.grantsOf(current).signature !== signature
  }
}

type Open = {
  readonly response: ServerResponse
  readonly identity: Identity
  readonly signature: string
  readonly jwt: JwtConfig | null
  index: number
}

const sweepMs = 1000

function roleRules(jwt: JwtConfig | null): unknown {
  return jwt && [jwt.rolesClaim, jwt.roleMap ?? null, jwt.defaultRoles]
}
