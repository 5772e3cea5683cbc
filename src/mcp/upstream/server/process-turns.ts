/**
 * A server may take a lock or a port only in a call, so that the first of its processes to be called has it. So before a
 * process first runs a tool, the node looks at the others, and clears the way if it may:
 *
 * - The main process comes first, so that callers that cannot answer keep their results. Others that have taken a lock or
 *   a port end, after their running calls.
 * - An answering process only waits, unless the server is known to allow one process (process-conflicts.ts). Then the
 *   holder ends too. If that is the main process, it starts again, without the lock.
 *
 * Some servers open a database for each call, so any call waits while another process is in such a call. A call may not
 * need that lock, so it is sent when its wait is over in any case.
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

export class ProcessTurns {
  readonly #host: ServerUpstreams
  readonly #answering: AnsweringProcesses
  readonly #conflicts: Conflicts
  readonly #watched = new WeakMap<McpConnection, WatchedProcess>()
  /** A process that is being ended keeps its lock until it has exited. */
  readonly #ending = new Map<ServerProcess, Wait>()

  constructor(host: ServerUpstreams, answering: AnsweringProcesses, conflicts: Conflicts) {
    this.#host = host
    this.#answering = answering
    this.#conflicts = conflicts
  }

  /** The process has started. Returns the locks and ports that it has. */
  watch(loop: ConnectionLoop): readonly LockOrPort[] {
    const { options } = this.#host
    const { connection } = loop
    if (typeof connection?.pid !== 'number') return []
    const watched = new WatchedProcess(loop, options.programs.watchLocksAndPorts(connection.pid), options)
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
    const mayWait = own.isFirst(call) || (this.#looksAtAll && this.#meetsQuery(own))
    return mayWait ? this.#admitAfterWait(own, call, cancelled) : null
  }

  /** Ends it after its running calls, unless it has a task. */
  end(process: ServerProcess, wait: Wait = 'long'): void {
    if (this.#ending.has(process) || this.watchOf(process.loop)?.hasTask) return
    this.#ending.set(process, wait)
    void this.#answering.endOne(process).finally(() => this.#ending.delete(process))
    // It may be waiting for the lock, and its calls for it.
    if (process.loop.connection === null) void process.remove({ now: true })
  }

  async #admitAfterWait(own: WatchedProcess, call: Call, signal: Signal): Promise<Outcome | null> {
    const { clock, latest, server } = this.#host.options
    const isMain = own.loop === this.#host.main.loop
    const callMs = timeOf(call, latest())
    const [brief, short] = [Math.min(briefWaitMs, callMs / 2), Math.min(shortWaitMs, callMs / 4)]
    const limits = { none: 0, brief, short, long: callMs * longWaitShare }
    const began = clock.monotonic()
    let last: { readonly wait: Wait; readonly untilMs: number } | undefined
    for (;;) {
      const waitedMs = clock.monotonic() - began
      const isKept = ({ idleMs }: WatchedProcess): boolean => waitedMs >= (idleMs >= closeMs ? short : callMs / 2)
      const wait = isMain ? this.#clearForMain(own, own.isFirst(call)) : this.#clearForAnswering(own, isKept)
      if (!isMain && this.#conflicts.hasOneProcess && !own.taken.some(isFixed))
        return notSent(server.name, 'allows only one process')
      if (wait !== last?.wait) last = { wait, untilMs: Math.min(limits.long, waitedMs + limits[wait]) }
      if (signal.aborted || waitedMs >= last.untilMs) break
      await pause(pollMs, { clock, signal })
    }
    own.noteFirstCall()
    return null
  }

  #clearForMain(main: WatchedProcess, isFirst: boolean): Wait {
    let hasTask = false
    for (const process of isFirst ? this.#host.members : []) {
      const watched = process.wasCalled && !this.#ending.has(process) ? this.watchOf(process.loop) : undefined
      const taken = watched?.scan() ?? []
      // A lock that is not fixed is a process's own if the main one has taken one too.
      if (!taken.some((each) => each.isFixed || (each.kind === 'lock' && main.scan().length === 0))) continue
      const isCertain = this.#conflicts.isKnown || taken.some(isDatabase)
      hasTask ||= isCertain && watched?.hasTask === true
      this.end(process, isCertain ? 'long' : 'short')
    }
    const waits = new Set(this.#ending.values())
    if (hasTask || waits.has('long') || (!isFirst && this.#meetsQuery(main))) return 'long'
    if (waits.size > 0) return 'short'
    return this.#othersThan(main).some(({ isSettling }) => isSettling) ? 'brief' : 'none'
  }

  /** `isKept`: whether the call has waited long enough for this process to close its database. */
  #clearForAnswering(own: WatchedProcess, isKept: (holder: WatchedProcess) => boolean): Wait {
    const { main, members, options } = this.#host
    const conflicts = this.#conflicts
    const others = this.#othersThan(own).filter(
      ({ loop, taken }) => this.#looksAtAll || loop === main.loop || taken.some(isDatabase),
    )
    // No other process can have what this one has.
    if (own.scan().some(isFixed)) return 'none'
    for (const each of others) each.scan()
    const holder = others.find(({ taken }) => taken.some(isDatabase))
    const database = holder?.taken.find(isDatabase)
    if (holder && database && isKept(holder)) conflicts.conclude(`it keeps ${describeHeld(database)}`)
    const isSettling = others.some((each) => each.isSettling)
    if (!conflicts.isKnown) return holder ? 'long' : isSettling ? 'brief' : 'none'
    if (conflicts.hasOneProcess) return 'none'
    // The end of an account's main process would be reported as lost state.
    const mayYield = (loop: ConnectionLoop): boolean => loop !== main.loop || options.account === undefined
    const holders = others.filter(({ loop, taken }) => taken.some(isFixed) && mayYield(loop))
    for (const process of members) if (holders.some(({ loop }) => loop === process.loop)) this.end(process)
    if (holders.some(({ loop, idleMs }) => loop === main.loop && idleMs >= 0)) main.restart()
    const isLeaving = main.loop.exits.length > 0 || [...this.#ending.keys()].some(({ loop }) => loop !== own.loop)
    return isLeaving || holders.length > 0 || isSettling ? 'long' : 'none'
  }

  /** A server that has asked has a process for each user, which are too many to look at without a reason. */
  get #looksAtAll(): boolean {
    return !this.#conflicts.hasAsked || this.#conflicts.isKnown
  }

  #meetsQuery(own: WatchedProcess): boolean {
    const { main, members } = this.#host
    const isRival = ({ loop }: { readonly loop: ConnectionLoop }): boolean =>
      loop !== own.loop && loop.callers > 0 && this.watchOf(loop)?.isQuerying === true
    let hasRival = isRival(main)
    for (const each of members) hasRival ||= isRival(each)
    return hasRival && !own.isQuerying
  }

  #othersThan(own: WatchedProcess): WatchedProcess[] {
    const { main, members } = this.#host
    return [main, ...members].flatMap(({ loop }) => (loop === own.loop ? [] : (this.watchOf(loop) ?? [])))
  }
}

const briefWaitMs = 3000
const shortWaitMs = 10_000
const longWaitShare = 0.9
/** A process may close its database just after its reply. */
const closeMs = 1000
const pollMs = 100
