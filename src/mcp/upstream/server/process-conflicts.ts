/**
 * A shared server with answering processes may allow only one process, because it needs a file lock or a port. The rule
 * is: once the node knows that, all callers use the main process, as with `questions: false`, and `server show` reports
 * it. That lasts as long as the replica. If the server has ever asked a question, its processes take turns instead
 * (process-turns.ts), because somebody relies on its confirmations.
 *
 * A wrong conclusion would let a tool skip its confirmation. That a process has a lock or a port is too little, because a
 * second one may not need it. So the node needs one of these signs:
 *
 * - A second process fails twice to start, or to get a port, and the main one has started with a fixed lock or port. If
 *   that has none, the error must blame one, so that an outage does not count.
 * - A process does not close an embedded database, although another one's call waits for that.
 * - A call fails on a lock or a port that its error names, and that another process has.
 *
 * No failure counts while a call has a database open that it may still close.
 */
import path from 'node:path'
import { cannotAskEffect } from '../../../model/server/questions.ts'
import { describeHeld, type LockOrPort } from '../../../std/os/locks-and-ports.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import { failureTextOf, withFailureNote } from '../connection/refused-questions.ts'
import { notSent } from '../connection/unanswered.ts'
import type { AnsweringProcesses } from './answering-processes.ts'
import { timeOf } from './call-time.ts'
import type { ConnectionLoop, Sending } from './connection-loop.ts'
import { ProcessTurns } from './process-turns.ts'
import { trySecondStart } from './second-start.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'
import { isDatabase, isFixed } from './watched-process.ts'

export class ProcessConflicts {
  readonly turns: ProcessTurns
  readonly #host: ServerUpstreams
  readonly #answering: AnsweringProcesses
  /** What has shown that the server allows only one process, masked. */
  #cause: string | null = null
  /** Whether a second process is of no use even while the main one is idle. */
  #failsAtStart = false
  /** Set once the main process has started with a fixed lock or port: how long a second may take to start. */
  #secondStartMs: number | null = null
  /** Whether a call has failed on a transaction that the main process has left open. */
  #hasMetMainsTransaction = false
  #probing: Promise<string | null> | null = null
  /** The first start of a second process. Some servers kill whatever has their port, so calls wait for it. */
  #risk: Promise<unknown> | null = null

  constructor(host: ServerUpstreams, answering: AnsweringProcesses) {
    this.#host = host
    this.#answering = answering
    this.turns = new ProcessTurns(host, answering, this)
  }

  get isKnown(): boolean {
    return this.#cause !== null
  }

  get hasAsked(): boolean {
    const { asking, server } = this.#host.options
    return asking?.has(server.name) === true
  }

  /** Whether all callers use the main process. */
  get hasOneProcess(): boolean {
    return this.isKnown && !this.hasAsked
  }

  /** Whether no answering process may start. */
  get allowsNoSecond(): boolean {
    return this.hasOneProcess || this.#failsAtStart
  }

  /** Whether a loss of the main process would be the node's own doing. It is then started again here. */
  get risksMain(): boolean {
    return this.#risk !== null
  }

  get problems(): string[] {
    this.#hasMetMainsTransaction &&= this.#isMainIdleInTransaction
    const lockedOut = `calls of clients that can answer questions fail, because the main process keeps SQLite locked between calls; to serve all with one process, without questions, run: ${this.#command}`
    if (this.#cause === null) return this.#hasMetMainsTransaction ? [lockedOut] : []
    const ofAsking = this.#failsAtStart ? 'calls of clients that can answer questions fail' : 'its callers take turns'
    const effect = this.hasAsked
      ? `${ofAsking}; to serve all at once, without questions`
      : `it ${cannotAskEffect}; to accept that`
    // The cause may quote an account's process.
    const cause = this.#host.options.account ? '' : ` (${this.#cause})`
    return [`it allows only one process${cause}, so ${effect}, run: ${this.#command}`]
  }

  /** Resolves with the cause if the server is known to allow only one process, or a second one fails twice. */
  async probe(): Promise<string | null> {
    if (this.#cause !== null) return this.#cause
    this.#probing ??= this.#tryTwice(this.#trySecond()).finally(() => (this.#probing = null))
    return (await this.#probing) ?? this.#cause
  }

  noteStart(loop: ConnectionLoop): void {
    const { main, options } = this.#host
    const held = this.turns.watch(loop)
    const isSuspect = loop === main.loop && options.account === undefined && held.some(isFixed)
    if (!isSuspect || this.#secondStartMs !== null) return
    // The main process has just shown that nothing else keeps the server from starting.
    this.#secondStartMs = Math.max(secondStartMinMs, 5 * loop.ageMs)
    const first = this.#trySecond()
    const { connection } = loop
    this.#risk = first.then(async (failure) => {
      this.#risk = null
      if (loop.connection === connection || this.#host.isStopped || main.status.status !== 'ready') return
      if (failure !== null) this.#concludeFromStart(failure)
      await loop.open()
    })
    this.#probing = this.#tryTwice(first).finally(() => {
      this.#probing = null
      // A replica that has fallen asleep or failed meanwhile is checked after its next start.
      if (main.status.status !== 'ready') this.#secondStartMs = null
    })
    void this.#confirm()
  }

  noteFailedStart(reason: string): void {
    if (!startConflict.test(reason) || this.#probing !== null) return
    if (databaseConflict.test(reason)) this.turns.noteContention()
    void this.#confirm()
  }

  conclude(cause: string): void {
    if (this.#cause !== null) return
    const { log, mask } = this.#host.options
    this.#cause = mask(cause)
    log.warn('upstream-allows-one-process', { reason: this.#cause })
    if (this.allowsNoSecond) for (const process of this.#host.members) this.turns.end(process)
  }

  async callMain(call: Call, { cancelled }: Sending, send: () => Promise<Outcome>): Promise<Outcome> {
    if (this.#risk !== null) await this.#await(this.#risk, this.#timeOf(call) / 2, cancelled)
    return this.#afterCall(this.#host.main.loop, call, await send())
  }

  /** Resolves with null if the call was not sent, and belongs on the main process. */
  async callAnswering(process: ServerProcess, call: Call, sending: Sending): Promise<Outcome | null> {
    const { clock } = this.#host.options
    const began = clock.monotonic()
    if (this.#secondStartMs !== null && this.#probing !== null)
      await this.#await(this.#probing, this.#timeOf(call) / 2, sending.cancelled)
    if (this.allowsNoSecond && process.loop.connection === null) {
      this.turns.end(process)
      const refusal = `allows only one process, and has asked questions; to serve all without them, run: ${this.#command}`
      return this.hasOneProcess || !dependsOnState(call) ? null : notSent(this.#host.options.server.name, refusal)
    }
    const outcome = await process.call(call, sending)
    if (outcome.kind !== 'not-sent') return this.#afterCall(process.loop, call, outcome)
    const leftMs = (): number => began + this.#timeOf(call) - clock.monotonic()
    if (this.#probing !== null) await this.#await(this.#probing, leftMs(), sending.cancelled)
    return this.hasOneProcess && leftMs() > 0 ? null : outcome
  }

  /** Adds a note to a failure that another of the server's processes may have caused. */
  #afterCall(loop: ConnectionLoop, call: Call, outcome: Outcome): Outcome {
    const { main, members } = this.#host
    const own = this.turns.watchOf(loop)
    own?.noteOutcome(call, outcome)
    const text = members.size === 0 ? '' : failureTextOf(outcome)
    if (text.includes(sqliteConflict) && !call.params.includes(sqliteConflict))
      return this.#afterSqliteConflict(loop, call, outcome)
    if (text === '' || members.size + Number(main.isUsed) < 2) return outcome
    const isConflict = callConflict.test(text)
    const lacked = own && (isConflict || own.isFirst(call)) ? this.turns.lackedBy(own, { isSuspect: isConflict }) : []
    if (!isConflict && !lacked.some(isFixed)) return outcome
    // A tool may only be passing on the error of another program, or the caller's own text.
    const isNamed = (word: string): boolean => text.includes(word) && !call.params.includes(word)
    const named = isConflict ? lacked.find((each) => wordsFor(each).some(isNamed)) : undefined
    // A database that each call opens and closes only needs the calls to take turns.
    const isBrief = named === undefined ? isConflict && databaseConflict.test(text) : isDatabase(named)
    const isNews = isBrief && this.turns.noteContention()
    if (named !== undefined && !isNews && !(isBrief && this.turns.isDatabaseInUse()))
      this.conclude(`a call has failed on ${describeHeld(named)}`)
    else if (isConflict && named === undefined && loop === main.loop) void this.#answering.end({ sparesWork: true })
    return this.#withNote(outcome, call)
  }

  /** A transaction in the background looks like a lock that stays, so this never shows that only one process is allowed. */
  #afterSqliteConflict(loop: ConnectionLoop, call: Call, outcome: Outcome): Outcome {
    if (!this.turns.mayHaveMetTransaction(loop)) return outcome
    const isMain = loop === this.#host.main.loop
    this.#hasMetMainsTransaction ||= !isMain && this.#isMainIdleInTransaction
    if (isMain || !this.hasAsked) this.turns.noteContention()
    return this.#withNote(outcome, call)
  }

  get #isMainIdleInTransaction(): boolean {
    const main = this.turns.watchOf(this.#host.main.loop)
    return main?.isInTransaction() === true && !main.mayBeWorking
  }

  #withNote(outcome: Outcome, call: Call): Outcome {
    const note = this.hasOneProcess
      ? 'this server allows only one process; later calls all use that one'
      : `this server has a further process for clients that can answer questions; if it allows only one, run: ${this.#command}`
    return withFailureNote(outcome, call, `Note: ${note}`, 'quorate/processConflict')
  }

  #trySecond(): Promise<string | null> {
    return trySecondStart(this.#host, this.#secondStartMs, (loop) => this.turns.watchOf(loop))
  }

  async #tryTwice(first: Promise<string | null>): Promise<string | null> {
    if ((await first) === null) return null
    await this.#risk
    return this.#cause ?? this.#trySecond()
  }

  async #confirm(): Promise<void> {
    const failure = await this.probe()
    if (failure !== null && !this.turns.isDatabaseInUse()) this.#concludeFromStart(failure)
  }

  #concludeFromStart(cause: string): void {
    // A main process that has taken a lock in a call can give way.
    this.#failsAtStart ||= !this.turns.watchOf(this.#host.main.loop)?.scan().some(isFixed)
    this.conclude(cause)
  }

  get #command(): string {
    return `quorate server update ${this.#host.options.server.name} --set questions=false --force`
  }

  #timeOf(call: Call): number {
    return timeOf(call, this.#host.options.latest())
  }

  #await(event: Promise<unknown>, ms: number, cancelled: Signal): Promise<unknown> {
    return within(event, { clock: this.#host.options.clock, ms, cancelled })
  }
}

/** An error names a port, a locked file, or the folder whose lock that file is. */
function wordsFor({ kind, name }: LockOrPort): string[] {
  const file = path.basename(name)
  return kind !== 'port' && /^\.?lock$/i.test(file) ? [file, path.basename(path.dirname(name))] : [file]
}

const secondStartMinMs = 10_000

/** A port, and the locks of DuckDB, LevelDB, RocksDB, Qdrant and Chromium. Those of a database server pass. */
const callConflict = /EADDRINUSE|address already in use|set lock on file|\/LOCK: |another instance|ProcessSingleton/i
/** DuckDB, which many servers open only for a moment. */
const databaseConflict = /set lock on file/
const sqliteConflict = 'database is locked'
/** No caller chooses these words, so they may be more general. Docker's are among them. */
const startConflict = new RegExp(`${callConflict.source}|already (?:in use|running|allocated)`, 'i')
