import type { ServerResponse } from 'node:http'
import type { Clock } from '../../../std/clock.ts'

/** Counts the work in flight on this node: client requests and calls forwarded by other nodes. */
export class ActiveWork {
  readonly #clock: Pick<Clock, 'monotonic'>
  #active = 0
  #lastEndMs = -Infinity
  #listener: (() => void) | null = null

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  get active(): number {
    return this.#active
  }

  /** In monotonic time. -Infinity if nothing has ended yet. */
  get lastEndMs(): number {
    return this.#lastEndMs
  }

  begin(): void {
    this.#active += 1
  }

  end(): void {
    this.#active -= 1
    this.#lastEndMs = this.#clock.monotonic()
    this.#listener?.()
  }

  async during<T>(work: () => Promise<T>): Promise<T> {
    this.begin()
    try {
      return await work()
    } finally {
      this.end()
    }
  }

  /** Counts a request until its response is complete or its client disconnects. */
  beginUntilClosed(answer: Pick<ServerResponse, 'on'>): void {
    this.begin()
    answer.on('close', () => this.end())
  }

  /** The listener is called whenever work ends. Null removes it. */
  listen(listener: (() => void) | null): void {
    this.#listener = listener
  }
}
