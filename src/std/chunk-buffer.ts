/**
 * Accumulates chunks of bytes. Chunks are merged in batches to keep memory close to their total length, because each
 * costs a few hundred bytes of overhead and keeps alive the whole block that it was read into.
 */
export class ChunkBuffer {
  #merged: Buffer[] = []
  #recent: Buffer[] = []
  #length = 0

  get length(): number {
    return this.#length
  }

  add(chunk: Buffer): void {
    this.#recent.push(chunk)
    this.#length += chunk.length
    if (this.#recent.length === mergeBatchSize) this.#merge()
  }

  /** Returns all bytes and empties the buffer. A single chunk is not copied. */
  take(): Buffer {
    const [first] = this.#recent
    const isSingle = this.#merged.length === 0 && this.#recent.length === 1 && first !== undefined
    const bytes = isSingle ? first : Buffer.concat([...this.#merged, ...this.#recent], this.#length)
    this.clear()
    return bytes
  }

  clear(): void {
    this.#merged = []
    this.#recent = []
    this.#length = 0
  }

  #merge(): void {
    this.#merged.push(Buffer.concat(this.#recent))
    this.#recent = []
  }
}

const mergeBatchSize = 256
