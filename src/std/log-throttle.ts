import type { Clock } from './clock.ts'

/** Limits a frequent log event to one line per second, and counts the occurrences in between. */
export class LogThrottle {
  readonly #clock: Pick<Clock, 'monotonic'>
  #quietUntilMs = -Infinity
  #unlogged = 0

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  /** Records an occurrence. Returns the count to log now, including this one, or null to log nothing. */
  count(): number | null {
    this.#unlogged += 1
    const nowMs = this.#clock.monotonic()
    if (nowMs < this.#quietUntilMs) return null
    this.#quietUntilMs = nowMs + intervalMs
    const count = this.#unlogged
    this.#unlogged = 0
    return count
  }
}

const intervalMs = 1000
