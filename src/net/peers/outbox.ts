import type { Clock, Timer } from '../../std/clock.ts'

/**
 * Queues frames for one peer when its send buffer is full, so that they are neither reordered nor lost while the link
 * is up. Each frame brings its own queue limit, so droppable frames never crowd out essential ones. Call `clear` when
 * the link closes.
 */
export class Outbox {
  readonly #options: OutboxOptions
  #waiting: { type: number; payload: Uint8Array }[] = []
  #bytes = 0
  #timer: Timer | null = null

  constructor(options: OutboxOptions) {
    this.#options = options
  }

  /** Returns false if the queue would exceed `bytesMax`. */
  push(type: number, payload: Uint8Array, bytesMax: number): boolean {
    if (this.#waiting.length === 0 && this.#options.send(type, payload)) return true
    if (this.#bytes + payload.length > bytesMax) return false
    this.#waiting.push({ type, payload })
    this.#bytes += payload.length
    this.#retryLater()
    return true
  }

  clear(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#waiting = []
    this.#bytes = 0
  }

  #retryLater(): void {
    this.#timer ??= this.#options.clock.after(retryMs, () => {
      this.#timer = null
      this.#flush()
    })
  }

  #flush(): void {
    let sent = 0
    for (const frame of this.#waiting) {
      if (!this.#options.send(frame.type, frame.payload)) break
      this.#bytes -= frame.payload.length
      sent += 1
    }
    this.#waiting.splice(0, sent)
    if (this.#waiting.length > 0) this.#retryLater()
  }
}

export type OutboxOptions = {
  readonly send: (type: number, payload: Uint8Array) => boolean
  readonly clock: Clock
}

/** Short compared with a call, long compared with an event loop iteration. */
const retryMs = 5
