import type { Clock } from './clock.ts'

/** A bounded Map whose entries expire `keptMs` after they were set. Beyond `max` entries, the oldest is evicted. */
export class ExpiringMap<Key, Value> {
  readonly #options: ExpiringMapOptions
  /** Ordered by the time of the last `set`, oldest first. */
  readonly #entries = new Map<Key, { readonly value: Value; readonly untilMs: number }>()

  constructor(options: ExpiringMapOptions) {
    this.#options = options
  }

  get(key: Key): Value | undefined {
    this.#evict()
    return this.#entries.get(key)?.value
  }

  set(key: Key, value: Value): void {
    const { clock, keptMs } = this.#options
    this.#entries.delete(key)
    this.#entries.set(key, { value, untilMs: clock.monotonic() + keptMs })
    this.#evict()
  }

  delete(key: Key): void {
    this.#entries.delete(key)
  }

  /** Oldest first. As with a Map, entries may be deleted during iteration. */
  *entries(): Generator<[Key, Value]> {
    this.#evict()
    for (const [key, { value }] of this.#entries) yield [key, value]
  }

  #evict(): void {
    const { clock, max } = this.#options
    for (const [key, { untilMs }] of this.#entries) {
      if (this.#entries.size <= max && untilMs > clock.monotonic()) break
      this.#entries.delete(key)
    }
  }
}

export type ExpiringMapOptions = {
  readonly clock: Pick<Clock, 'monotonic'>
  readonly max: number
  readonly keptMs: number
}
