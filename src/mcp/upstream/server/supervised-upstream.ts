import { describeError, OperatingError } from '../../../model/operating-error.ts'
import type { Offer } from '../../../model/offer.ts'
import { Backoff } from '../../../std/backoff.ts'
import type { Clock } from '../../../std/clock.ts'
import { deferred, type Deferred } from '../../../std/deferred.ts'
import { pause } from '../../../std/pause.ts'
import type { Random } from '../../../std/random.ts'
import { jsonScalarAt, toJsonText, type JsonText } from '../../../std/json-text.ts'
import { LightSignal, type Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Isolation } from '../../../model/isolation.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { Log } from '../../../std/log/log.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { HealthMonitor, type MonitorOptions } from './health-monitor.ts'
import { HealthProbe } from './health-probe.ts'
import { isolationOf } from './isolation-of.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { Mask } from '../mask.ts'
import type { LinkEnd, LinkSource } from '../connection/link.ts'
import { McpConnection, nodeIdentity, type Audience } from '../connection/mcp-connection.ts'
import { ListingTracker } from '../listings/listing-tracker.ts'
import { refreshListMethod, type ListKind } from '../listings/listings.ts'
import type { CallTime } from '../connection/requests.ts'
import type { ConnectionStatus } from './connections.ts'
import { reasonForCallers, withLastWords } from '../../../model/replica.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import { ListingFilter } from '../listings/listing-filter.ts'
import type { RootsSource } from '../connection/roots.ts'

/**
 * The main connection to one server. If the server loses the session, it is renewed immediately and the affected calls are
 * retried once. After any other end, the owner decides when to open it again.
 */
export type SupervisedOptions = Pick<MonitorOptions, 'ping' | 'otherCalls'> & {
  readonly server: ConfiguredServer
  readonly links: LinkSource
  readonly roots?: RootsSource | undefined
  readonly mask: Mask
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  readonly version: string
  readonly limits: UpstreamLimits
  readonly audience: Audience
  onStatus(status: ConnectionStatus): void
  /** Reconnects by itself, with backoff. For an endpoint or a principal, whose failure is not the replica's. */
  readonly reconnects?: boolean
  /** A connection has started accepting calls. */
  ready(connection: McpConnection): void
  /** The connection has stopped accepting calls. */
  lost(): void
  /** The server answered the call with an error. */
  refused(call: Call, error: JsonText): void
}

export class SupervisedUpstream {
  readonly #options: SupervisedOptions
  readonly #backoff: Backoff
  readonly #stopping = new LightSignal()
  /** Connections that accept no new calls but still have calls in flight. */
  readonly #retired = new Set<McpConnection>()
  #connection: McpConnection | null = null
  /** Tracks the listings of the current connection. */
  #tracker: ListingTracker | null = null
  #monitor: HealthMonitor | null = null
  #isolation: Isolation
  #isReady = false
  /** Set while a lost session is being renewed. Calls wait for it. */
  #renewal: Deferred<void> | null = null
  /** Null while no connection is wanted. It is aborted when that changes. */
  #wanted: LightSignal | null = null
  #status: ConnectionStatus
  #running: Promise<void> | null = null

  constructor(options: SupervisedOptions) {
    this.#options = options
    const { restartDelayMinMs: minMs, restartDelayMaxMs: maxMs } = options.limits
    this.#backoff = new Backoff({ minMs, maxMs }, options.random)
    this.#isolation = isolationOf(options.server, null)
    this.#status = this.#starting()
  }

  get listProblems(): readonly string[] {
    return this.#tracker?.listProblems.map(this.#options.mask) ?? []
  }

  get status(): ConnectionStatus {
    return this.#status
  }

  /** May change after the first handshake. */
  get isolation(): Isolation {
    return this.#isolation
  }

  /** The connection that accepts calls, or null if there is none. */
  get connection(): McpConnection | null {
    return this.#isReady ? this.#connection : null
  }

  /** Checks the server now. Resolves with null if it passed. It avoids `ping`, on which some servers exit. */
  async checkHealth(): Promise<string | null> {
    const { connection } = this
    const { healthCheck } = this.#options.server
    if (connection === null || !healthCheck.enabled) return null
    const policy = { ...healthCheck, method: healthCheck.method === 'http' ? 'http' : 'list' } as const
    const failure = await new HealthProbe({ ...this.#options, connection, policy, stopped: this.#stopping }).check()
    return failure && `health check failed: ${failure.reason}`
  }

  markStale(kinds: readonly ListKind[]): void {
    this.#tracker?.markStale(kinds)
  }

  /** Resolves once the listings reflect every change announced so far. */
  settled(): Promise<void> {
    return this.#tracker?.settled() ?? Promise.resolve()
  }

  open(): void {
    if (this.#wanted !== null || this.#isStopping) return
    const wanted = (this.#wanted = new LightSignal())
    this.#status = this.#starting()
    // The previous process must be gone first.
    this.#running = this.#running?.then(() => this.#run(wanted)) ?? this.#run(wanted)
  }

  /** Closes the connection without a report, and opens no other until `open` is called. */
  close(): void {
    const connection = this.#connection
    this.#endRun()
    this.#detach()
    this.#endRenewal()
    this.#status = this.#starting()
    void connection?.close()
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    this.#endRun()
    this.#monitor?.stop()
    this.#endRenewal()
    await Promise.all([...this.#retired].map((connection) => connection.close()))
    await this.#connection?.close()
    await this.#running
    await this.#options.links.close()
  }

  async call(call: Call, listener: CallListener, signal: Signal): Promise<Outcome> {
    if (call.origin === null && call.method === refreshListMethod) return this.#refreshList(call)
    const { clock, server } = this.#options
    const timeoutMs = timeOf(call, server)
    const deadline = clock.monotonic() + timeoutMs
    for (let attempt = 1; attempt <= 2; attempt += 1) {
      if (this.#renewal !== null)
        await within(this.#renewal.promise, { clock, ms: deadline - clock.monotonic(), cancelled: signal })
      if (signal.aborted) return { kind: 'cancelled' }
      const { connection } = this
      if (connection === null) return { kind: 'not-sent', error: this.#unavailable(this.#whyNotReady()) }
      const time = callTime(call, server, deadline - clock.monotonic())
      const outcome = await connection.call(call, time, { origin: call.origin, listener }, signal)
      if (outcome.kind === 'error') this.#options.refused(call, outcome.error)
      if (outcome.kind === 'unknown') this.#monitor?.suspect()
      if (outcome.kind !== 'session-lost') return outcome
    }
    return { kind: 'rejected', error: this.#unavailable(`server ${server.name} lost two sessions in a row`) }
  }

  async #refreshList({ params }: Call): Promise<Outcome> {
    const list = jsonScalarAt(params, 'list') === 'prompts' ? 'prompts' : 'tools'
    await this.#tracker?.refresh(list)
    // A redeployed server has forgotten the session, and its lists arrive with the new one.
    await this.#renewal?.promise
    return { kind: 'result', result: toJsonText({}) }
  }

  #starting(): ConnectionStatus {
    const reason = `server ${this.#options.server.name} is starting`
    return { status: 'starting', reason, offer: null, isolation: this.#isolation }
  }

  async #run(wanted: LightSignal): Promise<void> {
    while (this.#wanted === wanted) {
      await this.#runConnection()
      if (this.#wanted !== wanted) return
      // The first renewal of a lost session is immediate. Repeated ones back off.
      const isImmediate = this.#renewal !== null && this.#backoff.attempt === 0
      const delayMs = this.#backoff.next()
      if (!isImmediate) await pause(delayMs, { signal: wanted, clock: this.#options.clock })
    }
  }

  #endRun(): void {
    this.#wanted?.abort()
    this.#wanted = null
  }

  /** Runs one connection until it ends. */
  async #runConnection(): Promise<void> {
    const ended = deferred<LinkEnd>()
    const connection = this.#connect((end) => ended.resolve(end))
    this.#connection = connection
    let readyAt = Infinity
    try {
      const tracker = this.#track(connection)
      const initialize = await connection.start()
      void connection.listen()
      const offer = await tracker.start(initialize)
      if (this.#connection === connection) this.#becomeReady(connection, offer)
      readyAt = this.#options.clock.monotonic()
    } catch (error) {
      // If the link ended, its more specific reason was reported first, and this one is ignored.
      this.#lose('dead', describeError(error))
      ended.resolve({ kind: 'dead', reason: '' })
    }
    const end = await ended.promise
    const { clock, server, limits } = this.#options
    if (clock.monotonic() - readyAt >= healthyAfter(server, limits, { wasSessionLost: end.kind === 'session-lost' }))
      this.#backoff.reset()
    if (end.kind === 'dead' || this.#isStopping) await connection.close()
    else this.#retire(connection)
  }

  #track(connection: McpConnection): ListingTracker {
    const { server, log, clock, limits } = this.#options
    const filter = new ListingFilter(server)
    this.#tracker = new ListingTracker({
      server: server.name,
      log,
      clock,
      limits,
      isRemote: server.link.kind === 'http',
      isListed: (kind, name) => filter.isListed(kind, name),
      ask: (method, params) => connection.ask(method, params),
      changed: (offer) => this.#publish({ status: 'ready', reason: this.#monitor?.reason ?? '', offer }),
    })
    return this.#tracker
  }

  #connect(ended: (end: LinkEnd) => void): McpConnection {
    const { server, version, log, clock, random, limits, links, mask, audience } = this.#options
    return new McpConnection({
      server: server.name,
      identity: nodeIdentity(version),
      roots: this.#options.roots,
      log,
      clock,
      random,
      limits,
      mask,
      audience,
      openLink: (events) => links.open(events),
      ended: (_, end) => {
        this.#options.lost()
        this.#lose(end.kind, `server ${server.name} ${end.reason}`)
        ended(end)
      },
    })
  }

  #becomeReady(connection: McpConnection, offer: Offer): void {
    const { initialize } = offer
    this.#isolation = isolationOf(this.#options.server, { initialize, hasSession: connection.hasSession })
    this.#isReady = true
    const changed = (reason: string): void => this.#publish({ ...this.#status, reason })
    this.#monitor = new HealthMonitor({ ...this.#options, connection, changed })
    this.#options.ready(connection)
    this.#endRenewal()
    this.#publish({ status: 'ready', reason: '', offer })
  }

  /** Takes the current connection out of service. Only the first reason is reported. */
  #lose(kind: LinkEnd['kind'], cause: string): void {
    const connection = this.#connection
    if (connection === null) return
    const wasReady = this.#isReady
    const sentence = withLastWords(cause, connection.lastWords, { hasServed: wasReady })
    this.#detach()
    // Abort the handshake's pending requests instead of waiting for them.
    if (!wasReady) void connection.close()
    if (this.#isStopping) return
    this.#options.log.warn('upstream-ended', { reason: sentence })
    if (kind === 'session-lost' && wasReady) {
      this.#renewal = deferred()
      return
    }
    this.#endRenewal()
    if (this.#options.reconnects !== true) this.#endRun()
    this.#publish({ status: 'failed', reason: sentence, offer: null })
  }

  #detach(): void {
    this.#monitor?.stop()
    this.#monitor = null
    this.#connection = null
    this.#tracker?.end()
    this.#tracker = null
    this.#isReady = false
  }

  #retire(connection: McpConnection): void {
    this.#retired.add(connection)
    void connection.drained().then(async () => {
      await connection.close()
      this.#retired.delete(connection)
    })
  }

  #publish(known: Omit<ConnectionStatus, 'isolation'>): void {
    const status = { ...known, isolation: this.#isolation }
    if (this.#isStopping || (status.status === 'ready' && isSameStatus(this.#status, status))) return
    this.#status = status
    this.#options.onStatus(status)
  }

  #whyNotReady(): string {
    if (this.#isStopping) return `server ${this.#options.server.name} is being stopped`
    return reasonForCallers(this.#status.reason) || `server ${this.#options.server.name} is renewing its session`
  }

  #unavailable(message: string): OperatingError {
    return new OperatingError('server-unavailable', message, { retry: 'elsewhere' })
  }

  #endRenewal(): void {
    this.#renewal?.resolve()
    this.#renewal = null
  }

  get #isStopping(): boolean {
    return this.#stopping.aborted
  }
}

/**
 * How long a connection must last before its backoff is reset. A lost session uses the longer period, or a server that
 * keeps losing sessions would be reinitialized in a loop.
 */
export function healthyAfter(
  { link }: Pick<ConfiguredServer, 'link'>,
  { healthyAfterMs, httpHealthyAfterMs }: UpstreamLimits,
  { wasSessionLost }: { readonly wasSessionLost: boolean },
): number {
  return link.kind === 'http' && !wasSessionLost ? httpHealthyAfterMs : healthyAfterMs
}

/** The timeout of a call in ms. `tasks/result` gets the maximum, because it blocks until the task ends. */
export function timeOf(call: TimedCall, server: ServerTimes): number {
  return (
    call.timeoutMs ??
    (call.method === 'tasks/result' ? server.timeoutMaxMs : (toolTimeoutOf(call, server) ?? server.timeoutMs))
  )
}

function toolTimeoutOf(call: TimedCall, { tools }: ServerTimes): number | null {
  // The loop body runs at most once. It spares servers without tool settings a scan of the params.
  for (const _ in tools) return tools[toolNameOf(call) ?? '']?.timeoutMs ?? null
  return null
}

type TimedCall = Pick<Call, 'method' | 'params' | 'timeoutMs'>

type ServerTimes = Pick<ConfiguredServer, 'timeoutMs' | 'timeoutMaxMs' | 'tools'>

/** The remaining time of a call. Progress cannot extend a call that has an explicit timeout. */
export function callTime(call: TimedCall, server: ServerTimes, leftMs: number): CallTime {
  const timeoutMs = timeOf(call, server)
  const extensionMs = call.timeoutMs === null ? Math.max(0, server.timeoutMaxMs - timeoutMs) : 0
  return { leftMs: Math.max(0, leftMs), timeoutMs, leftMaxMs: Math.max(0, leftMs) + extensionMs }
}

function isSameStatus(a: ConnectionStatus, b: ConnectionStatus): boolean {
  if (a.status !== b.status || a.reason !== b.reason || a.isolation !== b.isolation) return false
  const [one, other] = [a.offer, b.offer]
  if (one === null || other === null) return one === other
  return (Object.keys(one) as (keyof Offer)[]).every((part) => one[part] === other[part])
}
