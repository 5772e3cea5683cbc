/**
 * A Map for entries that are added and deleted thousands of times per second.
 *
 * V8 replaces a Map's table when it fills with deleted entries. The old table keeps its contents and links to the new
 * one. Once a table reaches the old generation, every value in the later tables is copied twice and retained until a
 * full collection. This map stores values in cells and clears the cell on delete, so the values can be collected.
 */
export class ChurningMap<Key, Value> {
  readonly #cells = new Map<Key, Cell<Value>>()

  get size(): number {
    return this.#cells.size
  }

  has(key: Key): boolean {
    return this.#cells.has(key)
  }

  get(key: Key): Value | undefined {
    return this.#cells.get(key)?.value
  }

  set(key: Key, value: Value): void {
    const cell = this.#cells.get(key)
    if (cell === undefined) this.#cells.set(key, { value })
    else cell.value = value
  }

  delete(key: Key): boolean {
    const cell = this.#cells.get(key)
    if (cell === undefined) return false
    cell.value = undefined
    return this.#cells.delete(key)
  }

  clear(): void {
    for (const key of this.#cells.keys()) this.delete(key)
  }

  /** In insertion order. As with a Map, entries may be added and deleted during iteration. */
  *entries(): Generator<[Key, Value]> {
    for (const [key, { value }] of this.#cells) if (value !== undefined) yield [key, value]
  }

  *values(): Generator<Value> {
    for (const [, value] of this.entries()) yield value
  }
}

type Cell<Value> = { value: Value | undefined }
