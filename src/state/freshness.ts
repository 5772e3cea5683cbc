import type { Clock } from '../std/clock.ts'

/**
 * How long ago a node last proved that its state was current. The proof is a linearizable read, and it holds for the
 * moment at which that read began.
 *
 * The monotonic clock may stand still while a machine is suspended, and the wall clock may be set back. The age is the
 * larger of their two readings, so either fault can only make the state look older.
 */
export class Freshness {
  readonly #clock: Clocks
  #monotonic = -Infinity
  #wall = -Infinity

  constructor(clock: Clocks) {
    this.#clock = clock
  }

  /** Infinity before the first confirmation. */
  get ageMs(): number {
    return Math.max(this.#clock.monotonic() - this.#monotonic, this.#systemNow() - this.#wall)
  }

  /** Rejects if the read does, and then changes nothing. Confirmations must not overlap. */
  async confirm(read: () => Promise<unknown>): Promise<void> {
    const monotonic = this.#clock.monotonic()
    const wall = this.#systemNow()
    await read()
    this.#monotonic = monotonic
    this.#wall = wall
  }

  /** The cluster's time would hide a suspension until peers have confirmed it. */
  #systemNow(): number {
    return this.#clock.systemNow?.() ?? this.#clock.now()
  }
}

type Clocks = Pick<Clock, 'now' | 'systemNow' | 'monotonic'>
