/** What the node knows about one running process of a shared server: its locks and ports, and its work. */
import type { Clock } from '../../../std/clock.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { LockOrPort, LocksAndPorts } from '../../../std/os/locks-and-ports.ts'
import { isBound, isOfTask } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import { failureTextOf } from '../connection/refused-questions.ts'
import type { ConnectionLoop } from './connection-loop.ts'

type Ports = {
  readonly clock: Clock
  readonly latest: () => { readonly timeoutMaxMs: number }
  readonly isOneOfMany: () => boolean
}

export class WatchedProcess {
  readonly loop: ConnectionLoop
  readonly atStart: readonly LockOrPort[]
  /** What it had at the last `scan`. */
  held: readonly LockOrPort[]
  /** Whether it still had a fixed lock or port from a call a while after that had ended, and has one since. */
  keeps = false
  /** Its calls that wait for their turn. */
  waiting = 0
  /** Whether the node is looking for a database during one of its calls. */
  isWatched = false
  readonly #source: LocksAndPorts
  readonly #ports: Ports
  /** The tools and other methods that have succeeded, so that the process has whatever they keep. */
  readonly #succeeded = new Set<string>()
  /** The tasks whose results have not been fetched, and when the node stops waiting for that. */
  readonly #tasks = new Map<unknown, number>()
  #sentAt = -Infinity
  /** Until then it has worked, or may go on with a call that was cancelled or has timed out. */
  #busyUntil = -Infinity
  #scannedAt = -Infinity
  /** See `isFinishing`. */
  #finishingUntil = -Infinity
  /** Whether a call that has returned has left it with a fixed lock or port. */
  #hasLeftLock = false
  /** Whether it had a database open for reading at the last `scan`, and whether it has had one between calls. */
  #isReader = false
  #staysReader = false
  /** The last look of `isInTransaction`. */
  #transaction = { isOpen: false, seenAt: -Infinity }
  /** See `mayBeWorking`. */
  #abandonedUntil = -Infinity

  constructor(loop: ConnectionLoop, source: LocksAndPorts, ports: Ports) {
    this.loop = loop
    this.#source = source
    this.#ports = ports
    this.atStart = this.#read()
    this.#staysReader = this.#isReader
    this.held = this.atStart
  }

  /** What it has taken since its start, as of the last `scan`. */
  get taken(): LockOrPort[] {
    return this.held.filter((each) => this.#isTaken(each))
  }

  get hasTask(): boolean {
    for (const [task, until] of this.#tasks) if (until <= this.#now) this.#tasks.delete(task)
    return this.#tasks.size > 0
  }

  get running(): number {
    return this.loop.callers - this.waiting
  }

  /** How long it has had no work. Negative while it has some. */
  get idleMs(): number {
    return this.running > 0 || this.hasTask ? -1 : this.#now - this.#busyUntil
  }

  /** Whether it has a call, or may go on with one that was cancelled or has timed out in a transaction. */
  get mayBeWorking(): boolean {
    return this.running > 0 || this.#now < this.#abandonedUntil
  }

  /** Whether all its calls wait for a user's answer, which may take minutes. */
  get isAwaitingAnswers(): boolean {
    const calls = this.loop.connection?.callsInFlight() ?? []
    return calls.length > 0 && calls.every(({ isAwaitingCaller }) => isAwaitingCaller)
  }

  /** Whether a call that was cancelled or has timed out has taken a database, which it may still close. */
  get isFinishing(): boolean {
    return this.#now < this.#finishingUntil
  }

  /** Whether a running call has opened a database for reading, which keeps writers out. */
  isReading(): boolean {
    if (this.running === 0) return false
    this.scan()
    return this.#isReader && !this.#staysReader
  }

  /** Whether it is running a call that was noted less than `ms` ago, and so may be about to take a lock or a port. */
  hasBegunWithin(ms: number): boolean {
    return this.running > 0 && this.#now < this.#sentAt + ms
  }

  /** Unlike `scan`, this does not look for ports, which takes longer. */
  hasDatabaseOpen(): boolean {
    return this.#source.read({ withPorts: false }).some((each) => isDatabase(each) && this.#isTaken(each))
  }

  /** Whether it keeps other writers out of an SQLite database. An idle process that did not is not looked at again. */
  isInTransaction(): boolean {
    const last = this.#transaction
    const isRecent = this.running > 0 ? this.#now < last.seenAt + freshMs : last.seenAt > this.#busyUntil
    if (isRecent && !last.isOpen) return false
    const isOpen = this.#source.read({ withPorts: false }).some(({ kind }) => kind === 'transaction')
    this.#transaction = { isOpen, seenAt: this.#now }
    if (!isOpen) this.#abandonedUntil = -Infinity
    return isOpen
  }

  /** Returns what it has taken. A scan blocks the node, so one of many processes is left alone until it works again. */
  scan(): LockOrPort[] {
    if (this.#now < this.#scannedAt + freshMs || (this.#ports.isOneOfMany() && this.#hasLeftNothing)) return this.taken
    this.#scannedAt = this.#now
    this.held = this.#read()
    if (!this.taken.some(isDatabase)) this.#finishingUntil = -Infinity
    this.keeps = this.taken.some(isFixed) && (this.keeps || (this.idleMs >= closeMs && !this.isFinishing))
    return this.taken
  }

  /** Whether the call may need a lock or a port that the process does not have yet. */
  isFirst(call: Call): boolean {
    return dependsOnState(call) && !this.#succeeded.has(nameOf(call))
  }

  noteSent(): void {
    this.#sentAt = this.#now
  }

  noteOutcome(call: Call, outcome: Outcome): void {
    this.#scannedAt = -Infinity
    if (this.running === 0) this.#sentAt = -Infinity
    const mayGoOn = outcome.kind === 'cancelled' || outcome.kind === 'unknown'
    if (dependsOnState(call)) this.#busyUntil = Math.max(this.#busyUntil, this.#now + (mayGoOn ? unseenWorkMs : 0))
    if (mayGoOn && this.isInTransaction()) this.#abandonedUntil = this.#now + this.#ports.latest().timeoutMaxMs
    if (mayGoOn && !this.#hasLeftLock && this.scan().some(isDatabase))
      this.#finishingUntil = this.#now + this.#ports.latest().timeoutMaxMs
    if (isOfTask(call) && call.method !== 'tasks/get' && !mayGoOn)
      this.#tasks.delete(jsonScalarAt(call.params, 'taskId'))
    if (outcome.kind !== 'result') return
    const task = call.method === 'tools/call' && isBound(call) && jsonScalarAt(outcome.result, 'task', 'taskId')
    if (task && (!this.hasTask || this.#tasks.size < keptMax))
      this.#tasks.set(task, this.#now + this.#ports.latest().timeoutMaxMs)
    if (!this.isFirst(call) || failureTextOf(outcome) !== '') return
    if (this.#succeeded.size >= keptMax) return
    this.#succeeded.add(nameOf(call))
    const hasLock = this.scan().some(isFixed)
    this.#hasLeftLock ||= hasLock && this.running === 0 && !this.isFinishing
  }

  /** Leaves out shared locks and transactions, which do not show that a server allows only one process. */
  #read(): LockOrPort[] {
    const found = this.#source.read()
    this.#isReader = found.some(({ kind }) => kind === 'reader')
    this.#staysReader = this.#isReader && (this.#staysReader || this.running === 0)
    return found.filter(({ kind }) => kind !== 'reader' && kind !== 'transaction')
  }

  /** Whether it had no fixed lock or port from a call a while after its last work. */
  get #hasLeftNothing(): boolean {
    const isScanned = Number.isFinite(this.#busyUntil) && this.#scannedAt >= this.#busyUntil + closeMs
    return isScanned && this.idleMs >= 0 && !this.taken.some(isFixed)
  }

  #isTaken({ name }: LockOrPort): boolean {
    return !this.atStart.some((each) => each.name === name)
  }

  get #now(): number {
    return this.#ports.clock.monotonic()
  }
}

export const isFixed = (held: LockOrPort): boolean => held.isFixed
export const isDatabase = ({ kind }: LockOrPort): boolean => kind === 'database'
export const isPort = ({ kind }: LockOrPort): boolean => kind === 'port'

const nameOf = (call: Call): string => toolNameOf(call) ?? call.method

/** A process may close its database just after its reply. */
const closeMs = 1000
const freshMs = 40
const unseenWorkMs = 10_000
/** Beyond that many tools, the node only looks for locks more often. */
const keptMax = 1000
