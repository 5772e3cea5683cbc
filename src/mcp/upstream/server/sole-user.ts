import { callerKeys } from '../../../model/identity/caller.ts'
import type { Call } from '../../calls/call.ts'

/**
 * Tracks whether only one user has ever called a process. Over stdio, a question or a log message does not name its
 * call, and may be about a call that was cancelled or has returned. So it is not enough that only one user has a call
 * in flight.
 */
export class SoleUser {
  /** Undefined before the first call, and null once a second user has called. */
  #user: string | null | undefined

  get hasSeveral(): boolean {
    return this.#user === null
  }

  is(user: string): boolean {
    return this.#user === user
  }

  add(call: Call): void {
    if (this.#user === null) return
    const user = userOf(call)
    this.#user = this.#user === undefined || this.#user === user ? user : null
  }
}

/**
 * The caller's credential. Without authentication, each session counts as a user. So does each call of a stateless
 * client, which has no session or a new one (pooled-calls.ts).
 */
export function userOf({ context, origin, id }: Call): string {
  return callerKeys.process(context) ?? `anonymous+${origin?.session ?? id}`
}
