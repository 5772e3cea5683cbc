/** Holds the newest items up to a capacity. */
export class Ring<Item> {
  #items: Item[] = []
  #capacity: number
  /** The index of the oldest item. */
  #start = 0
  #evicted: Item | undefined

  constructor(capacity: number) {
    this.#capacity = capacity
  }

  /** The item that was last pushed out. */
  get evicted(): Item | undefined {
    return this.#evicted
  }

  push(item: Item): void {
    if (this.#items.length < this.#capacity) return void this.#items.push(item)
    this.#evicted = this.#items[this.#start]
    this.#items[this.#start] = item
    this.#start = (this.#start + 1) % this.#capacity
  }

  /** Oldest first. */
  toArray(): Item[] {
    return [...this.#items.slice(this.#start), ...this.#items.slice(0, this.#start)]
  }

  resize(capacity: number): void {
    const items = this.toArray()
    this.#evicted = items.at(-capacity - 1) ?? this.#evicted
    this.#items = items.slice(-capacity)
    this.#start = 0
    this.#capacity = capacity
  }
}
