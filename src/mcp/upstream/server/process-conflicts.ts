/**
 * A shared server with answering processes may allow only one process, because it has a file lock or a port. It cannot
 * then serve both kinds of callers. The main process comes first, so that callers that cannot answer keep their
 * results, and the operator is told to switch the questions off.
 *
 * A server may take its lock only in a call, so that the first process to be called has it. So before the main process
 * first runs a tool, the other processes that hold a file lock end. Where the node cannot see a conflict, they end after
 * a call of the main process has failed on it.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import { within } from '../../../std/within.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { formsOnly } from '../connection/answer-abilities.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import { failureTextOf, withFailureNote } from '../connection/refused-questions.ts'
import type { AnsweringProcesses } from './answering-processes.ts'
import { timeOf } from './call-time.ts'
import type { ConnectionLoop, Sending } from './connection-loop.ts'
import { answeringOwner } from './owners.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'

export class ProcessConflicts {
  readonly #host: ServerUpstreams
  readonly #answering: AnsweringProcesses
  /** The tools and other methods that have succeeded in this main process, which so has any lock that they need. */
  #proven = { process: '', names: new Set<string>() }
  /** A process that is being ended keeps its lock until it has exited. */
  readonly #exits = new Map<ServerProcess, Promise<void>>()
  #reportedUntil = -Infinity

  constructor(host: ServerUpstreams, answering: AnsweringProcesses) {
    this.#host = host
    this.#answering = answering
  }

  get problems(): string[] {
    const isRecent = this.#host.options.clock.monotonic() < this.#reportedUntil
    return isRecent ? [`a call has failed on a file lock, and ${this.#advice}`] : []
  }

  /** Starts a process beside the main one, and ends it again. Resolves with the cause if that fails twice. */
  async probe(): Promise<string | null> {
    return (await this.#startOnce()) && this.#startOnce()
  }

  async callMain(call: Call, { cancelled }: Sending, send: () => Promise<Outcome>): Promise<Outcome> {
    if (!dependsOnState(call)) return send()
    const { main, options } = this.#host
    const { process } = main.loop
    if (this.#proven.process !== process) this.#proven = { process, names: new Set() }
    const { names } = this.#proven
    const name = toolNameOf(call) ?? call.method
    const exits = names.has(name) ? [] : this.#endLockHolders()
    if (exits.length > 0) {
      // The lock may be that process's own, so the call is sent even if the process is still busy.
      const ms = Math.min(exitWaitMs, timeOf(call, options.latest()) / 2)
      await within(Promise.all(exits), { clock: options.clock, ms, cancelled })
      if (cancelled.aborted) return { kind: 'cancelled' }
    }
    const outcome = await send()
    if (outcome.kind === 'result' && failureTextOf(outcome) === '' && names.size < provenMax) names.add(name)
    const advised = this.withAdvice(call, outcome)
    if (advised !== outcome) void this.#answering.end({ sparesWork: true })
    return advised
  }

  /** Adds a note to a failure that another of the server's processes may have caused. */
  withAdvice(call: Call, outcome: Outcome): Outcome {
    const { main, members, options } = this.#host
    if (members.size + Number(main.isUsed) < 2 || !lockConflict.test(failureTextOf(outcome))) return outcome
    // A tool may only be passing on the error of another program.
    const isConfirmed = [main, ...members].some((each) => this.#holdsLock(each))
    if (isConfirmed) this.#reportedUntil = options.clock.monotonic() + reportedMs
    return withFailureNote(outcome, call, `Note: ${this.#advice}`, 'quorate/processConflict')
  }

  get #advice(): string {
    const command = `quorate server update ${this.#host.options.server.name} --set questions=false --force`
    return `this server has a further process for clients that can answer questions; if it allows only one, run: ${command}`
  }

  /** Returns the exits to wait for. A main process that has a lock already either has the disputed one, or its own. */
  #endLockHolders(): Promise<void>[] {
    const { main, members } = this.#host
    const holders = [...members].filter((each) => each.wasCalled && !each.mayRunTask && this.#holdsLock(each))
    for (const process of holders.length === 0 || this.#holdsLock(main) ? [] : holders) {
      if (this.#exits.has(process)) continue
      const exit = this.#answering.endOne(process).finally(() => this.#exits.delete(process))
      this.#exits.set(process, exit)
    }
    return [...this.#exits.values()]
  }

  #holdsLock({ loop }: { readonly loop: ConnectionLoop }): boolean {
    const pid = loop.connection?.pid
    return typeof pid === 'number' && this.#host.options.programs.holdsFileLock(pid)
  }

  async #startOnce(): Promise<string | null> {
    const host = this.#host
    const { table, version, links } = host.options
    if (links.era === 'modern' || host.main.status.status !== 'ready') return null
    const process = table.use(host, answeringOwner('probe', formsOnly, version), false, 'free')
    if (process instanceof OperatingError) return null
    await process.during(() => process.loop.open())
    await process.remove()
    // A server that is being stopped, or whose main process has failed too, has shown nothing.
    if (host.isStopped || !host.main.isActive) return null
    // Any advice after the cause is for a server that does not start at all.
    return process.startFailure?.split('; ')[0] ?? null
  }
}

/** Beyond that many tools, the node only looks for locks more often. */
const provenMax = 1000
const exitWaitMs = 10_000
const reportedMs = 300_000

/** A port, and the locks of DuckDB, LevelDB, RocksDB and Chromium. Those of a database server are no such conflict. */
const lockConflict = /EADDRINUSE|[Aa]ddress already in use|set lock on file|\/LOCK: |ProcessSingleton/
