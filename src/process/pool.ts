/**
 * The one pool of a node. Every process and connection that belongs to a single owner, such as a user or a session, is
 * in it (`pooled-process.ts`), and gets capacity here before it starts. The pool keeps two limits: each server's
 * `isolatedMax`, and the node's memory budget.
 *
 * The resource watch measures memory. Until a process has completed its handshake and been measured, it counts as the
 * mean of its server's others. A process counts until it has exited, and the one that needs its capacity waits for
 * that.
 *
 * Eviction takes first what its owner would miss least, and among equals the longest idle. It never takes a process
 * with a call in flight. A process that has grown far beyond its part of the budget is called outsized. No process with
 * state is evicted because of it. Instead, it is evicted itself once it is idle.
 */
import { OperatingError } from '../model/operating-error.ts'
import { detailsFor } from '../model/failure-reason.ts'
import type { Clock, Timer } from '../std/clock.ts'
import type { Log } from '../std/log/log.ts'
import { mebibytes } from '../std/text/bytes.ts'
import { AdvanceStarts } from './advance-starts.ts'
import { losses, type PooledProcess } from './pooled-process.ts'
import { isOutsized } from './resources/core/decide.ts'
import { nouns } from './resources/core/messages.ts'
import type { ResourceWatch } from './resources/watch.ts'
import { StartTurns } from './start-turns.ts'

/** The limits of one definition of a server on this node. Processes that share the object share its `max`. */
export type Quota = {
  readonly server: string
  readonly max: number
  /** Further processes start while the memory budget has capacity for them. */
  readonly mayGrow: boolean
  /** It covers programs on this machine, and not connections to another. */
  readonly isProgram: boolean
  /** The memory budget binds it even if `node.processMemory` is not written. */
  readonly isSpread: boolean
  /** An owner's process holds the owner's volume, so it cannot run beside that of another version. */
  readonly isExclusive: boolean
}

/**
 * - `any`: a call needs the capacity, and may evict for it.
 * - `free`: it takes only capacity that nobody would miss.
 * - `trial`: it only shows that a version starts, and then ends. It needs capacity on the machine, but none in the
 *   budget.
 */
export type CapacityClaim = 'any' | 'free' | 'trial'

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
    readonly resources: ResourceWatch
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
  readonly startTurns: StartTurns
  /** By server, since the node started. Only the end of a process that its owner could still use counts. */
  readonly evictions = new Map<string, Evictions>()
  /** By server, the monotonic time at which a call last found no capacity in the budget. */
  readonly refusedAt = new Map<string, number>()
  readonly #options: PoolOptions
  readonly #all = new Set<PooledProcess>()
  /** The processes that only a canary has claimed. */
  readonly #outsideBudget = new WeakSet<PooledProcess>()
  /** What a new process of each server is expected to need. */
  readonly #typicalBytes = new Map<string, number>()
  #timer: Timer | null = null

  constructor(options: PoolOptions) {
    this.#options = options
    this.clock = options.clock
    this.advanceStarts = new AdvanceStarts(options.clock, () => options.machine.cpuWaitMs())
    this.startTurns = new StartTurns(options.clock, options.machine.resources)
    this.budgetBytes = options.processMemory ?? Math.floor(options.machine.machineMemory() / 2)
  }

  /** The memory that counts towards the budget. */
  get usedBytes(): number {
    return this.#bytesOf([...this.#all])
  }

  /** Covers all processes of the server, also the node's own. */
  figuresOf(server: string): ProcessFigures {
    const sizes = this.#pidsOf(server).map((pid) => this.#memoryOf(pid))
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
    this.startTurns.forget(server)
    this.#options.machine.resources.incidents.forget(server)
    this.#typicalBytes.delete(server)
  }

  /** Returns the owner's process with capacity for it: the `known` one, or else a new one. */
  use<Process extends PooledProcess>(
    known: Process | undefined,
    { quota, claim }: { quota: Quota; claim: CapacityClaim },
    create: () => Process,
  ): Process | OperatingError {
    if (known !== undefined && claim !== 'trial') this.#outsideBudget.delete(known)
    if (known !== undefined && (known.isActive || known.callers > 0)) return known
    const refusal = this.#makeRoom(quota, claim, known)
    if (refusal !== null) return refusal
    if (known !== undefined) return known
    const process = create()
    this.#all.add(process)
    if (claim === 'trial') this.#outsideBudget.add(process)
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
    return exits.length === 0
      ? []
      : [
          Promise.all(exits).then(async () => {
            await Promise.all(exitsOf(earlier()))
          }),
        ]
  }

  /**
   * Evicts what one more process needs, or returns the refusal. `known` is that process, if it is in the pool already.
   */
  #makeRoom(quota: Quota, claim: CapacityClaim, known: PooledProcess | undefined): OperatingError | null {
    const isNew = known === undefined
    const mayGo = (process: PooledProcess): boolean =>
      process !== known && (claim === 'any' || process.loss === 'nothing')
    const own = [...this.#all].filter((process) => process.quota === quota)
    // Processes exit slowly. Limit them, so that rapid opening and closing cannot pile them up.
    if (isNew && own.filter(({ phase }) => phase !== 'open').length > quota.max)
      return this.#refusal(quota, 'isolatedMax')
    if (quota.isProgram) this.#measure()
    const hasCapacity = (): boolean =>
      quota.mayGrow && this.#victims(this.#typicalOf(quota.server), () => false).isEnough
    const isFull = (): boolean => isNew && own.filter(isOpen).length >= quota.max && !hasCapacity()
    while (isFull()) {
      const [process] = inEvictionOrder(own.filter(mayGo))
      if (process === undefined) return this.#refusal(quota, 'isolatedMax')
      this.#evict(process, 'isolatedMax')
    }
    if (!quota.isProgram) return null
    const neededBytes = this.#typicalOf(quota.server)
    if (claim === 'trial' || (claim === 'any' && !this.#isBound(quota))) return this.#shortageFor(quota)
    // Do not evict a process with state that was used just now. Its user would soon need a new one, which would evict
    // the next user, until all had lost their state.
    const restedBefore = this.clock.monotonic() - inUseMs
    const isAtWork = (each: PooledProcess): boolean => rankOf(each) >= stateRank && each.usedAt > restedBefore
    const { processes, isEnough } = this.#victims(neededBytes, (process) => mayGo(process) && !isAtWork(process))
    if (!isEnough && claim === 'any') this.refusedAt.set(quota.server, this.clock.monotonic())
    if (!isEnough) return this.#refusal(quota, 'processMemory')
    for (const process of processes) this.#evict(process, 'processMemory')
    return this.#shortageFor(quota)
  }

  /**
   * The machine itself may have no capacity, whatever the budget says. A process that is stopping is about to free
   * some.
   */
  #shortageFor({ server }: Quota): OperatingError | null {
    const { machine, retryAfterMs } = this.#options
    const resource = machine.resources.lackingFor(this.#typicalOf(server))
    if (resource === null || [...this.#all].some(({ phase, quota }) => phase === 'stopping' && quota.isProgram))
      return null
    const message = `server ${server} cannot start for another user, because this node is running out of ${nouns[resource]}; retry later or add a node`
    return new OperatingError('overloaded', message, {
      retry: 'after',
      retryAfterMs,
      details: { ...detailsFor('no-capacity'), resource },
    })
  }

  /**
   * The processes that must exit before this one starts: its owner's earlier ones, and at a limit all stopping ones
   * that count toward that limit. If no other process of its server or account is open, it waits for all of those that
   * are stopping. So a server that locks its files still serves one client after another.
   */
  #exitsBefore(process: PooledProcess): PooledProcess[] {
    const { quota, key, account } = process
    const all = [...this.#all]
    const stopping = all.filter(({ phase }) => phase === 'stopping')
    // A process without a volume may still be writing the files that its owner's volume starts with.
    const isSeeding = (each: PooledProcess): boolean => !each.quota.isExclusive && each.phase === 'leaving'
    const seeding = quota.isExclusive ? this.ownedBy(quota.server, key).filter(isSeeding) : []
    if (stopping.length === 0) return seeding
    const own = all.filter((each) => each.quota === quota)
    const isAlone = !own.some((each) => each !== process && each.account === account && each.phase === 'open')
    const isAtMax = own.filter(({ phase }) => phase !== 'leaving').length > quota.max
    const isOverBudget = quota.isProgram && this.#isBound(quota) && this.usedBytes > this.budgetBytes
    const isAwaited = (each: PooledProcess): boolean =>
      (each.quota === quota && (isAtMax || (isAlone && each.account === account))) ||
      (isOverBudget && each.quota.isProgram) ||
      (quota.isProgram && (each.key === key || each.account === key) && each.quota.server === quota.server)
    return [...seeding, ...stopping.filter(isAwaited)]
  }

  /** Whom to evict so that `neededBytes` more fit. One process always fits on a node that has no other. */
  #victims(
    neededBytes: number,
    mayGo: (process: PooledProcess) => boolean,
  ): { processes: PooledProcess[]; isEnough: boolean } {
    const staying = [...this.#all].filter(({ phase }) => phase !== 'stopping')
    // An outsized process that cannot be evicted keeps new ones out of its part of the budget, and displaces nobody.
    const partBytes = neededBytes === 0 ? 0 : this.#partBytes(1)
    const chargeOf = (process: PooledProcess): number =>
      process.isOutsized && (process.callers > 0 || !this.#isBound(process.quota))
        ? Math.max(partBytes, process.sample?.startBytes ?? 0)
        : this.#bytesOf([process])
    let bytes = sum(staying.map(chargeOf))
    const fits = (): boolean => bytes === 0 || bytes + neededBytes <= this.budgetBytes
    const processes: PooledProcess[] = []
    const candidates = fits() ? [] : staying.filter((process) => this.#isBound(process.quota) && mayGo(process))
    for (const process of inEvictionOrder(candidates)) {
      const freed = chargeOf(process)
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
        : `server ${server} needs ${mebibytes(this.#typicalOf(server), Math.ceil)} for another user, but the processes that are in use ` +
          `on this node hold ${Math.ceil(this.usedBytes / 2 ** 20)} of ${mebibytes(this.budgetBytes, Math.ceil)}; ` +
          'retry later, raise node.processMemory or add a node'
    const { retryAfterMs } = this.#options
    const details = { ...detailsFor('no-capacity'), setting: limit }
    return new OperatingError('overloaded', message, { retry: 'after', retryAfterMs, details })
  }

  /** Evicts if the processes have outgrown the budget. One that exceeds it alone would only be started again. */
  #watch(): void {
    this.#timer = this.clock.after(measureEveryMs, () => this.#watch())
    this.#measure()
    if ([...this.#all].filter(({ pid }) => pid !== null).length <= 1 || this.usedBytes <= this.budgetBytes) return
    const stateless = this.#victims(0, (process) => rankOf(process) < stateRank)
    const [outsized] = stateless.isEnough ? [] : this.#victims(0, (process) => process.isOutsized).processes
    const victims = outsized === undefined ? this.#victims(0, () => true).processes : [outsized]
    for (const process of victims) this.#evict(process, 'processMemory')
  }

  /** Takes over the latest samples. */
  #measure(): void {
    const { resources } = this.#options.machine
    const partBytes = this.#partBytes(0)
    const sizes = new Map<string, { bytes: number; count: number }>()
    for (const process of this.#all) {
      const { pid, callers, quota } = process
      process.isOutsized = false
      const tree = pid === null ? undefined : resources.trees.get(pid)
      if (tree === undefined) continue
      const { startBytes, trends } = tree
      // What it held during its last call says nothing about what it has kept.
      const isSampleOfCall = callers === 0 && tree.sampledAt < process.usedAt
      if (isSampleOfCall && trends.memory.used > Math.max(2 * startBytes, partBytes)) resources.measure(tree.pid)
      const bytes = trends.memory.used
      process.sample = { pid: tree.pid, bytes, startBytes }
      process.isOutsized = isOutsized({ bytes, startBytes, isInCall: callers > 0 }, partBytes, this.budgetBytes)
      const sums = sizes.get(quota.server) ?? { bytes: 0, count: 0 }
      const usualBytes = process.isOutsized ? startBytes : bytes
      if (bytes > 0) sizes.set(quota.server, { bytes: sums.bytes + usualBytes, count: sums.count + 1 })
    }
    for (const [server, { bytes, count }] of sizes) this.#typicalBytes.set(server, Math.ceil(bytes / count))
  }

  /** An equal part of the budget, once `added` more processes run. */
  #partBytes(added: number): number {
    return this.budgetBytes / Math.max(2, added + [...this.#all].filter(({ pid }) => pid !== null).length)
  }

  #memoryOf(pid: number): number {
    return this.#options.machine.resources.trees.get(pid)?.reading.memoryBytes ?? 0
  }

  #bytesOf(processes: readonly PooledProcess[]): number {
    let bytes = 0
    for (const each of processes) {
      if (this.#outsideBudget.has(each)) continue
      const { quota, isActive, pid, phase, callers, sample } = each
      const isAboutToStart = !isActive && callers > 0 && phase === 'open'
      if (!quota.isProgram || !(isActive || isAboutToStart || phase === 'stopping')) continue
      const isMeasured = phase === 'stopping' || sample?.pid === pid
      bytes += (isMeasured && sample?.bytes) || this.#typicalOf(quota.server)
    }
    return bytes
  }

  /**
   * The memory that a new process of the server is expected to need. Before the first user's process, it is measured on
   * the process that the node runs for itself.
   */
  #typicalOf(server: string): number {
    let bytes = this.#typicalBytes.get(server)
    if (bytes !== undefined) return bytes
    const [pid] = this.#pidsOf(server)
    bytes = (pid !== undefined && this.#memoryOf(pid)) || unknownBytes
    this.#typicalBytes.set(server, bytes)
    return bytes
  }

  #pidsOf(server: string): number[] {
    return [...this.#options.machine.records.running].flatMap(([pid, name]) => (name === server ? [pid] : []))
  }

  /** Whether the memory budget applies to these processes. */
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

const isOpen = ({ phase }: PooledProcess): boolean => phase === 'open'
const rankOf = ({ loss }: PooledProcess): number => losses.indexOf(loss)
const stateRank = losses.indexOf('state')
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)
/** A process with state is not evicted for a new one until it has been idle for this long. */
const inUseMs = 10_000
/** What a process counts as where nothing can be measured. */
const unknownBytes = 64 * 2 ** 20
const measureEveryMs = 500
