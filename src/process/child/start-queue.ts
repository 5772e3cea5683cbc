/**
 * Spawning blocks the thread until the child calls exec, which can take most of a second on a busy machine. Each spawn
 * therefore gets its own turn of the event loop, so that peers and clients are served in between.
 */
export class StartQueue {
  readonly #waiting = new Set<() => void>()
  #next: NodeJS.Immediate | null = null

  /** Queues a start. Returns a function that cancels it. */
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
