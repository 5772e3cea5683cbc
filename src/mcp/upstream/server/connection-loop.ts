/**
 * One connection to a server through all its reconnects. Every connection of a replica is such a loop: the main one, a session's
 * and a caller's.
 *
 * The loop opens when its user asks, when a call finds it closed, or after the backoff if its user calls `reopenLater`. At most one
 * attempt is under way. A process starts only after the loop's previous one has exited, because a server may hold a lock. If an HTTP
 * server has lost the session, the calls that it refused are sent once more on a new one.
 */
import { randomUUID } from 'node:crypto'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { withLastWords } from '../../../model/replica.ts'
import { Backoff } from '../../../std/backoff.ts'
import type { Timer } from '../../../std/clock.ts'
import { deferred, type Deferred } from '../../../std/deferred.ts'
import type { JsonText } from '../../../std/json-text.ts'
import type { Signal } from '../../../std/signal.ts'
import { pause } from '../../../std/pause.ts'
import { within } from '../../../std/within.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { LinkEnd, LinkSource } from '../connection/link.ts'
import { lostDuring, lostState, type Continuity } from '../connection/lost-state.ts'
import { McpConnection, type ConnectionOptions } from '../connection/mcp-connection.ts'
import { notSent } from '../connection/unanswered.ts'
import { callTime, timeOf } from './call-time.ts'
import { HealthMonitor, type MonitorOptions } from './health-monitor.ts'

/** What all loops of one server have in common. */
export type LoopSettings = Pick<ConnectionOptions, 'roots' | 'log' | 'clock' | 'random' | 'limits' | 'mask'> &
  Pick<MonitorOptions, 'ping'> & { readonly server: ConfiguredServer; readonly links: LinkSource }

export type LoopOptions = LoopSettings &
  Pick<ConnectionOptions, 'identity' | 'audience'> & {
    /** Names the connection in errors. */
    readonly title: string
    /** Null turns health checks off. */
    readonly health: Pick<MonitorOptions, 'otherCalls' | 'changed'> | null
    /** The exits that a new process must wait for. */
    clearance(): readonly Promise<void>[]
    /** Whether another connection to the server is open on this node. */
    readonly hasSiblings: () => boolean
    /** Runs between the handshake and the first call. Resolves with a function to call once the connection accepts calls. */
    prepare(connection: McpConnection, initialize: JsonText): Promise<() => void>
    /** An attempt or a connection has ended, other than by `close`. */
    lost(loss: Loss): void
  }

export type Loss = {
  /** One masked sentence. */
  readonly reason: string
  readonly wasReady: boolean
  /** The server lost the session of a working connection, so a new one may succeed at once. */
  readonly isRenewable: boolean
  /** How many losses preceded this one since the server was last healthy. */
  readonly repeats: number
}

export type Sending = {
  readonly listener: CallListener
  readonly cancelled: Signal
  /** Set if the caller must learn when its state in the server is gone. */
  readonly continuity?: Continuity | undefined
}

type Attempt = {
  readonly opened: Deferred<OperatingError | null>
  connection: McpConnection | null
  monitor: HealthMonitor | null
  readyAt: number
  /** Whether a call has had a result, and so may have left state. */
  hasAnswered: boolean
  reason: string | null
}

export class ConnectionLoop {
  /** The calls that use the connection or wait for it. */
  callers = 0
  readonly #options: LoopOptions
  readonly #backoff: Backoff
  /** Connections that accept no calls and have not closed yet. */
  readonly #closing = new Set<McpConnection>()
  #attempt: Attempt | null = null
  #ready: McpConnection | null = null
  /** Monotonic time. */
  #renewsAt = 0
  #process: string | null = null
  #delayMs = 0
  /** Until this monotonic time, calls get `said` and open nothing. */
  #refusal: { readonly until: number; said: JsonText | undefined } | null = null
  #timer: Timer | null = null
  #isStopped = false

  constructor(options: LoopOptions) {
    const { restartDelayMinMs: minMs, restartDelayMaxMs: maxMs } = options.limits
    this.#options = options
    this.#backoff = new Backoff({ minMs, maxMs }, options.random)
  }

  /** The connection that accepts calls, if there is one. */
  get connection(): McpConnection | null {
    return this.#ready
  }

  /** Whether it is open or opening. */
  get isActive(): boolean {
    return this.#attempt !== null
  }

  /** Identifies the state of the current connection, or of the next one if there is none. */
  get process(): string {
    return (this.#process ??= randomUUID())
  }

  /** The exits of its earlier connections. */
  get exits(): Promise<void>[] {
    return [...this.#closing].map(({ closed }) => closed)
  }

  /** Resolves with null once the connection accepts calls, or else with the error. Ignores the backoff. */
  open(): Promise<OperatingError | null> {
    if (this.#isStopped) return Promise.resolve(notSent(this.#options.server.name, 'is being stopped').error)
    if (this.#attempt !== null) return this.#attempt.opened.promise
    this.#cancelTimer()
    const opened = deferred<OperatingError | null>()
    const attempt = { opened, connection: null, monitor: null, readyAt: Infinity, hasAnswered: false, reason: null }
    this.#attempt = attempt
    const exits = this.#options.server.link.kind === 'stdio' ? [...this.exits, ...this.#options.clearance()] : []
    if (exits.length === 0) void this.#run(attempt)
    else void Promise.all(exits).then(() => this.#run(attempt))
    return opened.promise
  }

  /** Opens again after the backoff of the last loss, if `isWanted` then. A process that keeps exiting is left to the next call. */
  reopenLater(isWanted: () => boolean = () => true): void {
    const { server, limits, clock, log, title } = this.#options
    if (server.link.kind === 'stdio' && this.#backoff.attempt > limits.restartsMax)
      return log.warn('upstream-given-up', { reason: `a ${title} was lost ${limits.restartsMax} times` })
    this.#cancelTimer()
    this.#timer = clock.after(this.#delayMs, () => void (isWanted() && this.open()))
  }

  /** Closes the connection until it is opened again. Calls in flight end with an unknown outcome. */
  close(): void {
    this.#cancelTimer()
    if (this.#attempt !== null) this.#end(this.#attempt, `server ${this.#options.server.name} was stopped`, 'dead')
  }

  /** Closes for good. Resolves when no process or socket is left. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.close()
    await Promise.all([...this.#closing].map((connection) => connection.close()))
  }

  async call(call: Call, { listener, cancelled, continuity }: Sending): Promise<Outcome> {
    const { clock, server } = this.#options
    const deadline = clock.monotonic() + timeOf(call, server)
    this.callers += 1
    try {
      for (let tries = 1; tries <= 2; tries += 1) {
        // Calls that wait for the same new process were all made before the client could know of it.
        const wasBroken = this.#ready === null && continuity?.isBroken(this.process) === true
        const failure = this.#ready === null ? await this.#openFor(deadline, cancelled) : null
        if (cancelled.aborted) return { kind: 'cancelled' }
        const [attempt, connection] = [this.#attempt, this.#ready]
        if (attempt === null || connection === null)
          return failure ?? notSent(server.name, `lost its ${this.#options.title}`)
        const followed = continuity?.appliesTo(connection) === true ? continuity : undefined
        if (followed !== undefined && (followed.follow(this.process) || wasBroken)) return lostState(server.name)
        const time = callTime(call, server, deadline - clock.monotonic())
        const party = { origin: call.origin, method: call.method, params: call.params, listener }
        const outcome = await connection.call(call, time, party, cancelled)
        if (outcome.kind === 'session-lost') continue
        if (outcome.kind === 'result') attempt.hasAnswered = true
        if (outcome.kind === 'error') this.#options.audience.refused?.(call, outcome.error)
        if (outcome.kind !== 'unknown') return outcome
        attempt.monitor?.suspect()
        if (followed === undefined || attempt === this.#attempt || this.#isStopped) return outcome
        followed.follow(this.process)
        return attempt.hasAnswered ? lostDuring(outcome.error) : outcome
      }
      return { ...notSent(server.name, 'lost two sessions in a row'), kind: 'rejected' }
    } finally {
      this.callers -= 1
    }
  }

  async #openFor(deadline: number, cancelled: Signal): Promise<Outcome | null> {
    const { clock, server, title } = this.#options
    const waitMs = this.#attempt === null ? (this.#refusal?.until ?? 0) - clock.monotonic() : 0
    if (waitMs > 0) {
      const message = `server ${server.name} lost its ${title}; retry in ${Math.ceil(waitMs)} ms`
      return { kind: 'not-sent', error: unavailable(message, this.#refusal?.said) }
    }
    // A call waits for a scheduled renewal, or a server that loses every session would be initialized for each call.
    const renewalMs = this.#timer === null ? 0 : this.#renewsAt - clock.monotonic()
    if (renewalMs > 0) {
      const leftMs = deadline - clock.monotonic()
      await pause(Math.min(renewalMs, leftMs), { clock, signal: cancelled })
      if (cancelled.aborted || renewalMs >= leftMs) return notSent(server.name, 'is renewing its session')
    }
    const failure = await within(this.open(), { clock, ms: deadline - clock.monotonic(), cancelled })
    if (failure === 'late') return notSent(server.name, `timed out opening a ${title}`)
    return failure && { kind: 'not-sent', error: failure }
  }

  async #run(attempt: Attempt): Promise<void> {
    const { server, links, health, clock } = this.#options
    if (attempt !== this.#attempt) return attempt.opened.resolve(this.#failure(attempt))
    const connection = new McpConnection({
      ...this.#options,
      server: server.name,
      openLink: (events) => links.open(events),
      ended: (_, end) => this.#lose(attempt, `server ${server.name} ${end.reason}`, end.kind),
    })
    attempt.connection = connection
    let announce: () => void
    try {
      announce = await this.#options.prepare(connection, await connection.start())
    } catch (error) {
      // If the link ended, its more specific reason came first.
      const said = error instanceof OperatingError ? error.said : undefined
      this.#lose(attempt, describeError(error), 'dead')
      if (this.#refusal !== null) this.#refusal.said = said
      return attempt.opened.resolve(this.#failure(attempt, said))
    }
    if (attempt !== this.#attempt) return attempt.opened.resolve(this.#failure(attempt))
    this.#ready = connection
    attempt.readyAt = clock.monotonic()
    attempt.monitor = health && new HealthMonitor({ ...this.#options, ...health, connection })
    announce()
    attempt.opened.resolve(null)
  }

  #failure({ reason }: Attempt, said?: JsonText): OperatingError {
    const { server, title } = this.#options
    const mayBeLocked = server.link.kind === 'stdio' && !this.#isStopped && this.#options.hasSiblings()
    const advice =
      mayBeLocked && !reason?.includes('cannot be started')
        ? '; if it allows only one process at a time, set "isolation: shared"'
        : ''
    return unavailable(`server ${server.name} failed to open a ${title} (${reason})${advice}`, said)
  }

  #lose(attempt: Attempt, cause: string, kind: LinkEnd['kind']): void {
    if (attempt !== this.#attempt) return
    const { server, limits, clock } = this.#options
    const wasReady = this.#ready !== null
    const reason = withLastWords(cause, attempt.connection?.lastWords ?? '', { hasServed: wasReady })
    const isRenewable = wasReady && kind === 'session-lost'
    this.#end(attempt, reason, kind)
    // A lost session uses the longer period, or a server that keeps losing sessions would be initialized in a loop.
    const healthyMs = server.link.kind === 'http' && !isRenewable ? limits.httpHealthyAfterMs : limits.healthyAfterMs
    if (clock.monotonic() - attempt.readyAt >= healthyMs) this.#backoff.reset()
    const repeats = this.#backoff.attempt
    this.#delayMs = this.#backoff.next()
    this.#renewsAt = isRenewable && repeats > 0 ? clock.monotonic() + this.#delayMs : 0
    // One call may have killed a working process, so the next call need not wait.
    const isImmediate = isRenewable || (wasReady && repeats === 0)
    this.#refusal = isImmediate ? null : { until: clock.monotonic() + this.#delayMs, said: undefined }
    this.#options.lost({ reason, wasReady, isRenewable, repeats })
  }

  #end(attempt: Attempt, reason: string, kind: LinkEnd['kind']): void {
    const { connection } = attempt
    const wasReady = this.#ready !== null
    attempt.reason = reason
    attempt.monitor?.stop()
    this.#attempt = null
    this.#ready = null
    if (wasReady) this.#process = null
    if (connection === null) return
    this.#closing.add(connection)
    void connection.closed.then(() => this.#closing.delete(connection))
    // If the server is merely unreachable or has lost the session, calls in flight may still complete.
    if (wasReady && kind !== 'dead') void connection.drained().then(() => connection.close())
    else void connection.close()
  }

  #cancelTimer(): void {
    this.#timer?.cancel()
    this.#timer = null
  }
}

/** `said` is the server's own error. It was addressed to this client alone, so it can be passed on. */
function unavailable(message: string, said: JsonText | undefined): OperatingError {
  return new OperatingError('server-unavailable', message, { retry: 'elsewhere', said })
}
