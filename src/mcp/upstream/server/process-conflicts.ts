/**
 * A shared server with answering processes may allow only one process, because it needs a file lock or a port. The rule
 * is: once the node has seen that, all callers use the main process, as with `questions: false`, and `server show`
 * reports it. That is the only way in which such a server can serve everybody. It lasts as long as the replica.
 *
 * A tool may then skip its confirmation. So the rule never applies to a server that has asked a question, and it needs
 * one of these signs, which a mere outage does not give:
 *
 * - A second process fails to start twice, and either it blames a lock or a port, or the main one has started with one.
 * - A second process starts with the lock or the port of the main one, which has ended.
 * - Another process keeps a fixed lock or port that it has taken in a call. The node looks for that before an answering
 *   process first runs a tool, so that the call need not fail.
 * - A call fails on a lock or a port that it names, and that another process has.
 *
 * Until then the main process comes first, so that callers that cannot answer keep their results. Before it first runs
 * a tool, the other processes that have taken a lock or a port end.
 */
import path from 'node:path'
import { cannotAskEffect } from '../../../model/server/questions.ts'
import type { LockOrPort } from '../../../std/os/locks-and-ports.ts'
import { pause } from '../../../std/pause.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import { isBound } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { failureTextOf, withFailureNote } from '../connection/refused-questions.ts'
import { notSent } from '../connection/unanswered.ts'
import type { AnsweringProcesses } from './answering-processes.ts'
import { timeOf } from './call-time.ts'
import type { ConnectionLoop, Sending } from './connection-loop.ts'
import { trySecondStart } from './second-start.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'
import { WatchedProcess } from './watched-process.ts'

export class ProcessConflicts {
  readonly #host: ServerUpstreams
  readonly #answering: AnsweringProcesses
  readonly #watched = new WeakMap<McpConnection, WatchedProcess>()
  /** A process that is being ended keeps its lock until it has exited. */
  readonly #exits = new Map<ServerProcess, Promise<void>>()
  /** What has shown that the server allows only one process, masked. */
  #cause: string | null = null
  #probing: Promise<string | null> | null = null
  /** The first main process that has started with a fixed lock or port, and how long a second may take to start. */
  #fixedStart: { readonly fixed: LockOrPort[]; readonly process: string; readonly limitMs: number } | null = null

  constructor(host: ServerUpstreams, answering: AnsweringProcesses) {
    this.#host = host
    this.#answering = answering
  }

  /** Whether all callers use the main process. */
  get hasOneProcess(): boolean {
    return this.#cause !== null && !this.#hasAsked
  }

  get problems(): string[] {
    if (this.#cause === null) return []
    const effect = this.#hasAsked ? 'clients that can answer questions may fail' : `it ${cannotAskEffect}`
    // The cause may quote an account's process.
    const cause = this.#host.options.account ? '' : ` (${this.#cause})`
    return [`it allows only one process${cause}, so ${effect}; to accept that, run: ${this.#command}`]
  }

  /** Resolves with the cause if the server is known to allow only one process, or a second one does not start. */
  async probe(): Promise<string | null> {
    if (this.#cause !== null) return this.#cause
    this.#probing ??= trySecondStart(this.#host, this.#fixedStart?.limitMs ?? null).finally(
      () => (this.#probing = null),
    )
    return (await this.#probing) ?? this.#cause
  }

  noteStart(loop: ConnectionLoop): void {
    const { main, options } = this.#host
    const { connection } = loop
    if (typeof connection?.pid !== 'number') return
    const held = options.programs.watchLocksAndPorts(connection.pid)
    this.#watched.set(connection, new WatchedProcess(loop, held, options.clock))
    const fixed = held.atStart.filter(({ isFixed }) => isFixed)
    if (fixed.length === 0 || options.account !== undefined) return
    const first = this.#fixedStart
    if (loop === main.loop && first === null) {
      this.#fixedStart = { fixed, process: loop.process, limitMs: Math.max(waitMaxMs, 5 * loop.ageMs) }
      // The main process has just shown that nothing else keeps the server from starting.
      void this.#confirm()
    } else if (loop !== main.loop && first !== null && first.process !== main.loop.process) {
      // Some servers kill whatever has their port.
      const seized = fixed.find(({ name }) => first.fixed.some((each) => each.name === name))
      if (seized !== undefined) this.#conclude(`a second one has taken over ${describe(seized)}`)
    }
  }

  noteFailedStart(reason: string): void {
    if (startConflict.test(reason) && this.#probing === null) void this.#confirm()
  }

  /** Sends a call to the main process. */
  async callMain(call: Call, sending: Sending, send: () => Promise<Outcome>): Promise<Outcome> {
    const { main, members } = this.#host
    const watched = this.#watchOf(main.loop)
    if (watched?.isFirst(call) ?? dependsOnState(call)) {
      const { cancelled } = sending
      const deadline = this.#deadlineOf(call)
      while (this.#othersThan(main.loop).some((each) => each.isSettling) && (await this.#pause(deadline, cancelled)));
      const exits = this.#endHolders(watched)
      if (exits.length > 0) await this.#until(Promise.all(exits), deadline, cancelled)
      if (cancelled.aborted) return { kind: 'cancelled' }
      const holder = [...members].find((each) => this.#mustServe(each, call))
      if (holder !== undefined) {
        holder.soleUser.add(call)
        return holder.during(() => holder.loop.call(call, sending))
      }
      watched?.noteFirstCall()
    }
    return this.#afterCall(main.loop, call, await send())
  }

  /** Sends a call to an answering process. Resolves with null if it was not sent, and belongs on the main one. */
  async callAnswering(process: ServerProcess, call: Call, sending: Sending): Promise<Outcome | null> {
    const { clock, latest } = this.#host.options
    const deadline = clock.monotonic() + timeOf(call, latest())
    const outcome = await process.call(call, sending)
    if (outcome.kind !== 'not-sent') return this.#afterCall(process.loop, call, outcome)
    if (this.#probing !== null) await this.#until(this.#probing, deadline, sending.cancelled)
    return this.hasOneProcess && clock.monotonic() < deadline ? null : outcome
  }

  /** Runs once an answering process is ready for a call. Resolves with an outcome if the call must not be sent. */
  admit(loop: ConnectionLoop, call: Call, cancelled: Signal): Promise<Outcome | null> | null {
    const watched = this.#watchOf(loop)
    return watched?.isFirst(call) === true && !this.#hasAsked ? this.#admitFirst(watched, loop, call, cancelled) : null
  }

  async #admitFirst(
    watched: WatchedProcess,
    loop: ConnectionLoop,
    call: Call,
    cancelled: Signal,
  ): Promise<Outcome | null> {
    // No other process could have its lock or port.
    if (watched.sample().fixed.length > 0) return null
    const deadline = this.#deadlineOf(call)
    const isInDoubt = (other: WatchedProcess): boolean => {
      const { fixed, kept } = other.sample()
      if (kept !== undefined) this.#conclude(`it keeps ${describe(kept)}`)
      return other.isSettling || fixed.length > 0
    }
    while (this.#othersThan(loop).some(isInDoubt) && !this.hasOneProcess && (await this.#pause(deadline, cancelled)));
    if (this.hasOneProcess) return notSent(this.#host.options.server.name, 'allows only one process')
    watched.noteFirstCall()
    return null
  }

  /** Adds a note to a failure that another of the server's processes may have caused. */
  #afterCall(loop: ConnectionLoop, call: Call, outcome: Outcome): Outcome {
    const { main, members } = this.#host
    const watched = this.#watchOf(loop)
    if (watched?.noteOutcome(call, outcome) === true && !this.#hasAsked) watched.sample()
    const text = members.size === 0 ? '' : failureTextOf(outcome)
    if (members.size + Number(main.isUsed) < 2 || !callConflict.test(text)) return outcome
    const held = this.#othersThan(loop).flatMap((each) => [...each.held.atStart, ...each.held.taken()])
    // A tool may only be passing on the error of another program, or the caller's own text.
    const named = held.find(({ name, isWhole }) => isWhole && text.includes(path.basename(name)))
    if (named !== undefined) this.#conclude(`a call has failed on ${describe(named)}`)
    else if (loop === main.loop) void this.#answering.end({ sparesWork: true })
    const note = this.hasOneProcess
      ? 'this server allows only one process; later calls all use that one'
      : `this server has a further process for clients that can answer questions; if it allows only one, run: ${this.#command}`
    return withFailureNote(outcome, call, `Note: ${note}`, 'quorate/processConflict')
  }

  async #confirm(): Promise<void> {
    const failure = await this.probe()
    if (failure !== null) this.#conclude(`a second one does not start: ${failure}`)
  }

  #conclude(cause: string): void {
    if (this.#cause !== null) return
    const { log, mask } = this.#host.options
    this.#cause = mask(cause)
    log.warn('upstream-allows-one-process', { reason: this.#cause })
    if (!this.hasOneProcess) return
    for (const process of this.#host.members) if (!process.mayRunTask) this.#end(process)
  }

  /** Returns the exits to wait for. A lock that is not fixed is a process's own if the main one has taken one too. */
  #endHolders(main: WatchedProcess | undefined): Promise<void>[] {
    let mainHasOwn: boolean | undefined
    const isInTheWay = ({ isFixed }: LockOrPort): boolean =>
      isFixed || !(mainHasOwn ??= (main?.held.taken().length ?? 0) > 0)
    for (const each of this.#host.members)
      if (each.wasCalled && !each.mayRunTask && this.#watchOf(each.loop)?.held.taken().some(isInTheWay)) this.#end(each)
    return [...this.#exits.values()]
  }

  /** A process that stays busy with a fixed lock or port is the only one that can run a tool which needs it. */
  #mustServe(process: ServerProcess, call: Call): boolean {
    if (this.#hasAsked || call.method !== 'tools/call' || isBound(call) || process.phase === 'stopping') return false
    return (this.#watchOf(process.loop)?.sample().fixed.length ?? 0) > 0
  }

  #end(process: ServerProcess): void {
    if (this.#exits.has(process)) return
    const exit = this.#answering.endOne(process).finally(() => this.#exits.delete(process))
    this.#exits.set(process, exit)
    // It may be waiting for the lock, and its calls for it.
    if (process.loop.connection === null) void process.remove({ now: true })
  }

  get #hasAsked(): boolean {
    const { asking, server } = this.#host.options
    return asking?.has(server.name) === true
  }

  get #command(): string {
    return `quorate server update ${this.#host.options.server.name} --set questions=false --force`
  }

  #watchOf({ connection }: ConnectionLoop): WatchedProcess | undefined {
    return connection === null ? undefined : this.#watched.get(connection)
  }

  #othersThan(loop: ConnectionLoop): WatchedProcess[] {
    const { main, members } = this.#host
    return [main, ...members].flatMap((each) => (each.loop === loop ? [] : (this.#watchOf(each.loop) ?? [])))
  }

  /** The lock may be one that the call does not need, so the call is sent when this time is up. */
  #deadlineOf(call: Call): number {
    const { clock, latest } = this.#host.options
    return clock.monotonic() + Math.min(waitMaxMs, timeOf(call, latest()) / 2)
  }

  #until(event: Promise<unknown>, deadline: number, cancelled: Signal): Promise<unknown> {
    const { clock } = this.#host.options
    return within(event, { clock, ms: deadline - clock.monotonic(), cancelled })
  }

  /** Resolves with false if the wait is over. */
  async #pause(deadline: number, signal: Signal): Promise<boolean> {
    const { clock } = this.#host.options
    await pause(pollMs, { clock, signal })
    return !signal.aborted && clock.monotonic() < deadline
  }
}

const describe = ({ kind, name }: LockOrPort): string => (kind === 'port' ? `port ${name}` : `a lock on ${name}`)

const waitMaxMs = 10_000
const pollMs = 100

/** A port, and the locks of DuckDB, LevelDB, RocksDB and Chromium. Those of SQLite or a database server pass. */
const callConflict = /EADDRINUSE|address already in use|set lock on file|\/LOCK: |ProcessSingleton/i
/** No caller chooses these words, so they may be more general. Docker's are among them. */
const startConflict = new RegExp(`${callConflict.source}|already (?:in use|running|allocated)|another instance`, 'i')
