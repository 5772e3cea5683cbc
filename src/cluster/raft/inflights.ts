import type { Index } from './entry.ts'

/** The flow control window of one member: its unacknowledged append requests, oldest first. */
export class Inflights {
  #requests: { readonly upTo: Index; readonly bytes: number; readonly tick: number }[] = []
  #bytes = 0

  get isEmpty(): boolean {
    return this.#requests.length === 0
  }

  /** The last request may exceed `bytesMax`, so that an oversized one can be sent at all. */
  isFull(countMax: number, bytesMax: number): boolean {
    return this.#requests.length >= countMax || this.#bytes >= bytesMax
  }

  /** Whether at least `count` requests are in flight, and none of them is from before this tick. */
  hasOnlyNew(count: number, tick: number): boolean {
    return this.#requests.length >= count && this.#requests[0]?.tick === tick
  }

  /** Records a request whose last entry is `upTo`, which is higher than that of all earlier requests. */
  add(upTo: Index, bytes: number, tick: number): void {
    this.#requests.push({ upTo, bytes, tick })
    this.#bytes += bytes
  }

  /** Frees the requests that `match` acknowledges. */
  freeUpTo(match: Index): void {
    const kept = this.#requests.findIndex((request) => request.upTo > match)
    const freed = this.#requests.splice(0, kept === -1 ? this.#requests.length : kept)
    for (const request of freed) this.#bytes -= request.bytes
  }

  clear(): void {
    this.#requests = []
    this.#bytes = 0
  }
}
