/**
 * Virtual time. The loop lets all promises and immediates settle, and then fires the timers of the next millisecond
 * that has any. Nothing else moves, so the order of all work follows from the seed.
 */
import { Random } from '../../../src/std/random.ts'

type Entry = { readonly at: number; readonly order: number; fire: (() => void) | null }

/** Wall time at the start of every simulation. */
const epochMs = Date.UTC(2030, 0, 1)

let latestRun = {}

export class Time {
  /** Milliseconds since the start. */
  elapsed = 0
  /** Errors that would have ended a node's process, and real resources that the run has used. */
  readonly crashes: string[] = []
  readonly #heap: Entry[] = []
  #order = 0

  get wall(): number {
    return epochMs + this.elapsed
  }

  after(ms: number, fire: () => void) {
    const entry: Entry = { at: this.elapsed + Math.max(0, Math.ceil(ms)), order: (this.#order += 1), fire }
    const heap = this.#heap
    let index = heap.length
    for (let parent; index > 0 && isBefore(entry, heap[(parent = (index - 1) >> 1)]); index = parent)
      heap[index] = heap[parent]
    heap[index] = entry
    return { cancel: () => void (entry.fire = null) }
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.after(ms, resolve))
  }

  /** Resolves with the probe's first truthy result, or with undefined once the time is up. */
  async until<Value>(probe: () => Value | Promise<Value>, withinMs = 120_000, everyMs = 200) {
    for (const end = this.elapsed + withinMs; ; await this.sleep(everyMs)) {
      const value = await probe()
      if (value) return value
      if (this.elapsed >= end) return undefined
    }
  }

  /**
   * Moves time until the work has ended. With `isSealed`, a real timer, socket or file request counts as a crash: it
   * would make the run depend on the machine. A test runner has those of its own.
   */
  run<Value>(work: () => Promise<Value>, { isSealed = false } = {}): Promise<Value> {
    let isOver = false
    // A test that has timed out must not keep the next one's time from moving.
    const own = (latestRun = {})
    const usual = isSealed ? process.getActiveResourcesInfo() : null
    const step = (): void => {
      if (isOver || latestRun !== own) return
      const resources = process.getActiveResourcesInfo()
      if (!resources.includes('Immediate')) {
        if (usual !== null && resources.length > usual.length && this.crashes.length === 0)
          this.crashes.push(`something bypasses the node's ports and uses a real ${resources.join(', ')}`)
        this.#advance()
      }
      setImmediate(step)
    }
    setImmediate(step)
    return work().finally(() => (isOver = true))
  }

  /** Each timer gets an immediate, so that promises settle between two timers as they do in Node.js. */
  #advance(): void {
    const heap = this.#heap
    while (heap[0]?.fire === null) this.#pop()
    if (heap.length === 0) return
    this.elapsed = heap[0].at
    while (heap[0]?.at === this.elapsed) {
      const entry = this.#pop()
      if (entry.fire !== null) setImmediate(this.#fire, entry)
    }
  }

  readonly #fire = (entry: Entry): void => {
    try {
      entry.fire?.()
    } catch (error) {
      this.crashes.push(error.stack)
    }
  }

  #pop(): Entry {
    const heap = this.#heap
    const [first] = heap
    const last = heap.pop()
    if (heap.length === 0) return first
    let index = 0
    for (let child = 1; child < heap.length; index = child, child = 2 * index + 1) {
      if (child + 1 < heap.length && isBefore(heap[child + 1], heap[child])) child += 1
      if (!isBefore(heap[child], last)) break
      heap[index] = heap[child]
    }
    heap[index] = last
    return first
  }
}

const isBefore = (a: Entry, b: Entry): boolean => a.at < b.at || (a.at === b.at && a.order < b.order)

/** Takes its secrets from the seed too. */
export class SeededRandom extends Random {
  override bytes(count: number): Buffer {
    return Buffer.from(Array.from({ length: count }, () => this.below(256)))
  }

  override uuid(): string {
    return this.bytes(16)
      .toString('hex')
      .replace(/^(.{8})(.{4}).(.{3}).(.{3})/, '$1-$2-4$3-8$4-')
  }

  pick<Value>(values: readonly Value[]): Value {
    return values[this.below(values.length)]
  }

  between(low: number, high: number): number {
    return low + this.below(high - low + 1)
  }

  /** An independent stream. */
  fork(): SeededRandom {
    return new SeededRandom(this.uint32())
  }
}
