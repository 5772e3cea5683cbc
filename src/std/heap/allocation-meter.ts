import { constants, PerformanceObserver, type PerformanceEntry } from 'node:perf_hooks'
import { getHeapSpaceStatistics } from 'node:v8'

/**
 * Estimates the bytes that this thread allocates in its young generation, from how often that fills up. Objects that
 * survive a collection count twice. Node.js 20 has no counter of allocations, and its `GCProfiler` holds more and more
 * native memory if it is restarted often.
 */
export class AllocationMeter {
  readonly #observer: PerformanceObserver
  #collections = 0
  #usedBytes = youngGeneration().usedBytes

  /** `onCollected` is called soon after each garbage collection. */
  constructor(onCollected: () => void = () => undefined) {
    this.#observer = new PerformanceObserver((list) => {
      this.#count(list.getEntries())
      onCollected()
    })
    this.#observer.observe({ type: 'gc' })
  }

  /** The bytes since the last call. Omits those before the first collection, whose number is unknown. */
  take(): number {
    this.#count(this.#observer.takeRecords())
    const collections = this.#collections
    this.#collections = 0
    const usedBefore = this.#usedBytes
    const { usedBytes, capacityBytes } = youngGeneration()
    this.#usedBytes = usedBytes
    if (collections === 0) return Math.max(0, usedBytes - usedBefore)
    return (collections - 1) * capacityBytes + usedBytes
  }

  stop(): void {
    this.#observer.disconnect()
  }

  #count(entries: readonly PerformanceEntry[]): void {
    for (const entry of entries as readonly GcEntry[])
      if (entry.detail.kind === constants.NODE_PERFORMANCE_GC_MINOR) this.#collections += 1
  }
}

type GcEntry = PerformanceEntry & { readonly detail: { readonly kind: number } }

export function youngGeneration(): { readonly usedBytes: number; readonly capacityBytes: number } {
  const space = getHeapSpaceStatistics().find(({ space_name: name }) => name === 'new_space')
  const usedBytes = space?.space_used_size ?? 0
  return { usedBytes, capacityBytes: usedBytes + (space?.space_available_size ?? 0) }
}
