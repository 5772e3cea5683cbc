import type { KeyRange } from './module.ts'

/** A sorted set of strings, held in chunks so that inserts, deletes and scans stay cheap when they alternate. */
export class OrderedSet {
  /** No chunk is empty. */
  readonly #chunks: string[][] = []

  get first(): string | undefined {
    return this.#chunks[0]?.[0]
  }

  add(key: string): void {
    const { at, offset } = this.#seek((other) => other < key)
    const chunk = this.#chunks[at]
    if (chunk === undefined) return void this.#chunks.push([key])
    if (chunk[offset] === key) return
    chunk.splice(offset, 0, key)
    if (chunk.length > chunkLengthMax) this.#chunks.splice(at + 1, 0, chunk.splice(chunkLengthMax / 2))
  }

  delete(key: string): void {
    const { at, offset } = this.#seek((other) => other < key)
    const chunk = this.#chunks[at]
    if (chunk?.[offset] !== key) return
    chunk.splice(offset, 1)
    if (chunk.length === 0) this.#chunks.splice(at, 1)
  }

  scan({ prefix = '', after, limit = Infinity, reverse = false }: KeyRange = {}): string[] {
    let { at, offset } = this.#seek(
      reverse
        ? (key) => (key < prefix || key.startsWith(prefix)) && (after === undefined || key < after)
        : (key) => key < prefix || (after !== undefined && key <= after),
    )
    const step = reverse ? -1 : 1
    const keys: string[] = []
    for (offset -= reverse ? 1 : 0; keys.length < limit; offset += step) {
      if (this.#chunks[at]?.[offset] === undefined) {
        at += step
        offset = reverse ? (this.#chunks[at]?.length ?? 0) - 1 : 0
      }
      const key = this.#chunks[at]?.[offset]
      if (key === undefined || !key.startsWith(prefix)) break
      keys.push(key)
    }
    return keys
  }

  /** The position of the first key that is not before the target, or the end of the last chunk. */
  #seek(isBefore: (key: string) => boolean): { at: number; offset: number } {
    const found = partitionPoint(this.#chunks, (chunk) => isBefore(chunk[chunk.length - 1] as string))
    const at = Math.min(found, this.#chunks.length - 1)
    return { at, offset: partitionPoint(this.#chunks[at] ?? [], isBefore) }
  }
}

const chunkLengthMax = 256

function partitionPoint<Item>(items: readonly Item[], isBefore: (item: Item) => boolean): number {
  let low = 0
  let high = items.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isBefore(items[middle] as Item)) low = middle + 1
    else high = middle
  }
  return low
}
