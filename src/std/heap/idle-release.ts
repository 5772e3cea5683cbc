import type { Clock, Timer } from '../clock.ts'

/**
 * Releases memory when a process has been idle for a while: once after its start, and again after work has made it
 * grow.
 */
export class IdleRelease {
  readonly #options: IdleReleaseOptions
  #timer: Timer
  #busyMs: number
  /** The smallest size since the last release. */
  #leastBytes = -Infinity

  constructor(options: IdleReleaseOptions) {
    this.#options = options
    this.#busyMs = options.busyMs()
    this.#timer = options.clock.after(idleMs, () => this.#check())
  }

  stop(): void {
    this.#timer.cancel()
  }

  #check(): void {
    const { clock, work, busyMs, residentBytes, release } = this.#options
    this.#timer = clock.after(idleMs, () => this.#check())
    const before = this.#busyMs
    this.#busyMs = busyMs()
    const bytes = residentBytes()
    this.#leastBytes = Math.min(this.#leastBytes, bytes)
    const hasWorked = work.active > 0 || clock.monotonic() - work.lastEndMs < idleMs
    if (hasWorked || this.#busyMs - before > idleMs * busyShareMax || bytes < this.#leastBytes + growthBytesMin) return
    this.#leastBytes = bytes
    release()
  }
}

export type IdleReleaseOptions = {
  readonly clock: Clock
  /** Requests in flight, and the monotonic time at which the last one ended. */
  readonly work: { readonly active: number; readonly lastEndMs: number }
  /** The CPU time of the process so far. It shows work that belongs to no request. */
  readonly busyMs: () => number
  readonly residentBytes: () => number
  readonly release: () => void
}

const idleMs = 10_000
/** Heartbeats and gossip take a few percent of a core. */
const busyShareMax = 0.1
const growthBytesMin = 8 * 1024 * 1024
