/**
 * Lets the event loop run between costly iterations. One commit can wake thousands of runs, whose iterations would
 * otherwise add up.
 */
import type { RuntimeOptions } from '../runtime/options.ts'

const sliceMs = 20

export class TurnPacer {
  /** Set while no iteration may start. Check it again after it has resolved. */
  resting: Promise<void> | undefined
  readonly #options: Pick<RuntimeOptions, 'clock' | 'defer'>
  #spentMs = 0

  constructor(options: Pick<RuntimeOptions, 'clock' | 'defer'>) {
    this.#options = options
  }

  /** Does one costly piece of work, after the pieces that wait before it. */
  async run<Result>(work: () => Result): Promise<Result> {
    while (this.resting !== undefined) await this.resting
    return this.measure(work)
  }

  measure<Result>(turn: () => Result): Result {
    const { clock } = this.#options
    const startedAt = clock.monotonic()
    try {
      return turn()
    } finally {
      this.#spentMs += clock.monotonic() - startedAt
      if (this.#spentMs >= sliceMs) this.resting ??= this.#rest()
    }
  }

  /** A new connection takes one round of the event loop to be accepted, and another to be read. */
  async #rest(): Promise<void> {
    for (let round = 0; round < 3; round++) await new Promise<void>((resolve) => this.#options.defer(resolve))
    this.#spentMs = 0
    this.resting = undefined
  }
}
