import { createHistogram } from 'node:perf_hooks'

/**
 * Measures this thread's event loop delay. It samples only ten times a second, because each sample wakes an idle
 * process, so it may underreport or miss shorter stalls. Node's `monitorEventLoopDelay` is not used because it misses
 * stalls that begin shortly after it was read.
 */
export class LoopDelay {
  readonly #histogram = createHistogram()
  #timer: NodeJS.Timeout | null = null
  #dueMs = 0

  start(): void {
    if (this.#timer === null) this.#arm(performance.now())
  }

  stop(): void {
    if (this.#timer !== null) clearTimeout(this.#timer)
    this.#timer = null
  }

  /** The delays since the last call, in ms. All zero if there was no sample. */
  take(): { readonly meanMs: number; readonly p50Ms: number; readonly p99Ms: number; readonly maxMs: number } {
    const histogram = this.#histogram
    if (histogram.count === 0) return { meanMs: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 }
    const p50 = histogram.percentile(50)
    const p99 = histogram.percentile(99)
    const { mean, max } = histogram
    histogram.reset()
    return { meanMs: mean / 1000, p50Ms: p50 / 1000, p99Ms: p99 / 1000, maxMs: max / 1000 }
  }

  #sample(): void {
    const nowMs = performance.now()
    // In microseconds. The histogram accepts only positive integers.
    this.#histogram.record(Math.max(1, Math.round((nowMs - this.#dueMs) * 1000)))
    this.#arm(nowMs)
  }

  /** Samples fall on multiples of the interval, as gossip ticks do, so that one wake-up serves all of them. */
  #arm(nowMs: number): void {
    this.#dueMs = (Math.round(nowMs / sampleIntervalMs) + 1) * sampleIntervalMs
    this.#timer = setTimeout(() => this.#sample(), this.#dueMs - nowMs).unref()
  }
}

const sampleIntervalMs = 100
