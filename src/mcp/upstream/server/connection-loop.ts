/**
 * Drives one process or connection, whoever owns it. It passes events to the state machine in `process/lifecycle.ts`,
 * and opens or closes the MCP connection as that decides. If an HTTP server has lost the session, the calls that it
 * refused are sent once more on a new one.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { withLastWords } from '../../../model/server/replica.ts'
import type { FixedDefinition } from '../../../model/server/server-keys.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import { showsConflict } from '../../../process/child/last-words.ts'
import { ProcessLifecycle, type Event, type Restart } from '../../../process/lifecycle.ts'
import { unreachable } from '../../../std/assert.ts'
import type { Timer } from '../../../std/clock.ts'
import { asJsonText, jsonMember, type JsonText } from '../../../std/json/json-text.ts'
import { pause } from '../../../std/pause.ts'
import { within } from '../../../std/within.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { withoutQuestions } from '../connection/answer-abilities.ts'
import type { LinkEnd, LinkSource } from '../connection/link.ts'
import {
  clientKeyOf,
  hasReader,
  lostDuring,
  lostState,
  noteOnFiles,
  receiptKeyOf,
  withLostStateNote,
} from '../connection/lost-state.ts'
import type { LostStateTracker, ProcessRecords } from '../connection/lost-state.ts'
import { McpConnection, type ConnectionOptions, type RequestedWait } from '../connection/mcp-connection.ts'
import { asFailedStart, notSent } from '../connection/unanswered.ts'
import { callTime, timeOf } from './call-time.ts'
import type { Cause } from './connections.ts'
import { HealthMonitor, type MonitorOptions } from './health-monitor.ts'
import type { Pool } from '../../../process/pool.ts'
import type { Start } from '../../../process/start-turns.ts'
import { describeStatus, withErrorStatus, type ErrorStatus } from '../../../model/requested-wait.ts'

/** What all loops of one server have in common. */
export type LoopSettings = Omit<ConnectionOptions, 'server' | 'identity' | 'audience' | 'openLink' | 'ended'> &
  Pick<MonitorOptions, 'ping' | 'programs'> & {
    /** What its processes were started with. */
    readonly server: FixedDefinition
    /**
     * The definition in force, for the settings that may change under a running process. It holds no credential's
     * value.
     */
    readonly latest: () => ConfiguredServer
    readonly links: LinkSource
    readonly pool: Pool
    /** The server has answered a call with HTTP status 401. */
    readonly onUnauthenticated?: (() => void) | undefined
    /** Without it, only sessions are told of lost state. */
    readonly processes?: ProcessRecords | undefined
  }

export type LoopOptions = LoopSettings &
  Pick<ConnectionOptions, 'identity' | 'audience'> & {
    /** Names the connection in errors. */
    readonly title: string
    /** Null turns health checks off. */
    readonly health: Pick<MonitorOptions, 'otherCalls' | 'changed'> | null
    /** What a new process must wait for: the exits of others, and its turn. */
    awaitedExits(): readonly Promise<void>[]
    readonly restart: () => Restart
    /** Whether another connection to the server is open on this node. */
    readonly hasSiblings: () => boolean
    /**
     * Runs between the handshake and the first call. Resolves with a function to call once the connection accepts
     * calls.
     */
    prepare(connection: McpConnection): Promise<() => void>
    /** An attempt or a connection has ended, other than by `close`. */
    lost(loss: Loss): void
  }

export type Loss = {
  /** One masked sentence. */
  readonly reason: string
  readonly wasReady: boolean
  readonly wasSpawned: boolean
  readonly cause: Cause | null
  /** How long the server wants no new connection. */
  readonly wait: ErrorStatus | null
  /** The server lost the session of a working connection, and the loop renews it by itself. */
  readonly isRenewable: boolean
}

export type Sending = {
  readonly listener: CallListener
  readonly cancelled: AbortSignal
  /** Set if the caller must learn when its state in the server is gone. */
  readonly binding?: LostStateTracker | undefined
}

class Attempt {
  readonly opened = Promise.withResolvers<OperatingError | null>()
  connection: McpConnection | null = null
  monitor: HealthMonitor | null = null
  /** Its place in the node's queue of starts. A connection to a URL has none. */
  start: Start | null = null
  /** Delays it until the wait that the server asked for is over. */
  delay: Timer | null = null
  /** The next ping that keeps a URL's session from expiring. */
  keepAlive: Timer | null = null
  startedAt: number | null = null
  isReady = false
  /** Whether a call has had a result, and so may have left state. */
  hasAnswered = false
  /** The clients for which an unattended call has had the notification of lost state. */
  readonly notified = new Set<string>()
  reason: string | null = null
  cause: Cause | null = null
  /** Whether the server had another connection when this one began. A second connection may crash it. */
  hadSiblings = false
}

export class ConnectionLoop {
  /** The calls that use the connection or wait for it. */
  callers = 0
  readonly #options: LoopOptions
  readonly #lifecycle: ProcessLifecycle
  /** Connections that accept no calls and have not closed yet. */
  readonly #closing = new Set<McpConnection>()
  /** Set exactly while the lifecycle is active. */
  #attempt: Attempt | null = null
  #process: string | null = null
  /** The server's own error for the last attempt, which calls get during the backoff. */
  #said: JsonText | undefined
  /** The advice for the last attempt, which calls also get during the backoff. */
  #advice = ''
  /** What the server asked of the last attempt, if that failed to open. */
  #requestedWait: RequestedWait | null = null
  #timer: Timer | null = null

  constructor(options: LoopOptions) {
    const { server, restart, limits, random } = options
    this.#options = options
    this.#lifecycle = new ProcessLifecycle({ transport: server.link.kind, restart, limits, random })
  }

  /** The connection that accepts calls, if there is one. */
  get connection(): McpConnection | null {
    return this.#lifecycle.phase === 'ready' ? (this.#attempt?.connection ?? null) : null
  }

  /** The time since it began to open, without its wait in the queue of starts. */
  get ageMs(): number {
    const now = this.#options.clock.monotonic()
    return now - (this.#attempt?.startedAt ?? now)
  }

  /** Whether it is open or opening. */
  get isActive(): boolean {
    return this.#lifecycle.isActive
  }

  /** Identifies the state of the current connection, or of the next one if there is none. */
  get process(): string {
    return (this.#process ??= this.#options.random.uuid())
  }

  /** The exits of its earlier connections. */
  get exits(): Promise<void>[] {
    return [...this.#closing].map(({ closed }) => closed)
  }

  /** Resolves with null once the connection accepts calls, or else with the error. Ignores the backoff. */
  open(): Promise<OperatingError | null> {
    const attempt = this.#handle({ kind: 'open' })
    return attempt?.opened.promise ?? Promise.resolve(notSent(this.#options.server.name, 'is being stopped').error)
  }

  /** Opens after the backoff of the last loss, unless it is no longer wanted then. */
  reopenLater(): void {
    this.#handle({ kind: 'reopen' })
  }

  reconfigure(): void {
    this.#attempt?.monitor?.reconfigure()
  }

  /** Closes the connection until it is opened again. Calls in flight end with an unknown outcome. */
  close(): void {
    this.#handle({ kind: 'close' })
  }

  /** Closes for good. Resolves when no process or socket is left. */
  async stop(): Promise<void> {
    this.#handle({ kind: 'stop' })
    await Promise.all([...this.#closing].map((connection) => connection.close()))
  }

  /**
   * Opens the connection if necessary, checks the caller's rights again, and sends the call. If the client's earlier
   * process is gone, it reports the lost state; see connection/lost-state.ts.
   */
  async call(call: Call, { listener, cancelled, binding }: Sending): Promise<Outcome> {
    const { clock, server, latest } = this.#options
    const settings = latest()
    const deadline = clock.monotonic() + timeOf(call, settings)
    /** The HTTP status with which the server has disowned a session. */
    let status: number | undefined
    this.callers += 1
    try {
      for (let tries = 1; tries <= 2; tries += 1) {
        // Calls that wait for the same new process were all made before the client could know of it.
        const wasBroken = this.connection === null && binding?.isBroken(this.process) === true
        const failure = this.connection === null ? await this.#openFor(deadline, cancelled) : null
        const checking = this.#options.rights?.check(call)
        const refusal = checking && (await checking)
        if (cancelled.aborted) return { kind: 'cancelled' }
        if (refusal) return refusal
        const attempt = this.#attempt
        const connection = this.connection
        if (attempt === null || connection === null)
          return failure ?? notSent(server.name, `lost its ${this.#options.title}`)
        const { process } = this
        const bound = binding?.appliesTo(connection) === true ? binding : undefined
        const mustReportLostState = bound !== undefined && (bound.follow(process) || wasBroken)
        // With `notify`, the call runs after a loss, and its result says so.
        const notifies = mustReportLostState && settings.lostState === 'notify' && hasReader(call)
        if (mustReportLostState && !notifies && (isRefused(call, attempt) || wasBroken)) {
          this.#whenRead(call, listener, () => bound.told(process))
          return lostState(settings, noteOnFiles(server, bound, connection))
        }
        const time = callTime(call, settings, deadline - clock.monotonic())
        const party = { origin: call.origin, method: call.method, params: call.params, listener }
        const outcome = await connection.call(call, time, party, cancelled)
        if (outcome.kind === 'session-lost') {
          status = outcome.status
          continue
        }
        if (outcome.kind === 'result') {
          attempt.hasAnswered = true
          if (!notifies) return outcome
          const { result, isTold } = withLostStateNote(
            outcome.result,
            call,
            settings,
            noteOnFiles(server, bound, connection),
          )
          // If the note could only go into `_meta`, the client has not seen it, so it must be told again later.
          this.#whenRead(call, listener, () => isTold && bound.told(process))
          return { kind: 'result', result }
        }
        if (outcome.kind === 'error') this.#options.audience.refused?.(call, outcome.error)
        if (outcome.kind === 'rejected' && connection.refusal === 'unauthenticated') this.#options.onUnauthenticated?.()
        if (outcome.kind !== 'unknown') return outcome
        attempt.monitor?.suspect()
        if (this.#lifecycle.phase === 'stopped') return endedByStop(outcome.error)
        if (bound === undefined || attempt === this.#attempt) return outcome
        const next = this.process
        bound.follow(next)
        if (!attempt.hasAnswered && !mustReportLostState) {
          bound.told(next)
          return outcome
        }
        this.#whenRead(call, listener, () => bound.told(next))
        return lostDuring(outcome.error)
      }
      const message = `server ${server.name} lost two sessions in a row`
      const error = status === undefined ? unavailable(message, undefined) : refusedWith(message, { status })
      return { kind: 'rejected', error }
    } finally {
      this.callers -= 1
    }
  }

  /**
   * Calls `told` once the client has read the report of lost state. If the receiving node will confirm that, this waits
   * for its receipt. A call that names its node, or comes from an older node, gets no receipt.
   */
  #whenRead(call: Call, { hasCaller }: CallListener, told: () => void): void {
    const { processes } = this.#options
    if (call.awaitsReceipt && processes) processes.onReceipt(receiptKeyOf(call), told)
    else if (hasCaller && call.isUnattended !== true) told()
  }

  async #openFor(deadline: number, cancelled: AbortSignal): Promise<Outcome | null> {
    const { clock, server, title } = this.#options
    const wait = this.#remainingWait()
    if (wait !== null) return { kind: 'not-sent', error: refusedWith(`server ${server.name} has no ${title}`, wait) }
    const hold = this.#lifecycle.holdAt(clock.monotonic())
    if (hold?.kind === 'refuse') {
      const message = `server ${server.name} lost its ${title}; retry in ${Math.ceil(hold.ms)} ms${this.#advice}`
      return this.#notOpened(unavailable(message, withAdvice(this.#said, this.#advice)))
    }
    if (hold !== null) {
      const leftMs = deadline - clock.monotonic()
      await pause(Math.min(hold.ms, leftMs), { clock, signal: cancelled })
      if (cancelled.aborted || hold.ms >= leftMs) return notSent(server.name, 'is renewing its session')
    }
    const failure = await within(this.open(), { clock, ms: deadline - clock.monotonic(), cancelled })
    if (failure === 'late')
      return this.#notOpened(
        notSent(server.name, `timed out opening a ${title}${this.#attempt ? this.#adviceFor(this.#attempt) : ''}`)
          .error,
      )
    return failure && this.#notOpened(failure)
  }

  #notOpened(error: OperatingError): Outcome {
    return { kind: 'not-sent', error: this.#options.server.link.kind === 'stdio' ? asFailedStart(error) : error }
  }

  #remainingWait(): { status: number; retryAfterMs: number } | null {
    if (this.#requestedWait === null) return null
    const { status, at, ms } = this.#requestedWait
    const retryAfterMs = Math.ceil(at + ms - this.#options.clock.monotonic())
    return retryAfterMs > 0 ? { status, retryAfterMs } : null
  }

  /** Returns the attempt that the event has found or begun. */
  #handle(event: Event): Attempt | null {
    const { server, clock, limits, log, title } = this.#options
    const effect = this.#lifecycle.handle(event, clock.monotonic())
    const { wakeAt } = this.#lifecycle
    this.#timer?.cancel()
    const tick = (): void => void this.#handle({ kind: 'tick' })
    this.#timer = wakeAt === Infinity ? null : clock.after(Math.max(0, wakeAt - clock.monotonic()), tick)
    const attempt = this.#attempt
    if (effect === 'clear') return this.#begin()
    if (effect === 'start') {
      if (attempt) void this.#run(attempt)
    } else if (effect === 'end') {
      if (attempt) this.#end(attempt, `server ${server.name} was stopped`, 'dead')
    } else if (effect === 'give-up')
      log.warn('upstream-given-up', { reason: `a ${title} was lost ${limits.restartsMax} times` })
    else if (effect !== null) unreachable(effect)
    return attempt
  }

  #begin(): Attempt {
    const attempt = new Attempt()
    attempt.hadSiblings = this.#options.server.link.kind === 'http' && this.#options.hasSiblings()
    this.#attempt = attempt
    const cleared = (): void =>
      attempt === this.#attempt
        ? void this.#handle({ kind: 'cleared' })
        : attempt.opened.resolve(this.#failure(attempt))
    const exits = this.#options.server.link.kind === 'stdio' ? [...this.exits, ...this.#options.awaitedExits()] : []
    const queue = (): void => {
      const { server, pool } = this.#options
      if (server.link.kind !== 'stdio' || attempt !== this.#attempt) return cleared()
      const pid = (): number | null => attempt.connection?.pid ?? null
      attempt.start = { server: server.name, isAwaited: () => this.callers > 0, pid, begin: cleared }
      pool.startTurns.add(attempt.start)
    }
    const wait = this.#remainingWait()
    if (wait !== null) attempt.delay = this.#options.clock.after(wait.retryAfterMs, queue)
    else if (exits.length === 0) queue()
    else void Promise.all(exits).then(queue)
    return attempt
  }

  async #run(attempt: Attempt): Promise<void> {
    const { server, links, health, pool, clock, identity } = this.#options
    attempt.startedAt = clock.monotonic()
    const connection = new McpConnection({
      ...this.#options,
      server: server.name,
      identity:
        server.questions === false ? { ...identity, capabilities: withoutQuestions(identity.capabilities) } : identity,
      isCommand: server.link.kind === 'stdio',
      overtimeMs: () => (attempt.start === null ? 0 : pool.startTurns.overtimeMs(attempt.start)),
      openLink: (events) => links.open(events),
      ended: (_, end) => this.#lose(attempt, `server ${server.name} ${end.reason}`, end.kind),
    })
    attempt.connection = connection
    let announce: () => void
    try {
      await connection.start()
      announce = await this.#options.prepare(connection)
    } catch (error) {
      // If the link ended, its more specific reason came first.
      const said = error instanceof OperatingError ? error.said : undefined
      this.#lose(attempt, describeError(error), 'dead')
      this.#said = said
      return attempt.opened.resolve(this.#failure(attempt, said))
    }
    if (attempt !== this.#attempt) return attempt.opened.resolve(this.#failure(attempt))
    attempt.isReady = true
    connection.ready()
    this.#handle({ kind: 'connected' })
    attempt.monitor = health && new HealthMonitor({ ...this.#options, ...health, connection })
    if (server.link.kind === 'http' && connection.hasSession) this.#keepAlive(attempt, connection)
    announce()
    attempt.opened.resolve(null)
    if (attempt.start !== null) pool.startTurns.end(attempt.start, true)
  }

  /** Servers forget an idle session, often within minutes, whereas a run may wait for an approval for hours. */
  #keepAlive(attempt: Attempt, connection: McpConnection): void {
    const { clock, latest, ping } = this.#options
    attempt.keepAlive = clock.after(keepAliveMs, () => {
      this.#keepAlive(attempt, connection)
      const method = ping.isSupported === false ? 'tools/list' : 'ping'
      if (latest().lostState) void connection.probe(method, keepAliveMs, new AbortController().signal)
    })
  }

  #failure(attempt: Attempt, said?: JsonText): OperatingError {
    const { server, title } = this.#options
    const advice = this.#adviceFor(attempt)
    const message = `server ${server.name} failed to open a ${title} (${attempt.reason})${advice}`
    return unavailable(message, withAdvice(said, advice), this.#remainingWait())
  }

  /** Advice for a server that may allow only one process or connection: it is ready, but a second one fails. */
  #adviceFor({ reason, cause, isReady, hadSiblings }: Attempt): string {
    const { server, hasSiblings } = this.#options
    // A process with a user's own account may be refused for that account, and cannot be shared.
    const isCommonProcess = server.link.kind === 'stdio' && server.account === undefined
    if ((cause === 'conflict' || (isCommonProcess && cause === 'refused')) && hasSiblings())
      return '; if it allows only one process at a time, set "isolation: shared"'
    const hasOtherCause = cause === 'unauthenticated' || this.#requestedWait !== null || otherCauses.test(reason ?? '')
    if (isReady || !hadSiblings || hasOtherCause || sharingOf(server).hasOneConnection) return ''
    // Otherwise the update that sets the key would itself open a second connection, and be rolled back.
    return '; if it allows only one connection at a time, set "isolation: shared", and make it exclusive with one replica'
  }

  #lose(attempt: Attempt, why: string, kind: LinkEnd['kind']): void {
    if (attempt !== this.#attempt) return
    const { connection, isReady: wasReady } = attempt
    const lastWords = connection?.lastWords ?? ''
    const reason = withLastWords(why, lastWords, { hasServed: wasReady })
    const cause = connection?.refusal ?? (!wasReady && showsConflict(lastWords) ? 'conflict' : null)
    const isRenewable = wasReady && kind === 'session-lost'
    attempt.cause = cause
    this.#requestedWait = wasReady ? null : (connection?.requestedWait ?? null)
    this.#said = undefined
    this.#handle({ kind: 'lost', isRenewable })
    this.#end(attempt, reason, kind)
    this.#advice = this.#adviceFor(attempt)
    this.#options.lost({
      reason,
      cause,
      wait: this.#remainingWait(),
      wasReady,
      wasSpawned: typeof connection?.pid === 'number',
      isRenewable,
    })
    // The first renewal of a session is due at once.
    if (isRenewable) this.#handle({ kind: 'tick' })
  }

  #end(attempt: Attempt, reason: string, kind: LinkEnd['kind']): void {
    const { connection, isReady } = attempt
    attempt.reason = reason
    attempt.monitor?.stop()
    attempt.delay?.cancel()
    attempt.keepAlive?.cancel()
    this.#attempt = null
    if (isReady) this.#process = null
    if (attempt.start !== null) this.#options.pool.startTurns.end(attempt.start, false)
    if ((attempt.start !== null || attempt.delay !== null) && connection === null)
      attempt.opened.resolve(this.#failure(attempt))
    if (connection === null) return
    this.#closing.add(connection)
    void connection.closed.then(() => this.#closing.delete(connection))
    // If the server is merely unreachable or has lost the session, calls in flight may still complete.
    if (isReady && kind !== 'dead') void connection.drained().then(() => connection.close())
    else void connection.close()
  }
}

const keepAliveMs = 120_000

/** A remote server that is down, or refuses the caller or its revision, would not accept a first connection either. */
const otherCauses = /is unreachable|was stopped|MCP revision|HTTP status (?:40[1347]|429|50[24])/

/** The node has ended the call, as in an update, so it says nothing about the replica. */
function endedByStop({ code, message, details }: OperatingError): Outcome {
  return { kind: 'unknown', error: new OperatingError(code, message, { details: { ...details, wasStopped: true } }) }
}

/**
 * Whether to refuse the call in order to report lost state. An unattended call is an approved one whose result nobody
 * waits for. Only the first of those from each client is refused on a connection, or a client that never waits could
 * not run any.
 */
function isRefused(call: Call, { notified }: Attempt): boolean {
  if (call.isUnattended !== true) return true
  const client = clientKeyOf(call)
  const isFirst = !notified.has(client)
  notified.add(client)
  return isFirst
}

function refusedWith(problem: string, response: ErrorStatus): OperatingError {
  return unavailable(`${problem}: it answered with ${describeStatus(response)}`, undefined, response)
}

/** A client gets the server's own error in place of the node's, so that error must carry the advice too. */
function withAdvice(said: JsonText | undefined, advice: string): JsonText | undefined {
  if (said === undefined || advice === '') return said
  const range = jsonMember(said, 'message')
  if (range === undefined || said[range.start] !== '"') return said
  // The rest of the error stays byte for byte.
  const closingQuote = range.end - 1
  return asJsonText(said.slice(0, closingQuote) + JSON.stringify(advice).slice(1, -1) + said.slice(closingQuote))
}

/** `said` is the server's own error. It was addressed to this client alone, so it can be passed on. */
function unavailable(message: string, said: JsonText | undefined, response?: ErrorStatus | null): OperatingError {
  return new OperatingError('server-unavailable', message, {
    retry: 'elsewhere',
    said,
    ...(response && withErrorStatus(response)),
  })
}
