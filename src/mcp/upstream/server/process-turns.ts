/**
 * A server may take a lock or a port only in a call, so that the first of its processes to be called has it. So before a
 * process first runs a tool, the node looks at the others, and clears the way if it may:
 *
 * - The main process comes first, so that callers that cannot answer keep their results. Others that have taken a lock or
 *   a port end, after their running calls.
 * - An answering process only waits, unless the server is known to allow one process (process-conflicts.ts). Then the
 *   holder ends too. If that is the main process, it starts again, without the lock.
 *
 * The call may not need that lock, so it is sent when the wait is over in any case.
 */
import { describeHeld, type LockOrPort } from '../../../std/os/locks-and-ports.ts'
import { pause } from '../../../std/pause.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { notSent } from '../connection/unanswered.ts'
import type { AnsweringProcesses } from './answering-processes.ts'
import { timeOf } from './call-time.ts'
import type { ConnectionLoop } from './connection-loop.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'
import { WatchedProcess } from './watched-process.ts'

type Conflicts = {
  readonly isKnown: boolean
  readonly hasAsked: boolean
  readonly hasOneProcess: boolean
  conclude(cause: string): void
}

/** Whether a call waits: not, for a while, or as long as it can, because it would surely fail otherwise. */
type Wait = 'none' | 'short' | 'long'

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
    const { programs, clock } = this.#host.options
    const { connection } = loop
    if (typeof connection?.pid !== 'number') return []
    const held = programs.watchLocksAndPorts(connection.pid)
    this.#watched.set(connection, new WatchedProcess(loop, held, clock))
    return held.atStart
  }

  watchOf({ connection }: ConnectionLoop): WatchedProcess | undefined {
    return connection === null ? undefined : this.#watched.get(connection)
  }

  /** The locks and ports of the processes that have more of them. Without `isSuspect`, few processes are scanned. */
  lackedBy(own: WatchedProcess, { isSuspect }: { readonly isSuspect: boolean }): LockOrPort[] {
    const others = this.#othersThan(own).filter(({ all }) => isSuspect || all.length > own.all.length)
    if (others.length > 0) for (const each of [own, ...others]) each.scan()
    return others.flatMap(({ all }) => (all.length > own.all.length ? all : []))
  }

  /** Runs once a process is ready for a call. Resolves with an outcome if the call must not be sent. */
  admit(loop: ConnectionLoop, call: Call, cancelled: Signal): Promise<Outcome | null> | null {
    const own = this.watchOf(loop)
    return own?.isFirst(call) === true ? this.#admitFirst(own, call, cancelled) : null
  }

  /** Ends it after its running calls, unless it may be running a task. */
  end(process: ServerProcess, wait: Wait = 'long'): void {
    if (process.mayRunTask || this.#ending.has(process)) return
    this.#ending.set(process, wait)
    void this.#answering.endOne(process).finally(() => this.#ending.delete(process))
    // It may be waiting for the lock, and its calls for it.
    if (process.loop.connection === null) void process.remove({ now: true })
  }

  async #admitFirst(own: WatchedProcess, call: Call, signal: Signal): Promise<Outcome | null> {
    const { clock, latest, server } = this.#host.options
    const isMain = own.loop === this.#host.main.loop
    const callMs = timeOf(call, latest())
    const limits = { none: 0, short: Math.min(shortWaitMs, callMs / 2), long: callMs * longWaitShare }
    const began = clock.monotonic()
    for (;;) {
      const wait = isMain ? this.#clearForMain(own) : this.#clearForAnswering(own)
      if (!isMain && this.#conflicts.hasOneProcess && !own.taken.some(isFixed))
        return notSent(server.name, 'allows only one process')
      if (signal.aborted || clock.monotonic() - began >= limits[wait]) break
      await pause(pollMs, { clock, signal })
    }
    // With a process for each user, first calls would form a long queue.
    if (!this.#conflicts.hasAsked || this.#conflicts.isKnown) own.noteFirstCall()
    return null
  }

  #clearForMain(main: WatchedProcess): Wait {
    for (const process of this.#host.members) {
      const taken = process.wasCalled && !this.#ending.has(process) ? (this.watchOf(process.loop)?.scan() ?? []) : []
      // A lock that is not fixed is a process's own if the main one has taken one too.
      if (taken.some((each) => each.isFixed || (each.kind === 'lock' && main.scan().length === 0)))
        this.end(process, this.#conflicts.isKnown || taken.some(isDatabase) ? 'long' : 'short')
    }
    const waits = new Set(this.#ending.values())
    if (waits.has('long')) return 'long'
    return waits.size > 0 || this.#othersThan(main).some(({ isSettling }) => isSettling) ? 'short' : 'none'
  }

  #clearForAnswering(own: WatchedProcess): Wait {
    const { main, members, options } = this.#host
    const conflicts = this.#conflicts
    const isCheap = !conflicts.hasAsked || conflicts.isKnown
    const others = this.#othersThan(own).filter(({ taken }) => isCheap || taken.some(isDatabase))
    // No other process can have what this one has.
    if ((others.length === 0 && !conflicts.isKnown) || own.scan().some(isFixed)) return 'none'
    for (const each of others) each.scan()
    const kept = others.find(({ keptDatabase }) => keptDatabase)?.keptDatabase
    if (kept !== undefined) conflicts.conclude(`it keeps ${describeHeld(kept)}`)
    if (!conflicts.isKnown)
      return others.some((each) => each.isSettling || each.taken.some(isDatabase)) ? 'short' : 'none'
    if (conflicts.hasOneProcess) return 'none'
    // The end of an account's main process would be reported as lost state.
    const mayYield = (loop: ConnectionLoop): boolean => loop !== main.loop || options.account === undefined
    const holders = others.filter(({ loop, taken }) => taken.some(isFixed) && mayYield(loop))
    for (const process of members) if (holders.some(({ loop }) => loop === process.loop)) this.end(process)
    if (holders.some(({ loop, isIdle }) => loop === main.loop && isIdle)) main.restart()
    const isLeaving = main.loop.exits.length > 0 || [...this.#ending.keys()].some(({ loop }) => loop !== own.loop)
    return isLeaving || holders.length > 0 || others.some(({ isSettling }) => isSettling) ? 'long' : 'none'
  }

  #othersThan(own: WatchedProcess): WatchedProcess[] {
    const { main, members } = this.#host
    return [main, ...members].flatMap(({ loop }) => (loop === own.loop ? [] : (this.watchOf(loop) ?? [])))
  }
}

const isFixed = (held: LockOrPort): boolean => held.isFixed
const isDatabase = ({ kind }: LockOrPort): boolean => kind === 'database'

const shortWaitMs = 10_000
const longWaitShare = 0.9
const pollMs = 100
