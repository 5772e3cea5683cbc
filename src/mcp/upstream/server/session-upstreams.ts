import { OperatingError } from '../../../model/operating-error.ts'
import type { NodeId, SessionId } from '../../../model/ids.ts'
import { Backoff } from '../../../std/backoff.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonMember, type JsonText } from '../../../std/json-text.ts'
import type { Random } from '../../../std/random.ts'
import type { Signal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import type { Log } from '../../../std/log/log.ts'
import { isSubscribed, type Clients } from '../connection/clients.ts'
import type { PingSupport } from './health-probe.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { Mask } from '../mask.ts'
import type { LinkSource } from '../connection/link.ts'
import { isUnknownTask, lostState, lostTask, dependsOnState } from '../connection/lost-session-state.ts'
import { listAskedBy, listingsTooLarge, type ListKind } from '../listings/listings.ts'
import { SessionListings, type Listed, type SessionListingsOptions } from '../listings/session-listings.ts'
import {
  SessionUpstream,
  type SessionUpstreamEnd,
  type SessionUpstreamEvents,
  type SessionUser,
} from './session-upstream.ts'
import type { ServerRequests } from '../connection/server-requests.ts'
import type { ConnectionOutcome, Party } from '../connection/requests.ts'
import { callTime, healthyAfter, timeOf } from './supervised-upstream.ts'
import { notSent } from '../connection/unanswered.ts'
import type { ClientSession } from './upstream.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { RootsSource } from '../connection/roots.ts'

/**
 * The per-session connections of one server. A connection opens on a session's first call and closes when the session
 * ends or idles out. At `isolatedMax`, the least recently used connection is evicted. If all are busy, or that many are
 * still closing, the call is rejected. A connection that fails to open is retried with backoff. When a connection is
 * replaced, on any node, the client is told once that the server's state is lost (see `lost-session-state.ts`).
 */
export type SessionUpstreamsOptions = {
  readonly server: ConfiguredServer
  readonly node: NodeId
  readonly links: LinkSource
  readonly roots?: RootsSource | undefined
  readonly ping: PingSupport
  readonly clients: Clients
  readonly serverRequests: ServerRequests
  readonly mask: Mask
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  readonly limits: UpstreamLimits
  /** Asked before a connection opens, if other connections count against `isolatedMax` too. */
  readonly hasRoom?: () => boolean
  notifySession(session: SessionId, message: JsonText): void
  /** Whether this is a stdio server known to keep per-session state, which a new process would lack. */
  keepsState(): boolean
  /** A per-session connection announced a change to the server's lists. */
  listsChanged(kinds: readonly ListKind[]): void
} & Pick<SessionListingsOptions, 'offered' | 'allowed'>

export class SessionUpstreams {
  readonly #options: SessionUpstreamsOptions
  /** Connections that accept calls, least recently used first. */
  readonly #open = new Map<SessionId, SessionUpstream>()
  /** Connections that no longer accept calls and have not closed yet. */
  readonly #leaving = new Set<SessionUpstream>()
  /** Reconnect state of the sessions that lost their connection. */
  readonly #reopenings = new Map<SessionId, Reopening>()
  readonly #lists: SessionListings
  readonly #events: SessionUpstreamEvents
  #isStopping = false

  constructor(options: SessionUpstreamsOptions) {
    this.#options = options
    this.#lists = new SessionListings({
      ...options,
      server: options.server.name,
      find: (session) => this.#listed(session),
    })
    this.#events = {
      opened: ({ session }) => this.#lists.recheck(session),
      listsChanged: ({ session }, kinds) => this.#listsChanged(session, kinds),
      ended: (upstream, end) => this.#onEnded(upstream, end),
    }
  }

  get count(): number {
    return this.#open.size
  }

  /** The sessions that have a connection. */
  get sessions(): SessionId[] {
    return [...this.#open.keys()]
  }

  call(call: Call, caller: SessionCaller): Promise<Outcome> {
    const list = listAskedBy(call.method)
    if (list === undefined) return this.#perform(call, caller)
    // A client with a cursor has already fetched the first page.
    if (jsonMember(call.params, 'cursor') !== undefined) return this.#list(call, caller)
    return this.#lists.during(caller, list, () => this.#list(call, caller))
  }

  async #list(call: Call, caller: SessionCaller): Promise<Outcome> {
    const { limits, server } = this.#options
    const outcome = await this.#perform(call, caller)
    const isTooLarge = outcome.kind === 'result' && outcome.result.length > limits.offerBytesMax
    return isTooLarge ? { kind: 'rejected', error: listingsTooLarge(server.name, limits) } : outcome
  }

  async #perform(call: Call, { session, client, party, cancelled }: SessionCaller): Promise<Outcome> {
    const { clock, server } = this.#options
    const deadline = clock.monotonic() + timeOf(call, server)
    const isContinued = call.origin?.isContinued === true
    for (let attempt = 1; attempt <= 2; attempt += 1) {
      const upstream = this.#use({ session, client, isContinued })
      if (upstream instanceof OperatingError)
        return { kind: upstream.code === 'overloaded' ? 'rejected' : 'not-sent', error: upstream }
      if (upstream.mustReportLoss && dependsOnState(call)) {
        upstream.mustReportLoss = false
        return lostState(server.name)
      }
      upstream.actFor(call.context?.principal)
      upstream.begin()
      const outcome = await this.#callOn(upstream, call, { deadline, party, cancelled })
      upstream.finish()
      if (outcome.kind !== 'session-lost') return outcome
    }
    const message = `server ${server.name} lost two sessions in a row`
    return { kind: 'rejected', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
  }

  /** Opens a connection if the session has subscriptions that are pinned to this node. */
  adopt(session: SessionId): void {
    const isDue = this.#open.has(session) || (this.#reopenings.get(session)?.timer ?? null) !== null
    if (!isDue && !this.#isStopping) this.#openSubscriber(session)
  }

  /** Closes the session's connection once its calls have ended, because another node now serves the session. */
  release(session: SessionId): void {
    this.#forgetReopening(session)
    this.#lists.forget(session)
    this.#open.get(session)?.leave()
  }

  /** Forwards a client notification if the session has a connection. */
  notify(session: SessionId, text: string): void {
    const upstream = this.#open.get(session)
    if (upstream === undefined) return
    // Send synchronously if possible, so that the next call cannot overtake the notification.
    if (upstream.isOpen) return upstream.connection.notify(text)
    void upstream.opened.then((failure) => {
      if (failure === null) upstream.connection.notify(text)
    })
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const session of ended) {
      this.#forgetReopening(session)
      this.#lists.forget(session)
      void this.#open.get(session)?.close()
    }
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    for (const session of this.#reopenings.keys()) this.#forgetReopening(session)
    this.#lists.stop()
    await Promise.all([...this.#open.values(), ...this.#leaving].map((upstream) => upstream.close()))
  }

  async #callOn(
    upstream: SessionUpstream,
    call: Call,
    { deadline, party, cancelled }: { deadline: number; party: Party; cancelled: Signal },
  ): Promise<ConnectionOutcome> {
    const { clock, server } = this.#options
    const opened = upstream.isOpen
      ? null
      : await within(upstream.opened, { clock, ms: deadline - clock.monotonic(), cancelled })
    if (cancelled.aborted) return { kind: 'cancelled' }
    if (opened === 'late') return notSent(server.name, 'timed out opening a per-session connection')
    if (opened !== null) {
      const reopening = this.#reopenings.get(upstream.session)
      if (reopening !== undefined) reopening.said = opened.said
      return { kind: 'not-sent', error: opened }
    }
    const time = callTime(call, server, deadline - clock.monotonic())
    const outcome = await upstream.connection.call(call, time, party, cancelled)
    const isLost = upstream.isSuccessor && isUnknownTask(call, outcome, upstream.connection.tasks)
    if (!isLost) return outcome
    upstream.mustReportLoss = false
    return lostTask(server.name)
  }

  /** Returns the session's connection, opening one if necessary, and marks it as most recently used. */
  #use(user: SessionUser): SessionUpstream | OperatingError {
    const { session } = user
    const known = this.#open.get(session)
    if (known !== undefined) {
      this.#open.delete(session)
      this.#open.set(session, known)
      return known
    }
    const { server, limits } = this.#options
    if (this.#isStopping) return unavailable(`server ${server.name} is being stopped`)
    const { notBefore = 0, said } = this.#reopenings.get(session) ?? {}
    const waitMs = notBefore - this.#options.clock.monotonic()
    if (waitMs > 0)
      return unavailable(
        `server ${server.name} lost its per-session connection; retry in ${Math.ceil(waitMs)} ms`,
        said,
      )
    if (!this.#makeRoom()) {
      const message = `server ${server.name} serves ${server.isolatedMax} busy sessions on this node; retry later or raise isolatedMax`
      return new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: limits.isolatedRetryAfterMs })
    }
    const upstream = new SessionUpstream(user, this.#options, this.#events)
    this.#open.set(session, upstream)
    const reopening = this.#reopenings.get(session)
    if (reopening?.isLossReported === true) {
      upstream.mustReportLoss = false
      reopening.isLossReported = false
    }
    return upstream
  }

  #listed(session: SessionId): Listed | undefined {
    const { connection, initialize } = this.#open.get(session) ?? {}
    return connection === undefined || initialize === undefined || initialize === null
      ? undefined
      : { connection, initialize }
  }

  #listsChanged(session: SessionId, kinds: readonly ListKind[]): void {
    const { clients, server } = this.#options
    this.#options.listsChanged(kinds)
    if (!this.#isStopping && clients.seesSessionListings(session, server.name)) this.#lists.changed(session, kinds)
  }

  #makeRoom(): boolean {
    const { isolatedMax } = this.#options.server
    // Processes exit slowly. Limit them, so that rapid opening and closing cannot pile them up.
    if (this.#leaving.size >= isolatedMax) return false
    const count = this.#open.size
    if (count < isolatedMax && this.#options.hasRoom?.() !== false) return true
    const unused = [...this.#open.values()].filter((upstream) => upstream.callers === 0)
    // Prefer a session without subscriptions, since eviction would stop its updates.
    const closed = unused.find((upstream) => this.#subscriber(upstream.session) === undefined) ?? unused[0]
    if (closed === undefined) return false
    this.#options.log.debug('upstream-makes-room', { isolatedMax })
    void closed.close()
    // `close` removes the connection from the map synchronously.
    return this.#open.size < count
  }

  #onEnded(upstream: SessionUpstream, end: SessionUpstreamEnd): void {
    const { session } = upstream
    if (this.#open.get(session) === upstream) this.#open.delete(session)
    this.#leaving.add(upstream)
    void upstream.connection.closed.then(() => this.#leaving.delete(upstream))
    if (end.isLost && !this.#isStopping && this.#options.clients.find(session) !== undefined) this.#lost(upstream, end)
  }

  /** Sets the backoff after a lost connection. The next call reopens it, or a timer does if it has subscriptions. */
  #lost(
    { session, isOpen, callers, mustReportLoss }: SessionUpstream,
    { wasSessionLost, livedMs }: SessionUpstreamEnd,
  ): void {
    const { clock, limits, log, server } = this.#options
    const { restartsMax } = limits
    const reopening = this.#reopeningOf(session)
    const { backoff } = reopening
    reopening.timer?.cancel()
    reopening.timer = null
    reopening.said = undefined
    reopening.isLossReported = !mustReportLoss && (callers > 0 || !isOpen)
    if (isOpen && livedMs >= healthyAfter(server, limits, { wasSessionLost })) backoff.reset()
    const { attempt } = backoff
    const delayMs = backoff.next()
    // A working process may have been killed by one call, so the next call need not wait.
    const isImmediate = isOpen && (attempt === 0 || wasSessionLost)
    reopening.notBefore = isImmediate ? 0 : clock.monotonic() + delayMs
    if (this.#subscriber(session) === undefined) return
    // Only stdio gives up. Reconnecting over HTTP is cheap.
    if (server.link.kind === 'stdio' && attempt >= restartsMax) {
      log.warn('upstream-given-up', { reason: `a per-session connection was lost ${restartsMax} times` })
      return
    }
    this.#reopenAfter(delayMs, session, reopening)
  }

  #reopenAfter(delayMs: number, session: SessionId, reopening: Reopening): void {
    reopening.timer = this.#options.clock.after(delayMs, () => {
      reopening.timer = null
      reopening.notBefore = 0
      this.#openSubscriber(session)
    })
  }

  /** Opens the connection of a subscribed session. Retries later if it cannot be opened now. */
  #openSubscriber(session: SessionId): void {
    const client = this.#subscriber(session)
    if (client === undefined) return
    if (!(this.#use({ session, client, isContinued: true }) instanceof OperatingError)) return
    this.#reopenAfter(this.#options.limits.isolatedRetryAfterMs, session, this.#reopeningOf(session))
  }

  #reopeningOf(session: SessionId): Reopening {
    const known = this.#reopenings.get(session)
    if (known !== undefined) return known
    const { restartDelayMinMs: minMs, restartDelayMaxMs: maxMs } = this.#options.limits
    const backoff = new Backoff({ minMs, maxMs }, this.#options.random)
    const reopening: Reopening = { backoff, notBefore: 0, said: undefined, timer: null, isLossReported: false }
    this.#reopenings.set(session, reopening)
    return reopening
  }

  #forgetReopening(session: SessionId): void {
    this.#reopenings.get(session)?.timer?.cancel()
    this.#reopenings.delete(session)
  }

  /** Returns the session if it has subscriptions on this server that are pinned to this node. */
  #subscriber(session: SessionId): ClientSession | undefined {
    const { server, node, clients } = this.#options
    const client = clients.find(session)
    return client?.pins.get(server.name) === node && isSubscribed(client, server.name) ? client : undefined
  }
}

export type SessionCaller = {
  readonly session: SessionId
  readonly client: ClientSession
  readonly party: Party
  readonly cancelled: Signal
}

type Reopening = {
  readonly backoff: Backoff
  /** Monotonic time. */
  notBefore: number
  /** The server's error from the last failed handshake. Calls receive it until the next attempt. */
  said: JsonText | undefined
  /** Null if only a call will reopen the connection. */
  timer: Timer | null
  /** Whether the client already knows of the loss, from a failed call or from an explicit error. */
  isLossReported: boolean
}

function unavailable(message: string, said?: JsonText): OperatingError {
  return new OperatingError('server-unavailable', message, { retry: 'elsewhere', said })
}
