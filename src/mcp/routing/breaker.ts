import type { CircuitBreakerPolicy } from '../../model/server/configured-server.ts'

/** A circuit breaker for one replica. Time is an argument, so an open breaker needs no timer. */
export class Breaker {
  #retryAtMs: number | null = null
  #failures = 0
  #hardFailures = 0
  #successes = 0
  #trials = 0
  /** Changes with every transition, so that a call begun in one state does not count in the next. */
  #epoch = 0
  #isProvoked = false

  state(nowMs: number): BreakerState {
    if (this.#retryAtMs === null) return 'closed'
    return nowMs < this.#retryAtMs ? 'open' : 'half-open'
  }

  /** When test calls are allowed again; null while closed. */
  get retryAtMs(): number | null {
    return this.#retryAtMs
  }

  /** Whether the breaker is open only because of failures that a client can provoke. */
  get isProvoked(): boolean {
    return this.#isProvoked
  }

  allows(policy: CircuitBreakerPolicy, nowMs: number): boolean {
    if (this.#retryAtMs === null || !policy.enabled) return true
    return nowMs >= this.#retryAtMs && this.#trials < policy.halfOpenMaxCalls
  }

  /** Registers a call and returns the ticket for `end`. */
  begin(): number {
    if (this.#retryAtMs !== null) this.#trials += 1
    return this.#epoch
  }

  /** Returns the new state if the call changed it. */
  end(ticket: number, verdict: Verdict, policy: CircuitBreakerPolicy, nowMs: number): BreakerState | null {
    if (ticket !== this.#epoch) return null
    const isTrial = this.#retryAtMs !== null
    if (isTrial) this.#trials -= 1
    if (!policy.enabled) return isTrial ? this.close() : null
    if (verdict === 'neutral') return null
    if (verdict === 'success') {
      this.#failures = 0
      this.#hardFailures = 0
      if (!isTrial) return null
      this.#successes += 1
      return this.#successes >= policy.successThreshold ? this.close() : null
    }
    this.#failures += 1
    if (verdict === 'failure') this.#hardFailures += 1
    if (!isTrial && this.#failures < policy.failureThreshold) return null
    this.#enter(nowMs + policy.recoveryTimeoutMs)
    this.#isProvoked = isTrial ? verdict !== 'failure' : this.#hardFailures < policy.failureThreshold
    return 'open'
  }

  /** Keeps the failure count, so a replica that is readmitted early is ejected by its next failure. */
  close(): 'closed' {
    this.#enter(null)
    return 'closed'
  }

  #enter(retryAtMs: number | null): void {
    this.#retryAtMs = retryAtMs
    this.#epoch += 1
    this.#successes = 0
    this.#trials = 0
    this.#isProvoked = false
  }
}

export type BreakerState = 'closed' | 'open' | 'half-open'

/** What an outcome says about its replica. A `provokable` failure is one that a client can cause at will. */
export type Verdict = 'success' | 'failure' | 'provokable' | 'neutral'
