import type { Index } from './entry.ts'

/** The flow control window of one member: its unacknowledged append requests, oldest first. */
export class Inflights {
  #requests: { readonly upTo: Index; readonly bytes: number }[] = []
  #bytes = 0

  get isEmpty(): boolean {
    return this.#requests.length === 0
  }

  /** The last request may exceed `bytesMax`, so that an oversized one can be sent at all. */
  isFull(countMax: number, bytesMax: number): boolean {
    return this.#requests.length >= countMax || this.#bytes >= bytesMax
  }

  /** Records a request whose last entry is `upTo`, which is higher than that of all earlier requests. */
  add(upTo: Index, bytes: number): void {
    this.#requests.push({ upTo, bytes })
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
