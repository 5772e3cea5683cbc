import type { SessionId } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'

/**
 * A stdio server's log messages do not name a request. One that arrives during a call may be about somebody else's
 * earlier call, and must not be shown to this caller then. This class tracks whether that is possible.
 */
export class LogAttribution {
  readonly #clock: Clock
  #firstPrincipal: string | undefined
  #hasSeveralPrincipals = false
  /** Without authentication, only sessions tell users apart. */
  #hasAnonymousCalls = false
  /** The newest work that outlived its call. A null session matches no other. */
  #lingering: { readonly session: SessionId | null; readonly until: number } | null = null
  /** The same deadline for the work of all other sessions. */
  #othersUntil = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `principal` is the key of the caller's credential, because a name can pass to another person. */
  started(principal: string | undefined): void {
    this.#firstPrincipal ??= principal
    if (principal === undefined) this.#hasAnonymousCalls = true
    else if (principal !== this.#firstPrincipal) this.#hasSeveralPrincipals = true
  }

  /** A call timed out, was cancelled or became a task, so the server may keep working on it. */
  lingers(session: SessionId | null): void {
    const last = this.#lingering
    if (last !== null && last.session !== session) this.#othersUntil = last.until
    this.#lingering = { session, until: this.#clock.monotonic() + lingerMs }
  }

  /**
   * Whether a log message may go to this session. A server can log about a finished call at any later time, so after
   * two principals have used the server the answer is always no.
   */
  allows(session: SessionId | null): boolean {
    if (this.#hasSeveralPrincipals) return false
    const last = this.#lingering
    if (last === null || !this.#hasAnonymousCalls) return true
    const until = session !== null && session === last.session ? this.#othersUntil : last.until
    return this.#clock.monotonic() >= until
  }
}

const lingerMs = 600_000
