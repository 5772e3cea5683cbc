/**
 * The connections that belong to single owners: sessions, callers, or the accounts of a personal server.
 *
 * A member is created by its owner's first call. It stays until it has been idle for as long as it asks, until it is removed, or
 * until `isolatedMax` needs its room. A member with a call in flight is never evicted; if all have one, the new owner is refused.
 */
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { deferred, type Deferred } from '../../../std/deferred.ts'
import type { Log } from '../../../std/log/log.ts'
import { notSent } from '../connection/unanswered.ts'
import type { UpstreamLimits } from '../limits.ts'

export type Member = {
  readonly key: string
  /** Its share of `isolatedMax`. */
  readonly weight: number
  /** What its owner would lose with it. The lowest goes first. */
  readonly evictionCost: number
  /** How much longer it stays after `idleMs` without a call. The pool asks again then. */
  keptMs(idleMs: number): number
  /** Resolves when no process or socket is left. */
  stop(): Promise<void>
}

export type PoolOptions = {
  readonly server: Pick<ConfiguredServer, 'name' | 'isolatedMax'>
  readonly limits: UpstreamLimits
  readonly clock: Clock
  readonly log: Log
  /** Asked before a member is added, if other connections count against `isolatedMax` too. */
  readonly hasRoom?: (() => boolean) | undefined
  /** A member has left. */
  readonly onRemoved?: () => void
}

type Entry<M> = {
  readonly member: M
  readonly stopped: Deferred<void>
  callers: number
  /** Monotonic time. */
  usedAt: number
  timer: Timer | null
  isStopping: boolean
}

export class ConnectionPool<M extends Member> {
  readonly #options: PoolOptions
  /** Least recently used first. */
  readonly #entries = new Map<string, Entry<M>>()
  /** Members that take no more calls and have not stopped yet. */
  readonly #leaving = new Set<Entry<M>>()
  #isStopped = false

  constructor(options: PoolOptions) {
    this.#options = options
  }

  get members(): M[] {
    return Array.from(this.#entries.values(), ({ member }) => member)
  }

  /** Also those that are leaving. */
  get all(): M[] {
    return [...this.#entries.values(), ...this.#leaving].map(({ member }) => member)
  }

  get(key: string): M | undefined {
    return this.#entries.get(key)?.member
  }

  /** Returns the owner's member, adding one if necessary, and marks it as most recently used. */
  use(key: string, create: () => M): M | OperatingError {
    const known = this.#entries.get(key)
    if (known !== undefined) {
      this.#entries.delete(key)
      this.#entries.set(key, known)
      return known.member
    }
    const { server, limits, clock } = this.#options
    if (this.#isStopped) return notSent(server.name, 'is being stopped').error
    if (!this.makeRoom()) {
      const message = `server ${server.name} has ${server.isolatedMax} busy connections on this node; retry later or raise isolatedMax`
      return new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: limits.isolatedRetryAfterMs })
    }
    const member = create()
    const entry = {
      member,
      stopped: deferred<void>(),
      callers: 0,
      usedAt: clock.monotonic(),
      timer: null,
      isStopping: false,
    }
    this.#entries.set(key, entry)
    this.#checkAfter(member.keptMs(0), entry)
    return member
  }

  /** Keeps a member that `use` has just returned until the work has ended. */
  async during<Result>({ key }: M, work: () => Promise<Result>): Promise<Result> {
    const entry = this.#entries.get(key)
    if (entry === undefined) return work()
    entry.callers += 1
    try {
      return await work()
    } finally {
      entry.callers -= 1
      entry.usedAt = this.#options.clock.monotonic()
      if (entry.callers === 0 && this.#leaving.has(entry)) this.#stop(entry)
    }
  }

  isBusy({ key }: M): boolean {
    return (this.#entries.get(key)?.callers ?? 0) > 0
  }

  /** Takes the member out. It stops once its calls have ended, or with `now` at once. */
  remove(member: M, { now = false } = {}): void {
    const entry = this.#entries.get(member.key)
    if (entry?.member !== member) return
    this.#entries.delete(member.key)
    this.#leaving.add(entry)
    entry.timer?.cancel()
    if (now || entry.callers === 0) this.#stop(entry)
    this.#options.onRemoved?.()
  }

  /** Evicts a member if the pool is full. Returns whether one more connection fits. */
  makeRoom(): boolean {
    const { server, hasRoom, log } = this.#options
    const { isolatedMax } = server
    // Processes exit slowly. Limit them, so that rapid opening and closing cannot pile them up.
    if (this.#leaving.size > isolatedMax) return false
    if (this.#weight < isolatedMax && hasRoom?.() !== false) return true
    const unused = [...this.#entries.values()].filter(({ callers }) => callers === 0).map(({ member }) => member)
    const [evicted] = unused.map((member) => ({ member, cost: member.evictionCost })).sort((a, b) => a.cost - b.cost)
    if (evicted === undefined) return false
    log.debug('upstream-makes-room', { isolatedMax })
    this.remove(evicted.member)
    return this.#weight < isolatedMax
  }

  /**
   * The exits that a new process waits for: at the limit, so that the limit holds, and when it would be the only one, so that a
   * server that locks its files still serves one client after another.
   */
  clearance(): Promise<void>[] {
    const exits = [...this.#leaving].filter(({ isStopping }) => isStopping).map(({ stopped }) => stopped.promise)
    return this.#entries.size <= 1 || this.#weight + exits.length > this.#options.server.isolatedMax ? exits : []
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const member of this.members) this.remove(member)
    for (const entry of this.#leaving) this.#stop(entry)
    await Promise.all([...this.#leaving].map(({ stopped }) => stopped.promise))
  }

  get #weight(): number {
    return this.members.reduce((sum, { weight }) => sum + weight, 0)
  }

  #stop(entry: Entry<M>): void {
    if (entry.isStopping) return
    entry.isStopping = true
    void entry.member.stop().finally(() => {
      this.#leaving.delete(entry)
      entry.stopped.resolve()
    })
  }

  #checkAfter(delayMs: number, entry: Entry<M>): void {
    const { clock } = this.#options
    entry.timer = clock.after(Math.min(delayMs, checkEveryMaxMs), () => {
      const keptMs = entry.member.keptMs(entry.callers > 0 ? 0 : clock.monotonic() - entry.usedAt)
      if (keptMs > 0) this.#checkAfter(keptMs, entry)
      else this.remove(entry.member)
    })
  }
}

const checkEveryMaxMs = 600_000
