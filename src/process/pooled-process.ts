/**
 * A process or a connection that belongs to a single owner, such as a user or a session, as the node's pool sees it.
 *
 * It enters the pool with its owner's first call. It stays until it has been idle for longer than `keptMs` allows,
 * until it is removed, or until the pool needs its memory. Once removed it takes no more calls, and stops when those in
 * flight have ended.
 */
import type { Timer } from '../std/clock.ts'
import type { Pool, Quota } from './pool.ts'

/** What an owner would lose with its process, from least to most. */
export const losses = ['nothing', 'start', 'state', 'subscriptions'] as const
export type Loss = (typeof losses)[number]

export abstract class PooledProcess {
  readonly quota: Quota
  /** The key of its account's own process, if it is a further process of that account. */
  readonly account: string | undefined
  readonly stopped = Promise.withResolvers<void>()
  readonly key: string
  phase: 'open' | 'leaving' | 'stopping' = 'open'
  callers = 0
  /** Monotonic time. */
  usedAt: number
  /** The memory of its process when that was last measured, and after its handshake. */
  sample: { readonly pid: number; readonly bytes: number; readonly startBytes: number } | null = null
  /** It has grown far beyond its part of the memory budget. */
  isOutsized = false
  readonly #pool: Pool
  #timer: Timer | null = null

  constructor(key: string, { pool, quota, account }: { pool: Pool; quota: Quota; account?: string | undefined }) {
    this.key = key
    this.quota = quota
    this.account = account
    this.usedAt = pool.clock.monotonic()
    this.#pool = pool
  }

  /** Whether it is open or opening. */
  abstract get isActive(): boolean
  /** Null unless it has a process that has completed its handshake. */
  abstract get pid(): number | null
  abstract get loss(): Loss
  /** How much longer it stays after `unusedMs` without a call. It is asked again then. */
  protected abstract keptMs(unusedMs: number): number
  protected abstract onRemoved(): void
  /** Resolves when no process or socket is left. */
  protected abstract close(): Promise<void>

  /** How long it has had no call. Null while it has one. */
  get idleMs(): number | null {
    return this.callers > 0 ? null : this.#pool.clock.monotonic() - this.usedAt
  }

  /** Keeps it until the work has ended. */
  async during<Result>(work: () => Promise<Result>, onEnded?: () => void): Promise<Result> {
    this.callers += 1
    try {
      return await work()
    } finally {
      this.callers -= 1
      this.usedAt = this.#pool.clock.monotonic()
      if (this.callers === 0 && this.phase === 'leaving') this.#stop()
      onEnded?.()
    }
  }

  /** It stops once its calls have ended, or with `now` at once. Resolves when it has. */
  remove({ now = false } = {}): Promise<void> {
    if (this.phase === 'open') {
      this.phase = 'leaving'
      this.#timer?.cancel()
      this.onRemoved()
    }
    if (now || this.callers === 0) this.#stop()
    return this.stopped.promise
  }

  expireWhenIdle(delayMs = this.keptMs(0)): void {
    this.#timer?.cancel()
    this.#timer = this.#pool.clock.after(Math.min(delayMs, checkEveryMaxMs), () => {
      const keptMs = this.keptMs(this.idleMs ?? 0)
      if (keptMs > 0) this.expireWhenIdle(keptMs)
      else void this.remove()
    })
  }

  #stop(): void {
    if (this.phase === 'stopping') return
    this.phase = 'stopping'
    void this.close().finally(() => {
      this.#pool.delete(this)
      this.stopped.resolve()
    })
  }
}

const checkEveryMaxMs = 600_000
