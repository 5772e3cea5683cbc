/**
 * A server may take a lock or a port only in a call, so that the first of its processes to be called has it. So before a
 * process first runs a tool, the node looks at the others, and clears the way if it may:
 *
 * - The main process comes first, so that callers that cannot answer keep their results. Others that have taken a lock or
 *   a port end, after their running calls.
 * - An answering process only waits, unless the server is known to allow one process (process-conflicts.ts). Then the
 *   holder ends too. If that is the main process, it starts again, without the lock.
 *
 * Some servers open a database for each call, which is too brief to look for. So the node watches each first call. Once
 * it has seen a database or a conflict, the processes run their calls one after another, in the order of arrival. A start
 * takes its turn like a call, because it may open the database too.
 *
 * SQLite's transactions are mostly brief, so a call waits only for one that is open in another process. If that lasts,
 * the main process comes first here too. Users' own processes do not wait for each other, as with direct connections.
 *
 * A call may not need the lock, so it is sent when its wait is over in any case.
 */
import { describeHeld, type LockOrPort } from '../../../std/os/locks-and-ports.ts'
import { pause } from '../../../std/pause.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import { notSent } from '../connection/unanswered.ts'
import type { AnsweringProcesses } from './answering-processes.ts'
import { timeOf } from './call-time.ts'
import type { ConnectionLoop } from './connection-loop.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'
import { isDatabase, isFixed, WatchedProcess } from './watched-process.ts'

type Conflicts = {
  readonly isKnown: boolean
  readonly hasAsked: boolean
  readonly hasOneProcess: boolean
  conclude(cause: string): void
}

/** How long a call waits: for another's first call, for an exit, or as long as it can, because it would fail otherwise. */
type Wait = 'none' | 'brief' | 'short' | 'long'

/** A place in the queue, for a call or a start. */
type Place = { readonly loop: ConnectionLoop }

/** `followsCancelled`: another process may still have a database open for a call that was cancelled. */
type Ticket = Place & { readonly own: WatchedProcess; readonly call: Call; readonly followsCancelled: boolean }

export class ProcessTurns {
  readonly #host: ServerUpstreams
  readonly #answering: AnsweringProcesses
  readonly #conflicts: Conflicts
  readonly #watched = new WeakMap<McpConnection, WatchedProcess>()
  /** A process that is being ended keeps its lock until it has exited. */
  readonly #ending = new Map<ServerProcess, { readonly wait: Wait; readonly watched: WatchedProcess | undefined }>()
  /** The calls that wait, and the starts that wait or are under way, in the order of their arrival. */
  readonly #queue = new Set<Place>()
  #isContended = false

  constructor(host: ServerUpstreams, answering: AnsweringProcesses, conflicts: Conflicts) {
    this.#host = host
    this.#answering = answering
    this.#conflicts = conflicts
  }

  /** The process has started. Returns the locks and ports that it has. */
  watch(loop: ConnectionLoop): readonly LockOrPort[] {
    const { clock, latest, programs } = this.#host.options
    const { connection } = loop
    if (typeof connection?.pid !== 'number') return []
    const isOneOfMany = (): boolean => loop !== this.#host.main.loop && this.#host.members.size > watchedMax
    const source = programs.watchLocksAndPorts(connection.pid)
    const watched = new WatchedProcess(loop, source, { clock, latest, isOneOfMany })
    this.#watched.set(connection, watched)
    return watched.atStart
  }

  watchOf({ connection }: ConnectionLoop): WatchedProcess | undefined {
    return connection === null ? undefined : this.#watched.get(connection)
  }

  /** The locks and ports of the processes that have more of them. Without `isSuspect`, few processes are scanned. */
  lackedBy(own: WatchedProcess, { isSuspect }: { readonly isSuspect: boolean }): LockOrPort[] {
    const others = this.#othersThan(own).filter(({ held }) => isSuspect || held.length > own.held.length)
    if (others.length > 0) for (const each of [own, ...others]) each.scan()
    return others.flatMap(({ held }) => (held.length > own.held.length ? held : []))
  }

  /** Runs once a process is ready for a call. Resolves with an outcome if the call must not be sent. */
  admit(loop: ConnectionLoop, call: Call, cancelled: Signal): Promise<Outcome | null> | null {
    const own = this.watchOf(loop)
    if (own === undefined || !dependsOnState(call)) return null
    const others = this.#takesTurns ? this.#othersThan(own) : []
    const followsCancelled = others.some(({ isFinishing }) => isFinishing)
    const isBusy = followsCancelled || (this.#takesTurns && this.#queue.size > 0)
    const mustLook = own.isFirst(call) || isBusy || others.some(({ loop }) => loop.callers > 0)
    if (mustLook || this.#transactionsBefore(own).length > 0)
      return this.#admitAfterWait({ loop, own, call, followsCancelled }, cancelled)
    if (this.#takesTurns) own.noteSent()
    return null
  }

  /** What a further process must wait for before it starts. */
  admitStart(loop: ConnectionLoop): Promise<void>[] {
    if (this.#host.members.size <= watchedMax)
      this.#isContended ||= this.#othersThan({ loop }).some((each) => each.running > 0 && each.hasDatabaseOpen())
    const mustWait = (this.#isContended && !this.#conflicts.isKnown) || this.#transactionsBefore({ loop }).length > 0
    return mustWait ? [this.#awaitStartTurn({ loop })] : []
  }

  /** Whether a call has a database open that it may still close. A failure on that lock then shows nothing. */
  isDatabaseInUse(): boolean {
    return this.#othersThan(null).some(
      (each) => (each.running > 0 || each.isFinishing) && each.scan().some(isDatabase) && !each.keeps,
    )
  }

  /** Whether another process may have had the SQLite database on which a call of this one has just failed. */
  mayHaveMetTransaction(loop: ConnectionLoop): boolean {
    return this.#othersThan({ loop }).some((other) => other.idleMs < settleMs || other.isInTransaction())
  }

  /** A call has failed on another process's database. Returns false if calls were taking turns already. */
  noteContention(): boolean {
    const isNews = !this.#takesTurns
    this.#isContended = true
    return isNews
  }

  /** Ends it after its running calls, unless it has a task. */
  end(process: ServerProcess, wait: Wait = 'long'): void {
    const watched = this.watchOf(process.loop)
    if (this.#ending.has(process) || watched?.hasTask) return
    this.#ending.set(process, { wait, watched })
    void this.#answering.endOne(process).finally(() => this.#ending.delete(process))
    // It may be waiting for the lock, and its calls for it.
    if (process.loop.connection === null) void process.remove({ now: true })
  }

  async #admitAfterWait(ticket: Ticket, signal: Signal): Promise<Outcome | null> {
    const { clock, latest, server } = this.#host.options
    const { own, call } = ticket
    const isMain = own.loop === this.#host.main.loop
    const callMs = timeOf(call, latest())
    const [brief, short] = [Math.min(briefWaitMs, callMs / 2), Math.min(shortWaitMs, callMs / 4)]
    const limits = { none: 0, brief, short, long: callMs * longWaitShare }
    const began = clock.monotonic()
    let last: { readonly wait: Wait; readonly untilMs: number } | undefined
    this.#queue.add(ticket)
    own.waiting += 1
    try {
      for (;;) {
        const waitedMs = clock.monotonic() - began
        if (isMain && waitedMs >= brief) this.#endTransactions(own)
        const wait = this.#isBehind(ticket)
          ? 'long'
          : isMain
            ? this.#clearForMain(ticket)
            : this.#clearForAnswering(own, waitedMs >= short)
        if (!isMain && this.#conflicts.hasOneProcess && !own.scan().some(isFixed))
          return notSent(server.name, 'allows only one process')
        if (wait !== last?.wait) last = { wait, untilMs: Math.min(limits.long, waitedMs + limits[wait]) }
        if (signal.aborted || waitedMs >= last.untilMs) break
        await pause(pollMs, { clock, signal })
      }
    } finally {
      this.#queue.delete(ticket)
      own.waiting -= 1
    }
    own.noteSent()
    if (this.#host.members.size <= watchedMax) void this.#watchCall(own)
    return null
  }

  async #awaitStartTurn(place: Place): Promise<void> {
    const { members, options } = this.#host
    const { clock, latest } = options
    const { loop } = place
    const waitWhile = async (isWaiting: () => boolean, ms: number): Promise<void> => {
      const until = clock.monotonic() + ms
      while (loop.isActive && clock.monotonic() < until && isWaiting()) await pause(pollMs, { clock })
    }
    // A start that began before the calls took turns is not in the queue.
    const isStarting = ({ loop: other }: Place): boolean => other.ageMs > 0 && other.connection === null
    this.#queue.add(place)
    await waitWhile(() => this.#isBehind(place) || [...members].some(isStarting), latest().timeoutMs * longWaitShare)
    void waitWhile(() => loop.connection === null, shortWaitMs).then(() => this.#queue.delete(place))
  }

  /** Whether it is another process's turn. One that keeps the lock goes on, because the others wait for its end. */
  #isBehind(place: Place): boolean {
    if (this.#transactionsBefore(place).length > 0) return true
    if (!this.#takesTurns) return false
    const own = this.watchOf(place.loop)
    own?.scan()
    if (own?.keeps || own?.isFinishing) return false
    for (const earlier of this.#queue) {
      if (earlier === place) break
      if (earlier.loop !== place.loop) return true
    }
    // A longer call, such as one with an open question, is in the way only while it has the lock.
    const isInTheWay = (other: WatchedProcess): boolean =>
      other.hasBegunWithin(shortWaitMs) || (other.running > 0 && other.scan().some(isDatabase)) || other.isReading()
    return this.#othersThan(place).some((other) => !other.keeps && isInTheWay(other))
  }

  /** The processes whose transaction this one waits for. Only the main one waits for an idle one, which it can end. */
  #transactionsBefore(place: Place): WatchedProcess[] {
    const { main, members } = this.#host
    if (members.size === 0 || members.size > watchedMax) return []
    // The call may not need the database, so it does not wait for a user.
    const isInTheWay = (other: WatchedProcess): boolean => other.isInTransaction() && !other.isAwaitingAnswers
    if (place.loop === main.loop) {
      const ending = [...this.#ending.values()].flatMap(({ watched }) => watched ?? [])
      return [...new Set([...this.#othersThan(place), ...ending])].filter(isInTheWay)
    }
    const mayWaitFor = ({ loop, mayBeWorking }: WatchedProcess): boolean =>
      mayBeWorking && (loop === main.loop || !this.#conflicts.hasAsked)
    return this.#othersThan(place).filter((other) => mayWaitFor(other) && isInTheWay(other))
  }

  #endTransactions(main: WatchedProcess): void {
    const holders = new Set(this.#transactionsBefore(main).map(({ loop }) => loop))
    for (const process of this.#host.members) if (holders.has(process.loop)) this.end(process)
  }

  #clearForMain({ own: main, call, followsCancelled }: Ticket): Wait {
    if (!main.isFirst(call) && !followsCancelled) return 'none'
    let hasTask = false
    for (const process of this.#host.members) {
      const watched = process.wasCalled && !this.#ending.has(process) ? this.watchOf(process.loop) : undefined
      const taken = watched?.scan() ?? []
      // A lock that is not fixed is a process's own if the main one has taken one too.
      if (!taken.some((each) => each.isFixed || (each.kind === 'lock' && main.scan().length === 0))) continue
      const isCertain = this.#conflicts.isKnown || taken.some(isDatabase)
      hasTask ||= isCertain && watched?.hasTask === true
      this.end(process, isCertain ? 'long' : 'short')
    }
    const waits = new Set(Array.from(this.#ending.values(), ({ wait }) => wait))
    if (hasTask || waits.has('long')) return 'long'
    return waits.size > 0 ? 'short' : waitForCallsOf(this.#othersThan(main))
  }

  /** `hasWaited`: long enough for a job in the background to close its database. */
  #clearForAnswering(own: WatchedProcess, hasWaited: boolean): Wait {
    const { main, members, options } = this.#host
    const conflicts = this.#conflicts
    const looksAtAll = members.size <= watchedMax || this.#takesTurns
    const others = this.#othersThan(own).filter(
      ({ loop, taken }) => looksAtAll || loop === main.loop || taken.some(isStore),
    )
    // No other process can have what this one has.
    if (own.scan().some(isFixed)) return 'none'
    for (const each of others) each.scan()
    const holder = others.find(
      ({ taken, keeps, running }) => taken.some(isDatabase) || (taken.some(isStore) && (keeps || running === 0)),
    )
    const store = holder?.taken.find(isStore)
    if (store && holder?.keeps && hasWaited) conflicts.conclude(`it keeps ${describeHeld(store)}`)
    const isLeaving =
      this.#takesTurns && (main.loop.exits.length > 0 || [...this.#ending.keys()].some(({ loop }) => loop !== own.loop))
    if (!conflicts.isKnown) return holder || isLeaving ? 'long' : waitForCallsOf(others)
    if (conflicts.hasOneProcess) return 'none'
    // The end of an account's main process would be reported as lost state.
    const mayYield = (loop: ConnectionLoop): boolean => loop !== main.loop || options.account === undefined
    const holders = others.filter(({ loop, taken }) => taken.some(isFixed) && mayYield(loop))
    for (const process of members) if (holders.some(({ loop }) => loop === process.loop)) this.end(process)
    if (holders.some(({ loop, idleMs }) => loop === main.loop && loop.callers === 0 && idleMs >= 0)) main.restart()
    return isLeaving || holders.length > 0 ? 'long' : 'none'
  }

  /** Looks for a database while the call runs, less and less often. */
  async #watchCall(process: WatchedProcess): Promise<void> {
    if (process.isWatched) return
    const { clock } = this.#host.options
    process.isWatched = true
    for (let ms = 0; ms < shortWaitMs && !this.#takesTurns && process.running > 0; ms += lookAfter(ms)) {
      await pause(lookAfter(ms), { clock })
      this.#isContended ||= process.running > 0 && process.hasDatabaseOpen()
    }
    process.isWatched = false
  }

  get #takesTurns(): boolean {
    return this.#isContended || this.#conflicts.isKnown
  }

  #othersThan(own: Place | null): WatchedProcess[] {
    const { main, members } = this.#host
    return [main, ...members].flatMap(({ loop }) => (loop === own?.loop ? [] : (this.watchOf(loop) ?? [])))
  }
}

/** Their calls may be reading a database that this one would write, or be about to take a lock. */
function waitForCallsOf(others: readonly WatchedProcess[]): Wait {
  if (others.some((each) => each.isReading())) return 'short'
  return others.some((each) => each.hasBegunWithin(settleMs)) ? 'brief' : 'none'
}

/** A database, or the lock of a whole folder. The latter may also be a job's, so it counts only between calls. */
const isStore = (held: LockOrPort): boolean =>
  isDatabase(held) || (held.isFixed && /\/(?:LOCK|\.lock)$/.test(held.name))
const lookAfter = (ms: number): number => Math.max(4, ms / 50)

const settleMs = 1000
const briefWaitMs = 3000
const shortWaitMs = 10_000
const longWaitShare = 0.9
const pollMs = 50
/** More processes, as of many users, are too many to look at without a reason. The earlier ones have been watched. */
const watchedMax = 8
