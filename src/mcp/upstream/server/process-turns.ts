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
 * it has seen a database or a conflict, the processes run their calls one after another, in the order of arrival.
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

type Ticket = { readonly own: WatchedProcess; readonly call: Call }

export class ProcessTurns {
  readonly #host: ServerUpstreams
  readonly #answering: AnsweringProcesses
  readonly #conflicts: Conflicts
  readonly #watched = new WeakMap<McpConnection, WatchedProcess>()
  /** A process that is being ended keeps its lock until it has exited. */
  readonly #ending = new Map<ServerProcess, Wait>()
  /** The calls that wait, in the order of their arrival. */
  readonly #queue = new Set<Ticket>()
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
    if (own.isFirst(call) || (this.#takesTurns && this.#othersThan(own).some(({ loop }) => loop.callers > 0)))
      return this.#admitAfterWait({ own, call }, cancelled)
    if (this.#takesTurns) own.noteSent()
    return null
  }

  /** A call has failed on another process's database. Returns false if calls were taking turns already. */
  noteContention(): boolean {
    const isNews = !this.#takesTurns
    this.#isContended = true
    return isNews
  }

  /** Ends it after its running calls, unless it has a task. */
  end(process: ServerProcess, wait: Wait = 'long'): void {
    if (this.#ending.has(process) || this.watchOf(process.loop)?.hasTask) return
    this.#ending.set(process, wait)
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

  /** Whether it is another process's turn. One that keeps the lock goes on, because the others wait for its end. */
  #isBehind(ticket: Ticket): boolean {
    if (!this.#takesTurns) return false
    const { own } = ticket
    own.scan()
    if (own.keeps) return false
    for (const earlier of this.#queue) {
      if (earlier === ticket) break
      if (earlier.own !== own) return true
    }
    // A longer call, such as one with an open question, is in the way only while it has the lock.
    const isInTheWay = (other: WatchedProcess): boolean =>
      other.hasBegunWithin(shortWaitMs) || (other.running > 0 && other.scan().some(isDatabase))
    return this.#othersThan(own).some((other) => !other.keeps && isInTheWay(other))
  }

  #clearForMain({ own: main, call }: Ticket): Wait {
    let hasTask = false
    for (const process of main.isFirst(call) ? this.#host.members : []) {
      const watched = process.wasCalled && !this.#ending.has(process) ? this.watchOf(process.loop) : undefined
      const taken = watched?.scan() ?? []
      // A lock that is not fixed is a process's own if the main one has taken one too.
      if (!taken.some((each) => each.isFixed || (each.kind === 'lock' && main.scan().length === 0))) continue
      const isCertain = this.#conflicts.isKnown || taken.some(isDatabase)
      hasTask ||= isCertain && watched?.hasTask === true
      this.end(process, isCertain ? 'long' : 'short')
    }
    if (!main.isFirst(call)) return 'none'
    const waits = new Set(this.#ending.values())
    if (hasTask || waits.has('long')) return 'long'
    if (waits.size > 0) return 'short'
    return this.#othersThan(main).some(isSettling) ? 'brief' : 'none'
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
    if (!conflicts.isKnown) return holder || isLeaving ? 'long' : others.some(isSettling) ? 'brief' : 'none'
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

  #othersThan(own: WatchedProcess): WatchedProcess[] {
    const { main, members } = this.#host
    return [main, ...members].flatMap(({ loop }) => (loop === own.loop ? [] : (this.watchOf(loop) ?? [])))
  }
}

/** A database, or the lock of a whole folder. The latter may also be a job's, so it counts only between calls. */
const isStore = (held: LockOrPort): boolean =>
  isDatabase(held) || (held.isFixed && /\/(?:LOCK|\.lock)$/.test(held.name))
const isSettling = (process: WatchedProcess): boolean => process.hasBegunWithin(settleMs)
const lookAfter = (ms: number): number => Math.max(4, ms / 50)

const settleMs = 1000
const briefWaitMs = 3000
const shortWaitMs = 10_000
const longWaitShare = 0.9
const pollMs = 50
/** More processes, as of many users, are too many to look at without a reason. The earlier ones have been watched. */
const watchedMax = 8
