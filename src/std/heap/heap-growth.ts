import type { Clock, Timer } from '../clock.ts'

/**
 * Decides when V8's heaps may grow far beyond their live size. That saves a busy process many garbage collections. A
 * quiet process has few to save, and would only fill the headroom with garbage.
 *
 * The old generation gets its headroom at the first sign of load, and keeps it until 10 s after the load ends. A wrong
 * guess costs little, because the headroom is taken back. The young generation shrinks only when the process is almost
 * idle, so it may grow only while the load lasts, and only up to `youngBytesMax`. V8's own maximum is up to eight times
 * as large, and can be set only on the command line, where it would also lower the heap's limit.
 *
 * One large message counts as load too. It is over before a sample could show it, and in a small heap it causes one
 * full collection after another.
 */
export class HeapGrowth {
  readonly #options: HeapGrowthOptions
  #timer: Timer
  #last: { readonly atMs: number; readonly cpuMs: number; readonly bytes: number }
  #generousUntilMs = -Infinity
  #allowance: HeapAllowance = { isOldGenerous: false, isYoungGrowing: false }

  constructor(options: HeapGrowthOptions) {
    this.#options = options
    this.#last = { atMs: options.clock.monotonic(), cpuMs: options.cpuMs(), bytes: options.allocatedBytes() }
    options.setAllowance(this.#allowance)
    this.#timer = options.clock.after(sampleMs, () => this.#sample())
  }

  stop(): void {
    this.#timer.cancel()
  }

  /** A large message has begun to arrive. */
  expectLoad(): void {
    this.#generousUntilMs = Math.max(this.#generousUntilMs, this.#options.clock.monotonic() + sampleMs)
    this.#change({ ...this.#allowance, isOldGenerous: true })
  }

  /** Call after each collection of the young generation, which can double several times between two samples. */
  checkYoungGeneration(): void {
    if (this.#allowance.isYoungGrowing && this.#isYoungAtMax)
      this.#change({ ...this.#allowance, isYoungGrowing: false })
  }

  get #isYoungAtMax(): boolean {
    // V8 reports a little less than the size, because of the headers of its pages.
    return this.#options.youngBytes() > this.#options.youngBytesMax * 0.9
  }

  #sample(): void {
    const { clock } = this.#options
    this.#timer = clock.after(sampleMs, () => this.#sample())
    const isBusy = this.#measureLoad()
    const nowMs = this.#last.atMs
    if (isBusy) this.#generousUntilMs = nowMs + pauseMsMax
    this.#change({ isOldGenerous: nowMs < this.#generousUntilMs, isYoungGrowing: isBusy && !this.#isYoungAtMax })
  }

  #change(allowance: HeapAllowance): void {
    if (
      allowance.isOldGenerous === this.#allowance.isOldGenerous &&
      allowance.isYoungGrowing === this.#allowance.isYoungGrowing
    )
      return
    this.#allowance = allowance
    this.#options.setAllowance(allowance)
  }

  /**
   * Returns whether the process was busy since the last sample. CPU time covers all threads, but a busy process gets
   * little of it on a saturated machine. Allocations cover only the main thread, but do not depend on the machine.
   */
  #measureLoad(): boolean {
    const { clock, cpuMs, allocatedBytes } = this.#options
    const before = this.#last
    this.#last = { atMs: clock.monotonic(), cpuMs: cpuMs(), bytes: allocatedBytes() }
    const elapsedMs = this.#last.atMs - before.atMs
    const bytes = this.#last.bytes - before.bytes
    return bytes > elapsedMs * busyBytesPerMs || this.#last.cpuMs - before.cpuMs > elapsedMs * busyCoreShare
  }
}

export type HeapAllowance = { readonly isOldGenerous: boolean; readonly isYoungGrowing: boolean }

export type HeapGrowthOptions = {
  readonly clock: Clock
  /** The CPU time of the process so far. */
  readonly cpuMs: () => number
  /** The bytes that the main thread has allocated so far. */
  readonly allocatedBytes: () => number
  /** The capacity of the main thread's young generation. It takes twice that in memory. */
  readonly youngBytes: () => number
  readonly youngBytesMax: number
  readonly setAllowance: (allowance: HeapAllowance) => void
}

const sampleMs = 1000
/** Light work takes about a third of each of these. */
const busyCoreShare = 0.3
const busyBytesPerMs = 40_000
const pauseMsMax = 10_000
