/**
 * Accumulates chunks of bytes. Chunks are merged in batches to keep memory close to their total length, because each
 * costs a few hundred bytes of overhead and keeps alive the whole block that it was read into.
 */
export class Pieces {
  #joined: Buffer[] = []
  #small: Buffer[] = []
  #length = 0

  get length(): number {
    return this.#length
  }

  add(piece: Buffer): void {
    this.#small.push(piece)
    this.#length += piece.length
    if (this.#small.length === joinedAtOnce) this.#join()
  }

  /** Returns all bytes and empties the buffer. A single chunk is not copied. */
  take(): Buffer {
    const [first] = this.#small
    const isSingle = this.#joined.length === 0 && this.#small.length === 1 && first !== undefined
    const bytes = isSingle ? first : Buffer.concat([...this.#joined, ...this.#small], this.#length)
    this.clear()
    return bytes
  }

  clear(): void {
    this.#joined = []
    this.#small = []
    this.#length = 0
  }

  #join(): void {
    this.#joined.push(Buffer.concat(this.#small))
    this.#small = []
  }
}

const joinedAtOnce = 256
