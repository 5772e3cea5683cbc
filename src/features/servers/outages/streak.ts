import type { OutageRule } from './reports.ts'

/** Of older failures, one time is kept for each period of this length. */
const resolutionMs = 1000

/**
 * The failures on this node since its last success. It forgets those that the rule no longer needs, so that an old
 * success on another node cannot disprove an outage for ever.
 */
export class Streak {
  readonly #rule: OutageRule
  /** Oldest first. The last `failuresMin` are complete. */
  readonly #times: number[] = []

  constructor(rule: OutageRule) {
    this.#rule = rule
  }

  get since(): number {
    return this.#timeAt(0)
  }

  get lastAt(): number {
    return this.#timeAt(-1)
  }

  /** Counts up to `failuresMin`. */
  get failures(): number {
    return Math.min(this.#times.length, this.#rule.failuresMin)
  }

  get isOutage(): boolean {
    return this.#times.length >= this.#rule.failuresMin && this.lastAt - this.since >= this.#rule.durationMinMs
  }

  add(now: number): void {
    const { failuresMin, successKeptMs } = this.#rule
    const times = this.#times
    times.push(now)
    const newestOld = times.length - failuresMin - 1
    if (newestOld > 0 && this.#timeAt(newestOld) - this.#timeAt(newestOld - 1) < resolutionMs)
      times.splice(newestOld, 1)
    while (times.length > failuresMin && now - this.#timeAt(1) >= successKeptMs) times.shift()
  }

  #timeAt(index: number): number {
    return this.#times.at(index) ?? 0
  }
}
