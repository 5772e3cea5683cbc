/**
 * One table of the node's pool: the processes and connections of one server that belong to single owners, by the owner's key.
 *
 * A member gets its seat with its owner's first call. It stays until it has been idle for as long as it asks, until it is removed,
 * or until the pool needs its room. A member that leaves takes no more calls, and stops once those in flight have ended.
 */
import { OperatingError } from '../model/operating-error.ts'
import { assert } from '../std/assert.ts'
import type { Timer } from '../std/clock.ts'
import { deferred, type Deferred } from '../std/deferred.ts'
import type { Claim, Pool, Quota } from './pool.ts'

export type Member = {
  /** Its share of `isolatedMax`: 1, or 0 while members of a nested table stand in for it. */
  readonly weight: number
  /** Whether it is open or opening. */
  readonly isActive: boolean
  /** Null unless it has a process that has completed its handshake. */
  readonly pid: number | null
  readonly stake: Stake
  /** How much longer it stays after `idleMs` without a call. It is asked again then. */
  keptMs(idleMs: number): number
  /** Resolves when no process or socket is left. */
  stop(): Promise<void>
}

/** What its owner would lose with a member, from least to most. */
export const stakes = ['nothing', 'start', 'state', 'subscriptions'] as const
export type Stake = (typeof stakes)[number]

export type Seat<M extends Member = Member> = {
  readonly member: M
  readonly quota: Quota
  readonly stopped: Deferred<void>
  readonly evict: (when?: { readonly now: boolean }) => void
  key: string
  phase: 'seated' | 'leaving' | 'stopping'
  callers: number
  /** Monotonic time. */
  usedAt: number
  timer: Timer | null
  /** The memory of its process when that was last measured. */
  sample: { readonly pid: number; readonly bytes: number; readonly at: number } | null
}

export type SeatsOptions = {
  readonly quota: Quota
  /** Its members belong to a member of another table, whose room the first of them takes over. */
  readonly isNested?: boolean
  readonly onRemoved?: () => void
}

export class Seats<M extends Member> {
  readonly #pool: Pool
  readonly #options: SeatsOptions
  readonly #byKey = new Map<string, Seat<M>>()
  /** Also those that are leaving. */
  readonly #seats = new Map<M, Seat<M>>()
  #isStopped = false

  constructor(pool: Pool, options: SeatsOptions) {
    this.#pool = pool
    this.#options = options
  }

  get members(): M[] {
    return Array.from(this.#byKey.values(), ({ member }) => member)
  }

  /** Also those that are leaving. */
  get all(): M[] {
    return [...this.#seats.keys()]
  }

  get size(): number {
    return this.#byKey.size
  }

  isBusy(key: string): boolean {
    return (this.#byKey.get(key)?.callers ?? 0) > 0
  }

  get(key: string): M | undefined {
    return this.#byKey.get(key)?.member
  }

  /** Returns the owner's member, with room for its process, and adds one if necessary. */
  use(key: string, claim: Claim, create: () => M): M | OperatingError {
    const { quota, isNested } = this.#options
    const known = this.#byKey.get(key)
    if (known !== undefined && (known.member.isActive || known.callers > 0 || known.member.weight === 0))
      return known.member
    if (this.#isStopped)
      return new OperatingError('server-unavailable', `server ${quota.server} is being stopped`, { retry: 'elsewhere' })
    const takesOver = isNested === true && !this.members.some(({ isActive }) => isActive)
    const refusal = takesOver ? null : this.#pool.makeRoom(quota, claim, known)
    if (refusal !== null) return refusal
    if (known !== undefined) return known.member
    const member = create()
    const seat: Seat<M> = {
      member,
      quota,
      key,
      stopped: deferred(),
      evict: (when) => this.remove(member, when),
      phase: 'seated',
      callers: 0,
      usedAt: this.#pool.clock.monotonic(),
      timer: null,
      sample: null,
    }
    this.#byKey.set(key, seat)
    this.#seats.set(member, seat)
    this.#pool.add(seat)
    this.#checkAfter(member.keptMs(0), seat)
    return member
  }

  /** The seats in other versions of the server that must end before the owner can have a process in this one. */
  rivalsOf(key: string): Seat[] {
    const { quota } = this.#options
    const seats = quota.isExclusive ? this.#pool.seatsOf(quota.server, key) : []
    return seats.filter((seat) => seat.quota !== quota && seat.phase === 'seated')
  }

  /** Gives a member to an owner that has none. */
  reassign(from: string, to: string): void {
    const seat = this.#byKey.get(from)
    assert(seat !== undefined && !this.#byKey.has(to), 'an owner has one seat')
    this.#byKey.delete(from)
    this.#byKey.set((seat.key = to), seat)
  }

  /** Keeps a member that `use` has just returned until the work has ended. */
  async during<Result>(member: M, work: () => Promise<Result>): Promise<Result> {
    const seat = this.#seats.get(member)
    if (seat === undefined) return work()
    seat.callers += 1
    try {
      return await work()
    } finally {
      seat.callers -= 1
      seat.usedAt = this.#pool.clock.monotonic()
      if (seat.callers === 0 && seat.phase === 'leaving') this.#stop(seat)
    }
  }

  /** How long it has had no call. Null while it has one. */
  idleMsOf(member: M): number | null {
    const seat = this.#seats.get(member)
    return seat === undefined || seat.callers > 0 ? null : this.#pool.clock.monotonic() - seat.usedAt
  }

  /** Takes the member out. It stops once its calls have ended, or with `now` at once. */
  remove(member: M, { now = false } = {}): void {
    const seat = this.#seats.get(member)
    if (seat?.phase === 'leaving' && now) this.#stop(seat)
    if (seat?.phase !== 'seated') return
    this.#byKey.delete(seat.key)
    seat.phase = 'leaving'
    seat.timer?.cancel()
    if (now || seat.callers === 0) this.#stop(seat)
    this.#options.onRemoved?.()
  }

  /**
   * The exits that a member's new process waits for: those that the pool's limits need, and all of this table if it would be the
   * only one, so that a server that locks its files still serves one client after another. `others` are further exits.
   */
  clearance(member: M, others: readonly Promise<void>[] = []): readonly Promise<void>[] {
    const seat = this.#seats.get(member)
    if (seat?.phase !== 'seated') return others
    const own = this.#byKey.size > 1 ? [] : [...this.#seats.values()].filter(({ phase }) => phase === 'stopping')
    const exits = [...others, ...[...own, ...this.#pool.exitsBefore(seat)].map(({ stopped }) => stopped.promise)]
    return exits.length === 0 ? [] : [this.#afterExits(seat, exits)]
  }

  /** The owner's earlier process may begin to stop during the wait. */
  async #afterExits(seat: Seat<M>, exits: readonly Promise<void>[]): Promise<void> {
    await Promise.all(exits)
    const earlier = this.#pool.exitsBefore(seat).filter((other) => other !== seat && other.key === seat.key)
    await Promise.all(earlier.map(({ stopped }) => stopped.promise))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const member of this.members) this.remove(member)
    const seats = [...this.#seats.values()]
    for (const seat of seats) this.#stop(seat)
    await Promise.all(seats.map(({ stopped }) => stopped.promise))
  }

  #stop(seat: Seat<M>): void {
    if (seat.phase === 'stopping') return
    seat.phase = 'stopping'
    void seat.member.stop().finally(() => {
      this.#seats.delete(seat.member)
      this.#pool.delete(seat)
      seat.stopped.resolve()
    })
  }

  #checkAfter(delayMs: number, seat: Seat<M>): void {
    const { member } = seat
    seat.timer = this.#pool.clock.after(Math.min(delayMs, checkEveryMaxMs), () => {
      const keptMs = member.keptMs(this.idleMsOf(member) ?? 0)
      if (keptMs > 0) this.#checkAfter(keptMs, seat)
      else this.remove(member)
    })
  }
}

const checkEveryMaxMs = 600_000
