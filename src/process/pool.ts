/**
 * The one pool of a node. Every process and connection that belongs to a single owner has a seat in it (`seats.ts`), and gets room
 * here before it starts. The pool keeps two limits: each server's `isolatedMax`, and the node's memory budget.
 *
 * Memory is measured, with each process's descendants. Until a process has completed its handshake and been measured, it counts as
 * the mean of its server's others. A process counts until it has exited, and the one that needs its room waits for that.
 *
 * Eviction takes the lowest stake first, and within a stake the longest idle. It never takes a member with a call in flight.
 */
import { OperatingError } from '../model/operating-error.ts'
import type { Clock, Timer } from '../std/clock.ts'
import type { Log } from '../std/log/log.ts'
import { AdvanceStarts } from './advance-starts.ts'
import { stakes, type Seat } from './seats.ts'

/** The limits of one definition of a server on this node. Seats that share the object share its `max`. */
export type Quota = {
  readonly server: string
  readonly max: number
  /** Further processes start while the memory budget has room for them. */
  readonly mayGrow: boolean
  /** Its members are processes on this machine, and not connections to another. */
  readonly isProgram: boolean
  /** The memory budget binds it even if `node.processMemory` is not written. */
  readonly isSpread: boolean
  /** An owner's process holds the owner's volume, so it cannot run beside that of another version. */
  readonly isExclusive: boolean
}

/** `any`: a call needs the room, and may evict for it. `free`: it takes only room that nobody would miss. */
export type Claim = 'any' | 'free'

export type Limit = 'isolatedMax' | 'processMemory'
export type Evictions = Readonly<Record<Limit, number>> & {
  /** Monotonic time. */ readonly lastAt: number
  readonly last: Limit
}
export type ProcessFigures = { readonly running: number; readonly memoryBytes: number; readonly evictions: number }

export type PoolOptions = {
  /** `node.processMemory`, if it is written. */
  readonly processMemory: number | null
  readonly machine: {
    /** The server of each child process, by pid, oldest first. */
    readonly records: { readonly running: ReadonlyMap<number, string> }
    memoryOf(pid: number): number
    machineMemory(): number
    cpuWaitMs(): number
  }
  /** The retry hint of a refusal. */
  readonly retryAfterMs: number
  readonly clock: Clock
  readonly log: Log
}

export class Pool {
  readonly clock: Clock
  readonly budgetBytes: number
  readonly advanceStarts: AdvanceStarts
  /** By server, since the node started. Only the end of a process that its owner could still use counts. */
  readonly evictions = new Map<string, Evictions>()
  /** By server, the monotonic time at which a call last found no room in the budget. */
  readonly refusedAt = new Map<string, number>()
  readonly #options: PoolOptions
  readonly #seats = new Set<Seat>()
  /** What a new process of each server is expected to need. */
  readonly #typicalBytes = new Map<string, number>()
  #timer: Timer | null = null

  constructor(options: PoolOptions) {
    this.#options = options
    this.clock = options.clock
    this.advanceStarts = new AdvanceStarts(options.clock, () => options.machine.cpuWaitMs())
    this.budgetBytes = options.processMemory ?? Math.floor(options.machine.machineMemory() / 2)
  }

  /** The memory that counts towards the budget. */
  get usedBytes(): number {
    return this.#bytesOf([...this.#seats])
  }

  /** Covers all processes of the server, also the node's own. */
  figuresOf(server: string): ProcessFigures {
    const { machine } = this.#options
    const samples = new Map([...this.#seats].map(({ sample }) => [sample?.pid, sample?.bytes]))
    const sizes = this.#pidsOf(server).map((pid) => samples.get(pid) ?? machine.memoryOf(pid))
    const { isolatedMax = 0, processMemory = 0 } = this.evictions.get(server) ?? {}
    return { running: sizes.length, memoryBytes: sum(sizes), evictions: isolatedMax + processMemory }
  }

  /** In all versions of the server, also those that are leaving. */
  seatsOf(server: string, key: string): Seat[] {
    return [...this.#seats].filter((seat) => seat.key === key && seat.quota.server === server)
  }

  /** Ends the owner's processes of the server once their calls have ended, or with `now` at once. Resolves when they have exited. */
  async end(server: string, key: string, when?: { readonly now: boolean }): Promise<void> {
    await Promise.all(this.seatsOf(server, key).map((seat) => (seat.evict(when), seat.stopped.promise)))
  }

  /** The server is no longer defined. */
  forget(server: string): void {
    this.evictions.delete(server)
    this.refusedAt.delete(server)
    this.#typicalBytes.delete(server)
  }

  add(seat: Seat): void {
    this.#seats.add(seat)
    if (seat.quota.isProgram) this.#timer ??= this.clock.after(measureEveryMs, () => this.#watch())
  }

  delete(seat: Seat): void {
    this.#seats.delete(seat)
    if (this.#timer === null || [...this.#seats].some(({ quota }) => quota.isProgram)) return
    this.#timer.cancel()
    this.#timer = null
  }

  /** Evicts what one more process needs, or returns the refusal. `spared` is its seat, if it has one already. */
  makeRoom(quota: Quota, claim: Claim, spared: Seat | undefined): OperatingError | null {
    const isNew = spared === undefined
    const mayGo = (seat: Seat): boolean => seat !== spared && (claim === 'any' || seat.member.stake === 'nothing')
    const own = [...this.#seats].filter((seat) => seat.quota === quota)
    // Processes exit slowly. Limit them, so that rapid opening and closing cannot pile them up.
    if (isNew && own.filter(({ phase }) => phase !== 'seated').length > quota.max)
      return this.#refusal(quota, 'isolatedMax')
    if (quota.isProgram) this.#measure()
    const hasRoom = (): boolean => quota.mayGrow && this.#victims(this.#typicalOf(quota.server), () => false).isEnough
    const isFull = (): boolean => isNew && weightOf(own) >= quota.max && !hasRoom()
    while (isFull()) {
      const [seat] = inEvictionOrder(own.filter((each) => each.member.weight > 0 && mayGo(each)))
      if (seat === undefined) return this.#refusal(quota, 'isolatedMax')
      this.#evict(seat, 'isolatedMax')
    }
    if (!quota.isProgram) return null
    const neededBytes = this.#typicalOf(quota.server)
    if (claim === 'any' && !this.#isBound(quota)) return null
    // To take the state of a user who is at work would only pass the shortage on, and cost each of them their state in turn.
    const restedBefore = this.clock.monotonic() - inUseMs
    const isAtWork = ({ member, usedAt }: Seat): boolean => rankOf(member) >= stateRank && usedAt > restedBefore
    const { seats, isEnough } = this.#victims(neededBytes, (seat) => mayGo(seat) && !isAtWork(seat))
    if (!isEnough && claim === 'any') this.refusedAt.set(quota.server, this.clock.monotonic())
    if (!isEnough) return this.#refusal(quota, 'processMemory')
    for (const seat of seats) this.#evict(seat, 'processMemory')
    return null
  }

  /** The seats whose exit a new process must wait for: its owner's earlier ones, and at a limit all that keep it. */
  exitsBefore({ quota, key }: Seat): Seat[] {
    const all = [...this.#seats]
    const stopping = all.filter(({ phase }) => phase === 'stopping')
    // A process without a volume may still be writing the files that its owner's volume starts with.
    const isSeeding = (seat: Seat): boolean => !seat.quota.isExclusive && seat.phase === 'leaving'
    const seeding = quota.isExclusive ? this.seatsOf(quota.server, key).filter(isSeeding) : []
    if (stopping.length === 0) return seeding
    const own = all.filter((seat) => seat.quota === quota)
    const isAtMax = weightOf(own) + own.filter(({ phase }) => phase === 'stopping').length > quota.max
    const isOverBudget = quota.isProgram && this.#isBound(quota) && this.usedBytes > this.budgetBytes
    const isAwaited = (seat: Seat): boolean =>
      (isAtMax && seat.quota === quota) ||
      (isOverBudget && seat.quota.isProgram) ||
      (quota.isProgram && seat.key === key && seat.quota.server === quota.server)
    return [...seeding, ...stopping.filter(isAwaited)]
  }

  /** Whom to evict so that `neededBytes` more fit. One process always fits on a node that has no other. */
  #victims(neededBytes: number, mayGo: (seat: Seat) => boolean): { seats: Seat[]; isEnough: boolean } {
    const staying = [...this.#seats].filter(({ phase }) => phase !== 'stopping')
    let bytes = this.#bytesOf(staying)
    const fits = (): boolean => bytes === 0 || bytes + neededBytes <= this.budgetBytes
    const seats: Seat[] = []
    const candidates = fits() ? [] : staying.filter((seat) => this.#isBound(seat.quota) && mayGo(seat))
    for (const seat of inEvictionOrder(candidates)) {
      const freed = this.#bytesOf([seat])
      if (fits()) break
      if (freed > 0) seats.push(seat)
      bytes -= freed
    }
    return { seats, isEnough: fits() }
  }

  #evict(seat: Seat, limit: Limit): void {
    const { quota, member } = seat
    const { server, max } = quota
    const { log } = this.#options
    if (limit === 'isolatedMax') log.debug('upstream-makes-room', { server, isolatedMax: max })
    if (quota.isProgram && member.isActive && member.stake !== 'nothing') {
      const before = this.evictions.get(server) ?? { isolatedMax: 0, processMemory: 0 }
      const lastAt = this.clock.monotonic()
      this.evictions.set(server, { ...before, [limit]: before[limit] + 1, lastAt, last: limit })
      log.warn('process-evicted', { server, limit, stake: member.stake, idleMs: Math.round(lastAt - seat.usedAt) })
    }
    seat.evict()
  }

  #refusal({ server, max }: Quota, limit: Limit): OperatingError {
    const message =
      limit === 'isolatedMax'
        ? `server ${server} has ${max} busy connections on this node; retry later or raise isolatedMax`
        : `server ${server} needs ${mebibytes(this.#typicalOf(server))} MiB for another user, but the processes that are in use ` +
          `on this node hold ${mebibytes(this.usedBytes)} of ${mebibytes(this.budgetBytes)} MiB; ` +
          'retry later, raise node.processMemory or add a node'
    const { retryAfterMs } = this.#options
    const details = { limit: 'processes', setting: limit }
    return new OperatingError('overloaded', message, { retry: 'after', retryAfterMs, details })
  }

  /** Evicts if the processes have outgrown the budget. One that exceeds it alone would only be started again. */
  #watch(): void {
    this.#timer = this.clock.after(measureEveryMs, () => this.#watch())
    this.#measure()
    if ([...this.#seats].filter(({ member }) => member.pid !== null).length <= 1) return
    for (const seat of this.#victims(0, () => true).seats) this.#evict(seat, 'processMemory')
  }

  /** Reads a few processes at a time, the most overdue first. */
  #measure(): void {
    const nowMs = this.clock.monotonic()
    const running = [...this.#seats].flatMap((seat) => {
      const { pid } = seat.member
      const { sample, callers, usedAt } = seat
      if (pid === null) return []
      if (sample?.pid !== pid) return [{ seat, pid, dueAt: 0 }]
      return [{ seat, pid, dueAt: sample.at + (callers > 0 || usedAt >= sample.at ? usedSampleMs : idleSampleMs) }]
    })
    const due = running.filter(({ dueAt }) => dueAt <= nowMs).sort((a, b) => a.dueAt - b.dueAt)
    for (const { seat, pid } of due.slice(0, measuredAtOnceMax))
      seat.sample = { pid, bytes: this.#options.machine.memoryOf(pid), at: nowMs }
    const sizes = new Map<string, { bytes: number; count: number }>()
    for (const { quota, sample } of running.map(({ seat }) => seat)) {
      const { bytes = 0, count = 0 } = sizes.get(quota.server) ?? {}
      if (sample?.bytes) sizes.set(quota.server, { bytes: bytes + sample.bytes, count: count + 1 })
    }
    for (const [server, { bytes, count }] of sizes) this.#typicalBytes.set(server, Math.ceil(bytes / count))
  }

  #bytesOf(seats: readonly Seat[]): number {
    let bytes = 0
    for (const { quota, member, phase, callers, sample } of seats) {
      const isAboutToStart = !member.isActive && callers > 0 && member.weight > 0
      if (!quota.isProgram || !(member.isActive || isAboutToStart || phase === 'stopping')) continue
      const isMeasured = phase === 'stopping' || sample?.pid === member.pid
      bytes += (isMeasured && sample?.bytes) || this.#typicalOf(quota.server)
    }
    return bytes
  }

  /** Before the first user, the node's own process shows it. */
  #typicalOf(server: string): number {
    let bytes = this.#typicalBytes.get(server)
    if (bytes !== undefined) return bytes
    const [pid] = this.#pidsOf(server)
    bytes = (pid !== undefined && this.#options.machine.memoryOf(pid)) || unknownBytes
    this.#typicalBytes.set(server, bytes)
    return bytes
  }

  #pidsOf(server: string): number[] {
    return [...this.#options.machine.records.running].flatMap(([pid, name]) => (name === server ? [pid] : []))
  }

  #isBound({ isProgram, isSpread }: Quota): boolean {
    return isProgram && (isSpread || this.#options.processMemory !== null)
  }
}

function inEvictionOrder(seats: readonly Seat[]): Seat[] {
  return seats
    .filter(({ phase, callers }) => phase === 'seated' && callers === 0)
    .map((seat) => ({ seat, rank: rankOf(seat.member) }))
    .sort((a, b) => a.rank - b.rank || a.seat.usedAt - b.seat.usedAt)
    .map(({ seat }) => seat)
}

function weightOf(seats: readonly Seat[]): number {
  return sum(seats.map(({ phase, member }) => (phase === 'seated' ? member.weight : 0)))
}

const rankOf = ({ stake }: Seat['member']): number => stakes.indexOf(stake)
const stateRank = stakes.indexOf('state')
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)
const mebibytes = (bytes: number): number => Math.ceil(bytes / 2 ** 20)

/** A process with state is not evicted for a new one until it has been idle for this long. */
const inUseMs = 10_000
/** What a process counts as where nothing can be measured. */
const unknownBytes = 64 * 2 ** 20
const measureEveryMs = 500
const measuredAtOnceMax = 24
const usedSampleMs = 2000
const idleSampleMs = 30_000
