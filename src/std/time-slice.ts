import { setImmediate as afterIo } from 'node:timers/promises'
import type { Clock } from './clock.ts'

/** Splits long work into slices of a few milliseconds, and yields to the event loop between them. */
export class TimeSlice {
  readonly #clock: Clock
  #startedAt: number
  #longestMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#startedAt = clock.monotonic()
  }

  /** The longest time that the work blocked the event loop. */
  get longestMs(): number {
    return this.#longestMs
  }

  /** Await this after each small step. It yields to the event loop once the slice is used up. */
  yieldIfDue(): Promise<void> | undefined {
    const sliceMs = this.#clock.monotonic() - this.#startedAt
    this.#longestMs = Math.max(this.#longestMs, sliceMs)
    return sliceMs < sliceMsMax ? undefined : this.#yield()
  }

  async #yield(): Promise<void> {
    await afterIo()
    this.#startedAt = this.#clock.monotonic()
  }
}

/** A slice ends with the first step that finishes after this time. */
const sliceMsMax = 4
