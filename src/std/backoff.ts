import type { Random } from './random.ts'

/** Exponential backoff with full jitter: the nth delay is uniform in [min, min(max, min * 2^n)]. */
export class Backoff {
  readonly #limits: BackoffLimits
  readonly #random: Random
  #attempt = 0

  constructor(limits: BackoffLimits, random: Random) {
    this.#limits = limits
    this.#random = random
  }

  /** The number of delays since the last reset. */
  get attempt(): number {
    return this.#attempt
  }

  /** The next delay in ms. */
  next(): number {
    const { minMs, maxMs } = this.#limits
    const ceiling = Math.min(maxMs, minMs * 2 ** Math.min(this.#attempt, 30))
    this.#attempt += 1
    return minMs + this.#random.below(Math.max(1, Math.floor(ceiling - minMs) + 1))
  }

  reset(): void {
    this.#attempt = 0
  }
}

export type BackoffLimits = { minMs: number; maxMs: number }
