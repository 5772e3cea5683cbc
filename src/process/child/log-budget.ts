import type { Clock } from '../../std/clock.ts'

/** Limits the log lines per second that a server can cause, and counts the suppressed ones. */
export class LogBudget {
  readonly #clock: Clock
  readonly #perSecond: number
  #windowStart = -Infinity
  #used = 0
  #suppressed = 0

  constructor(clock: Clock, perSecond: number) {
    this.#clock = clock
    this.#perSecond = perSecond
  }

  /**
   * Returns null if the line must be suppressed. Otherwise returns the number suppressed since the last logged line.
   */
  take(): number | null {
    const now = this.#clock.monotonic()
    if (now - this.#windowStart >= 1000) {
      this.#windowStart = now
      this.#used = 0
    }
    if (this.#used >= this.#perSecond) {
      this.#suppressed += 1
      return null
    }
    this.#used += 1
    const suppressed = this.#suppressed
    this.#suppressed = 0
    return suppressed
  }
}
