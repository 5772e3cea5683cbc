/**
 * Decides when a node repeats a message of its own that an HTTP server has put off, such as a step of the handshake or
 * a page of a listing. Starting the handshake anew would use up a rate limit before it reached that message again.
 */
import { asksToWait, type ErrorStatus } from '../../../model/requested-wait.ts'
import { Backoff } from '../../../std/backoff.ts'
import type { Random } from '../../../std/random.ts'

/** How long one message waits in total. */
export const repeatWaitMaxMs = 60_000

export class RepeatDelays {
  readonly #backoff: Backoff
  readonly #putOff: ((refusal: ErrorStatus) => void) | undefined
  #totalMs = 0

  /** `putOff` hears of every wait, including one that is too long. */
  constructor(random: Random, putOff?: (refusal: ErrorStatus) => void) {
    this.#backoff = new Backoff({ minMs: 500, maxMs: 8000 }, random)
    this.#putOff = putOff
  }

  /** Null: the message is not repeated. */
  next(refusal: ErrorStatus | null): number | null {
    if (refusal === null || !asksToWait(refusal)) return null
    this.#putOff?.(refusal)
    const delayMs = Math.max(refusal.retryAfterMs ?? 0, this.#backoff.next())
    this.#totalMs += delayMs
    return this.#totalMs > repeatWaitMaxMs ? null : delayMs
  }
}
