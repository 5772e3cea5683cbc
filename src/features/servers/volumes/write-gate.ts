/**
 * A checkpoint of a volume should not catch a call halfway through its writes. This gate works like a read-write lock:
 * any number of writing calls may pass together. A checkpoint closes the gate, waits for those that are inside, and
 * opens it again.
 */

export class WriteGate {
  /** Oldest first. */
  readonly #writers = new Set<{ readonly since: number; readonly left: PromiseWithResolvers<void> }>()
  #reopened: PromiseWithResolvers<void> | null = null

  get hasWriters(): boolean {
    return this.#writers.size > 0
  }

  /** When the oldest writer began. Infinity if there is none. */
  get busySince(): number {
    return this.#writers.values().next().value?.since ?? Infinity
  }

  /** Null while the gate is open. */
  get reopened(): Promise<void> | null {
    return this.#reopened?.promise ?? null
  }

  /** Adds a writer, even if the gate is closed. Returns the function that removes it. */
  enter(since: number): () => void {
    const writer = { since, left: Promise.withResolvers<void>() }
    this.#writers.add(writer)
    return () => {
      this.#writers.delete(writer)
      writer.left.resolve()
    }
  }

  /** Adds a writer that counts as slow from the start, so that calls that change nothing need not wait for it. */
  enterAsSlow(): () => void {
    return this.enter(-Infinity)
  }

  /** Resolves when the present writers have left. */
  passed(): Promise<unknown> {
    return Promise.all(Array.from(this.#writers, ({ left }) => left.promise))
  }

  /** Asks new writers to wait. */
  close(): void {
    this.#reopened ??= Promise.withResolvers()
  }

  open(): void {
    this.#reopened?.resolve()
    this.#reopened = null
  }
}
