/**
 * The one pool of a node. Every process and connection that belongs to a single owner is in it (`pooled-process.ts`), and gets room
 * here before it starts. The pool keeps two limits: each server's `isolatedMax`, and the node's memory budget.
 *
 * Memory is measured, with each process's descendants. Until a process has completed its handshake and been measured, it counts as
 * the mean of its server's others. A process counts until it has exited, and the one that needs its room waits for that.
 *
 * Eviction takes first what its owner would miss least, and among equals the longest idle. It never takes a process with a call in flight.
 */
import { OperatingError } from '../model/operating-error.ts'
import type { Clock, Timer } from '../std/clock.ts'
import type { Log } from '../std/log/log.ts'
import { AdvanceStarts } from './advance-starts.ts'
import { losses, type PooledProcess } from './pooled-process.ts'

/** The limits of one definition of a server on this node. Processes that share the object share its `max`. */
export type Quota = {
  readonly server: string
  readonly max: number
  /** Further processes start while the memory budget has room for them. */
  readonly mayGrow: boolean
  /** It covers programs on this machine, and not connections to another. */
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
  readonly #all = new Set<PooledProcess>()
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
    return this.#bytesOf([...this.#all])
  }

  /** Covers all processes of the server, also the node's own. */
  figuresOf(server: string): ProcessFigures {
    const { machine } = this.#options
    const samples = new Map([...this.#all].map(({ sample }) => [sample?.pid, sample?.bytes]))
    const sizes = this.#pidsOf(server).map((pid) => samples.get(pid) ?? machine.memoryOf(pid))
    const { isolatedMax = 0, processMemory = 0 } = this.evictions.get(server) ?? {}
    return { running: sizes.length, memoryBytes: sum(sizes), evictions: isolatedMax + processMemory }
  }

  /** The owner's processes in all versions of the server, also those that are leaving. */
  ownedBy(server: string, key: string): PooledProcess[] {
    return [...this.#all].filter((each) => each.key === key && each.quota.server === server)
  }

  /** The processes in other versions of the server that must end before the owner can have one in this version. */
  rivalsOf(quota: Quota, key: string): PooledProcess[] {
    const owned = quota.isExclusive ? this.ownedBy(quota.server, key) : []
    return owned.filter((each) => each.quota !== quota && each.phase === 'open')
  }

  /** The server is no longer defined. */
  forget(server: string): void {
    this.evictions.delete(server)
    this.refusedAt.delete(server)
    this.#typicalBytes.delete(server)
  }

  /** Returns the owner's process with room for it: the `known` one, or else a new one. */
  use<Process extends PooledProcess>(
    known: Process | undefined,
    { quota, claim, parent }: { quota: Quota; claim: Claim; parent?: PooledProcess | undefined },
    create: () => Process,
  ): Process | OperatingError {
    if (known !== undefined && (known.isActive || known.callers > 0 || !known.counts)) return known
    const refusal = parent?.counts === true ? null : this.#makeRoom(quota, claim, known)
    if (refusal !== null) return refusal
    if (known !== undefined) return known
    const process = create()
    this.#all.add(process)
    if (quota.isProgram) this.#timer ??= this.clock.after(measureEveryMs, () => this.#watch())
    process.expireWhenIdle()
    return process
  }

  delete(process: PooledProcess): void {
    this.#all.delete(process)
    if (this.#timer === null || [...this.#all].some(({ quota }) => quota.isProgram)) return
    this.#timer.cancel()
    this.#timer = null
  }

  /** The exits that a new process waits for, besides `others`. */
  awaitedExits(process: PooledProcess, others: readonly Promise<void>[] = []): readonly Promise<void>[] {
    const exitsOf = (all: readonly PooledProcess[]): Promise<void>[] => all.map(({ stopped }) => stopped.promise)
    if (process.phase !== 'open') return others
    const exits = [...others, ...exitsOf(this.#exitsBefore(process))]
    // The owner's earlier process may begin to stop during the wait.
    const earlier = (): PooledProcess[] =>
      this.#exitsBefore(process).filter((each) => each !== process && each.key === process.key)
    return exits.length === 0 ? [] : [Promise.all(exits).then(async () => void (await Promise.all(exitsOf(earlier()))))]
  }

  /** Evicts what one more process needs, or returns the refusal. `spared` is that process, if it is in the pool already. */
  #makeRoom(quota: Quota, claim: Claim, spared: PooledProcess | undefined): OperatingError | null {
    const isNew = spared === undefined
    const mayGo = (process: PooledProcess): boolean =>
      process !== spared && (claim === 'any' || process.loss === 'nothing')
    const own = [...this.#all].filter((process) => process.quota === quota)
    // Processes exit slowly. Limit them, so that rapid opening and closing cannot pile them up.
    if (isNew && own.filter(({ phase }) => phase !== 'open').length > quota.max)
      return this.#refusal(quota, 'isolatedMax')
    if (quota.isProgram) this.#measure()
    const hasRoom = (): boolean => quota.mayGrow && this.#victims(this.#typicalOf(quota.server), () => false).isEnough
    const isFull = (): boolean => isNew && own.filter(({ counts }) => counts).length >= quota.max && !hasRoom()
    while (isFull()) {
      const [process] = inEvictionOrder(own.filter((each) => each.counts && mayGo(each)))
      if (process === undefined) return this.#refusal(quota, 'isolatedMax')
      this.#evict(process, 'isolatedMax')
    }
    if (!quota.isProgram) return null
    const neededBytes = this.#typicalOf(quota.server)
    if (claim === 'any' && !this.#isBound(quota)) return null
    // To take the state of a user who is at work would only pass the shortage on, and cost each of them their state in turn.
    const restedBefore = this.clock.monotonic() - inUseMs
    const isAtWork = (each: PooledProcess): boolean => rankOf(each) >= stateRank && each.usedAt > restedBefore
    const { processes, isEnough } = this.#victims(neededBytes, (process) => mayGo(process) && !isAtWork(process))
    if (!isEnough && claim === 'any') this.refusedAt.set(quota.server, this.clock.monotonic())
    if (!isEnough) return this.#refusal(quota, 'processMemory')
    for (const process of processes) this.#evict(process, 'processMemory')
    return null
  }

  /**
   * Its owner's earlier processes, and at a limit all that keep it. If it would be the only one of its server or account, that is all
   * others, so that a server that locks its files still serves one client after another.
   */
  #exitsBefore(process: PooledProcess): PooledProcess[] {
    const { quota, key, parent } = process
    const all = [...this.#all]
    const stopping = all.filter(({ phase }) => phase === 'stopping')
    // A process without a volume may still be writing the files that its owner's volume starts with.
    const isSeeding = (each: PooledProcess): boolean => !each.quota.isExclusive && each.phase === 'leaving'
    const seeding = quota.isExclusive ? this.ownedBy(quota.server, key).filter(isSeeding) : []
    if (stopping.length === 0) return seeding
    const own = all.filter((each) => each.quota === quota)
    const isAlone = !own.some((each) => each !== process && each.parent === parent && each.phase === 'open')
    const isAtMax = own.filter(({ phase, counts }) => counts || phase === 'stopping').length > quota.max
    const isOverBudget = quota.isProgram && this.#isBound(quota) && this.usedBytes > this.budgetBytes
    const isAwaited = (each: PooledProcess): boolean =>
      (each.quota === quota && (isAtMax || (isAlone && each.parent === parent))) ||
      (isOverBudget && each.quota.isProgram) ||
      (quota.isProgram && each.key === key && each.quota.server === quota.server)
    return [...seeding, ...stopping.filter(isAwaited)]
  }

  /** Whom to evict so that `neededBytes` more fit. One process always fits on a node that has no other. */
  #victims(
    neededBytes: number,
    mayGo: (process: PooledProcess) => boolean,
  ): { processes: PooledProcess[]; isEnough: boolean } {
    const staying = [...this.#all].filter(({ phase }) => phase !== 'stopping')
    let bytes = this.#bytesOf(staying)
    const fits = (): boolean => bytes === 0 || bytes + neededBytes <= this.budgetBytes
    const processes: PooledProcess[] = []
    const candidates = fits() ? [] : staying.filter((process) => this.#isBound(process.quota) && mayGo(process))
    for (const process of inEvictionOrder(candidates)) {
      const freed = this.#bytesOf([process])
      if (fits()) break
      if (freed > 0) processes.push(process)
      bytes -= freed
    }
    return { processes, isEnough: fits() }
  }

  #evict(process: PooledProcess, limit: Limit): void {
    const { quota, isActive, loss } = process
    const { server, max } = quota
    const { log } = this.#options
    if (limit === 'isolatedMax') log.debug('upstream-makes-room', { server, isolatedMax: max })
    if (quota.isProgram && isActive && loss !== 'nothing') {
      const before = this.evictions.get(server) ?? { isolatedMax: 0, processMemory: 0 }
      const lastAt = this.clock.monotonic()
      this.evictions.set(server, { ...before, [limit]: before[limit] + 1, lastAt, last: limit })
      log.warn('process-evicted', { server, limit, stake: loss, idleMs: Math.round(lastAt - process.usedAt) })
    }
    void process.remove()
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
    if ([...this.#all].filter(({ pid }) => pid !== null).length <= 1) return
    for (const process of this.#victims(0, () => true).processes) this.#evict(process, 'processMemory')
  }

  /** Reads a few processes at a time, the most overdue first. */
  #measure(): void {
    const nowMs = this.clock.monotonic()
    const running = [...this.#all].flatMap((process) => {
      const { pid, sample, callers, usedAt } = process
      if (pid === null) return []
      if (sample?.pid !== pid) return [{ process, pid, dueAt: 0 }]
      return [{ process, pid, dueAt: sample.at + (callers > 0 || usedAt >= sample.at ? usedSampleMs : idleSampleMs) }]
    })
    const due = running.filter(({ dueAt }) => dueAt <= nowMs).sort((a, b) => a.dueAt - b.dueAt)
    for (const { process, pid } of due.slice(0, measuredAtOnceMax))
      process.sample = { pid, bytes: this.#options.machine.memoryOf(pid), at: nowMs }
    const sizes = new Map<string, { bytes: number; count: number }>()
    for (const { quota, sample } of running.map(({ process }) => process)) {
      const { bytes = 0, count = 0 } = sizes.get(quota.server) ?? {}
      if (sample?.bytes) sizes.set(quota.server, { bytes: bytes + sample.bytes, count: count + 1 })
    }
    for (const [server, { bytes, count }] of sizes) this.#typicalBytes.set(server, Math.ceil(bytes / count))
  }

  #bytesOf(processes: readonly PooledProcess[]): number {
    let bytes = 0
    for (const each of processes) {
      const { quota, isActive, pid, phase, callers, sample } = each
      const isAboutToStart = !isActive && callers > 0 && each.counts
      if (!quota.isProgram || !(isActive || isAboutToStart || phase === 'stopping')) continue
      const isMeasured = phase === 'stopping' || sample?.pid === pid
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

function inEvictionOrder(processes: readonly PooledProcess[]): PooledProcess[] {
  return processes
    .filter(({ phase, callers }) => phase === 'open' && callers === 0)
    .map((process) => ({ process, rank: rankOf(process) }))
    .sort((a, b) => a.rank - b.rank || a.process.usedAt - b.process.usedAt)
    .map(({ process }) => process)
}

const rankOf = ({ loss }: PooledProcess): number => losses.indexOf(loss)
const stateRank = losses.indexOf('state')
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
