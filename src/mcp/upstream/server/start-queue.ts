/**
 * Starting a process blocks the thread until the child runs its program: on a busy machine for a good part of a second. So each
 * start has a turn of the event loop to itself, and what other nodes and clients say is heard in between, however many sessions
 * want a process at once.
 */
export class StartQueue {
  readonly #waiting = new Set<() => void>()
  #next: NodeJS.Immediate | null = null

  /** Answers how to take it back. */
  take(start: () => void): () => void {
    this.#waiting.add(start)
    this.#arm()
    return () => void this.#waiting.delete(start)
  }

  #arm(): void {
    if (this.#next !== null || this.#waiting.size === 0) return
    this.#next = setImmediate(() => {
      this.#next = null
      const [start] = this.#waiting
      if (start === undefined) return
      this.#waiting.delete(start)
      this.#arm()
      start()
    })
  }
}
