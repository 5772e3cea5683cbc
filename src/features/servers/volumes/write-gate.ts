/**
 * A checkpoint of a volume should not catch a call halfway through its writes. This gate works like a read-write lock:
 * any number of writing calls may pass together. A checkpoint closes the gate, waits for those that are inside, and
 * opens it again. A call that waits for its user's answer does not count, because that can take minutes.
 */

type Writer = { readonly since: number }

export class WriteGate {
  /** Oldest first. */
  readonly #writers = new Set<Writer>()
  /** For each open question, the writers that may have asked it. */
  readonly #questions = new Set<ReadonlySet<Writer>>()
  #reopened: PromiseWithResolvers<void> | null = null
  #fewer: PromiseWithResolvers<void> | null = null

  get hasWriters(): boolean {
    return this.#mayWrite(this.#writers)
  }

  /** When the oldest writer began. Infinity if there is none. */
  get busySince(): number {
    return this.hasWriters ? (this.#writers.values().next().value?.since ?? Infinity) : Infinity
  }

  /** Null while the gate is open. */
  get reopened(): Promise<void> | null {
    return this.#reopened?.promise ?? null
  }

  /** Adds a writer, even if the gate is closed. Returns the function that removes it. */
  enter(since: number): () => void {
    const writer = { since }
    this.#writers.add(writer)
    return () => {
      this.#writers.delete(writer)
      this.#noteFewer()
    }
  }

  /** One of the present writers has asked its user. Returns the function that makes it count again. */
  ask(): () => void {
    const askers = new Set(this.#writers)
    this.#questions.add(askers)
    this.#noteFewer()
    return () => void this.#questions.delete(askers)
  }

  /** Resolves when the present writers have left, or wait for answers. */
  async passed(): Promise<void> {
    const present = new Set(this.#writers)
    while (this.#mayWrite(present.intersection(this.#writers))) await (this.#fewer ??= Promise.withResolvers()).promise
  }

  /** A question does not name its call, so each stands for any one of the writers that it has found. */
  #mayWrite(writers: ReadonlySet<Writer>): boolean {
    if (this.#questions.size === 0) return writers.size > 0
    const unmatched = new Set(writers)
    for (const askers of this.#questions) {
      const [asker] = askers.intersection(unmatched)
      if (asker !== undefined) unmatched.delete(asker)
    }
    return unmatched.size > 0
  }

  #noteFewer(): void {
    this.#fewer?.resolve()
    this.#fewer = null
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
