/** A cache with a size limit that evicts the least recently used entries. */
export class ValueCache<Value> {
  readonly #entries = new Map<string, { value: Value; bytes: number }>()
  readonly #bytesMax: number
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  get(key: string, build: () => { value: Value; bytes: number }): Value {
    const entry = this.#entries.get(key) ?? build()
    this.delete(key)
    this.#bytes += entry.bytes
    for (const oldest of this.#entries.keys()) {
      if (this.#bytes <= this.#bytesMax) break
      this.delete(oldest)
    }
    this.#entries.set(key, entry)
    return entry.value
  }

  delete(key: string): void {
    this.#bytes -= this.#entries.get(key)?.bytes ?? 0
    this.#entries.delete(key)
  }
}
