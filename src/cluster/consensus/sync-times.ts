import type { Clock } from '../../std/clock.ts'
import { syncTimesMax, syncWindowMs } from './limits.ts'

/** A ring buffer of the durations of recent synced writes. */
export class SyncTimes {
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #endedAtMs = new Float64Array(syncTimesMax).fill(-Infinity)
  readonly #tookMs = new Float64Array(syncTimesMax)
  #next = 0

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  /** Records a write that has just finished, and returns its duration in ms, less the process's pauses. */
  add(startedAtMs: number, pausedMs = 0): number {
    const endedAtMs = this.#clock.monotonic()
    const tookMs = Math.max(0, endedAtMs - startedAtMs - pausedMs)
    this.#endedAtMs[this.#next] = endedAtMs
    this.#tookMs[this.#next] = tookMs
    this.#next = (this.#next + 1) % syncTimesMax
    return tookMs
  }

  /** The 99th percentile within the window, or 0 if it is empty. */
  get p99Ms(): number {
    const sinceMs = this.#clock.monotonic() - syncWindowMs
    const tookMs = this.#tookMs.filter((_, at) => (this.#endedAtMs[at] ?? -Infinity) >= sinceMs).sort()
    return tookMs[Math.ceil(tookMs.length * 0.99) - 1] ?? 0
  }
}
