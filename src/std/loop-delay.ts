import { createHistogram } from 'node:perf_hooks'

/**
 * How late the event loop of this thread runs its timers. It looks ten times a second, since each look wakes a quiet process:
 * what blocks the loop for less than that is seen in part, or not. Node's own `monitorEventLoopDelay` sees nothing of what
 * begins soon after it was read.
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

  /** Since it was last taken, ms; 0 where there was no look. */
  take(): { readonly meanMs: number; readonly p50Ms: number; readonly p99Ms: number; readonly maxMs: number } {
    const histogram = this.#histogram
    if (histogram.count === 0) return { meanMs: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 }
    const [p50, p99] = [histogram.percentile(50), histogram.percentile(99)]
    const { mean, max } = histogram
    histogram.reset()
    return { meanMs: mean / 1000, p50Ms: p50 / 1000, p99Ms: p99 / 1000, maxMs: max / 1000 }
  }

  #look(): void {
    const nowMs = performance.now()
    // In microseconds, and at least one: it takes whole numbers from there on.
    this.#histogram.record(Math.max(1, Math.round((nowMs - this.#dueMs) * 1000)))
    this.#arm(nowMs)
  }

  /** Samples fall on multiples of the interval, as gossip ticks do, so that one wake-up serves all of them. */
  #arm(nowMs: number): void {
    this.#dueMs = (Math.round(nowMs / lookMs) + 1) * lookMs
    this.#timer = setTimeout(() => this.#look(), this.#dueMs - nowMs).unref()
  }
}

const lookMs = 100
