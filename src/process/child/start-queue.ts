/**
 * Spawning blocks the thread until the child calls exec, which can take most of a second on a busy machine. Each spawn
 * therefore gets its own event loop tick, so that peers and clients are served in between.
 *
 * While `shouldPause` holds, spawns are also spaced in time, so that priorities can be set as fast as processes appear.
 */
export class StartQueue {
  readonly #waiting = new Set<() => void>()
  readonly #shouldPause: () => boolean
  #isArmed = false

  constructor(shouldPause: () => boolean = () => false) {
    this.#shouldPause = shouldPause
  }

  /** Queues a start. Returns a function that cancels it. */
  take(start: () => void): () => void {
    this.#waiting.add(start)
    this.#arm()
    return () => void this.#waiting.delete(start)
  }

  #arm(): void {
    if (this.#isArmed || this.#waiting.size === 0) return
    this.#isArmed = true
    if (this.#shouldPause()) setTimeout(() => this.#startNext(), pauseMs)
    else setImmediate(() => this.#startNext())
  }

  #startNext(): void {
    this.#isArmed = false
    const [start] = this.#waiting
    if (start === undefined) return
    this.#waiting.delete(start)
    this.#arm()
    start()
  }
}

const pauseMs = 200
