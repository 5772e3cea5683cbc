import type { Principal } from '../../../model/principal.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Timer } from '../../../std/clock.ts'
import { toJsonText, type JsonText } from '../../../std/json-text.ts'
import { isSubscribed } from '../connection/clients.ts'
import { HealthMonitor } from './health-monitor.ts'
import { declares } from './isolation-of.ts'
import type { ServerNotification, ServerRequest } from '../../protocol/server-messages.ts'
import type { LinkEnd } from '../connection/link.ts'
import { McpConnection, type Audience } from '../connection/mcp-connection.ts'
import { listsChangedBy, type ListKind } from '../listings/listings.ts'
import type { SessionUpstreamsOptions } from './session-upstreams.ts'
import type { InFlightCall } from '../connection/requests.ts'
import type { ClientSession } from './upstream.ts'

/**
 * A per-session connection, initialized with the client's own identity and capabilities. Every server message belongs
 * to that session. The session's recorded log level and subscriptions are restored before the first call.
 */
export class SessionUpstream implements Audience {
  readonly session: SessionId
  readonly connection: McpConnection
  /** Resolves with null once the connection accepts calls, or with the error. Never rejects. */
  readonly opened: Promise<OperatingError | null>
  /** The number of calls that use the connection or wait for it to open. */
  callers = 0
  /** Whether it replaces an earlier connection of the session, whose server state is lost. */
  readonly isSuccessor: boolean
  /** Whether the client still has to be told about that loss. */
  mustReportLoss: boolean
  readonly #options: SessionUpstreamsOptions
  readonly #events: SessionUpstreamEvents
  readonly #idleMs: number
  #idleTimer: Timer
  readonly #startedAt: number
  #usedAt: number
  /** The `initialize` result. Null until the connection accepts calls. */
  #initialize: JsonText | null = null
  #monitor: HealthMonitor | null = null
  #isClosing = false
  #isLeaving = false
  #isGone = false
  #isBroken = false
  #principal: Principal | null | undefined

  constructor(
    { session, client, isContinued }: SessionUser,
    options: SessionUpstreamsOptions,
    events: SessionUpstreamEvents,
  ) {
    const { server, links, clock, random, limits, mask, log } = options
    this.session = session
    this.#options = options
    this.#events = events
    this.connection = new McpConnection({
      server: server.name,
      identity: client,
      roots: options.roots && {
        ...options.roots,
        list: async () => (await options.roots?.list(this.#principal)) ?? [],
      },
      log: log.child({ session: session.slice(0, sessionShown) }),
      clock,
      random,
      limits,
      mask,
      audience: this,
      openLink: (events) => links.open(events),
      ended: (connection, end) => this.#onEnded(connection, end),
    })
    this.isSuccessor = isContinued
    this.mustReportLoss = isContinued && options.keepsState()
    this.#startedAt = clock.monotonic()
    this.#usedAt = this.#startedAt
    this.#idleMs = client.idleMs
    this.#idleTimer = clock.after(this.#idleMs, () => this.#onIdle())
    this.opened = this.#open(client)
  }

  /** Whether the connection has opened. Stays true after it closes. */
  get isOpen(): boolean {
    return this.#initialize !== null
  }

  /** The server's result for this client's `initialize`. Null until the connection accepts calls. */
  get initialize(): JsonText | null {
    return this.#initialize
  }

  /** Names the session's principal, whose roots the server gets. A connection that a subscription opened has none yet. */
  actFor(principal: Principal | null | undefined): void {
    const mustAskAgain = this.isOpen && !this.#principal && principal && this.#options.roots !== undefined
    this.#principal = principal ?? this.#principal
    if (mustAskAgain) this.connection.notify(notificationText('notifications/roots/list_changed'))
  }

  /** Registers a call. Pair with `finish`. */
  begin(): void {
    this.callers += 1
  }

  finish(): void {
    this.callers -= 1
    this.#usedAt = this.#options.clock.monotonic()
    if (this.#isLeaving && this.callers === 0) void this.close()
  }

  /** Stops accepting calls and closes once those in flight have ended. */
  leave(): void {
    this.#isLeaving = true
    this.#gone(false)
    if (this.callers === 0) void this.close()
  }

  /** Closes immediately. Calls in flight end with an unknown outcome. */
  close(): Promise<void> {
    this.#isClosing = true
    return this.connection.close()
  }

  notified(connection: McpConnection, notification: ServerNotification, on: InFlightCall | null): void {
    const { method, text } = notification
    const stale = listsChangedBy(method)
    if (stale.length > 0) return this.#events.listsChanged(this, stale)
    if (method === 'notifications/cancelled')
      return this.#options.serverRequests.cancelled(connection.requester, notification, on)
    const isOfNoCall = method === 'notifications/resources/updated' || method === 'notifications/tasks/status'
    const call = on ?? (isOfNoCall ? null : this.#likelyCall())
    if (call === null) this.#options.notifySession(this.session, text)
    else call.onEvent(text)
  }

  asked(connection: McpConnection, request: ServerRequest, on: InFlightCall | null): void {
    const call = on ?? this.#likelyCall()
    this.#options.serverRequests.ask(request, {
      requester: connection.requester,
      on,
      session: this.session,
      // SDKs also send requests on the GET stream during a call. As with stdio, any call in flight may be the cause.
      calls: on === null ? connection.callsInFlight() : [on],
      deliver: (message) => {
        if (call === null || call.isOver) this.#options.notifySession(this.session, message)
        else call.onEvent(message)
      },
    })
  }

  taskProgress(session: SessionId, message: JsonText): void {
    this.#options.notifySession(session, message)
  }

  missed(): void {
    // The shared connection tracks the listings.
  }

  disconnected({ requester }: McpConnection): void {
    this.#options.serverRequests.lost(requester)
  }

  /** Without per-request streams, a server message is attributed to the most recent call. */
  #likelyCall(): InFlightCall | null {
    return this.connection.hasStreams ? null : this.connection.newestCall()
  }

  async #open(client: ClientSession): Promise<OperatingError | null> {
    const { server, log } = this.#options
    try {
      const initialize = await this.connection.start()
      const said = this.#restorations(client, initialize).map(async ([method, params]) => {
        try {
          await this.connection.ask(method, params)
        } catch (error) {
          log.warn('upstream-restore-failed', { method, error })
        }
      })
      // Open the GET stream before the first call, or a server-initiated request sent on it would be lost.
      await Promise.all([this.connection.listen(), ...said])
      this.#initialize = initialize
      // A per-session process can freeze by itself. An HTTP server is checked once, on its shared connection.
      if (server.link.kind === 'stdio' && !this.#isGone)
        this.#monitor = new HealthMonitor({ ...this.#options, connection: this.connection })
      this.#events.opened(this)
      return null
    } catch (error) {
      const message = `server ${server.name} failed to open a per-session connection (${describeError(error)})`
      this.#isBroken = true
      void this.close()
      // The server's error was addressed to this client alone, so it can be passed on.
      const said = error instanceof OperatingError ? error.said : undefined
      return new OperatingError('server-unavailable', message, { retry: 'elsewhere', said })
    }
  }

  /** The requests that restore the session's log level and subscriptions. */
  #restorations(
    { level, subscriptions }: ClientSession,
    initialize: JsonText,
  ): readonly (readonly [string, JsonText])[] {
    const { server } = this.#options
    const setLevel = level !== null && declares(initialize, 'logging')
    const subscribed = subscriptions.filter((subscription) => subscription.server === server.name)
    return [
      ...(setLevel ? ([['logging/setLevel', toJsonText({ level })]] as const) : []),
      ...subscribed.map(({ uri }) => ['resources/subscribe', toJsonText({ uri })] as const),
    ]
  }

  #onIdle(): void {
    const { clock, clients, server } = this.#options
    const client = clients.find(this.session)
    const keeps = client !== undefined && isSubscribed(client, server.name)
    // An open client stream also counts as use, even without calls on this node. The session record reflects it.
    const leftMs = Math.max(this.#usedAt + this.#idleMs - clock.monotonic(), clients.leftMs(this.session))
    if (this.callers === 0 && leftMs <= 0 && !keeps) void this.close()
    else this.#idleTimer = clock.after(leftMs > 0 ? Math.min(leftMs, this.#idleMs) : this.#idleMs, () => this.#onIdle())
  }

  #gone(isLost: boolean, wasSessionLost = false): void {
    if (this.#isGone) return
    this.#isGone = true
    this.#events.ended(this, { isLost, wasSessionLost, livedMs: this.#options.clock.monotonic() - this.#startedAt })
  }

  #onEnded(connection: McpConnection, { kind }: LinkEnd): void {
    this.#idleTimer.cancel()
    this.#monitor?.stop()
    this.#gone(this.#isBroken || !this.#isClosing, kind === 'session-lost')
    // If the server is merely unreachable or lost the session, calls in flight may still complete.
    if (kind !== 'dead') void connection.drained().then(() => this.close())
    else void this.close()
  }
}

/** The owner of a per-session connection. `isContinued`: the session has used the server on an earlier connection. */
export type SessionUser = { readonly session: SessionId; readonly client: ClientSession; readonly isContinued: boolean }

export type SessionUpstreamEvents = {
  /** The connection accepts calls. */
  opened(upstream: SessionUpstream): void
  /** The server announced a change to its lists. */
  listsChanged(upstream: SessionUpstream, kinds: readonly ListKind[]): void
  /** Called once, when the connection stops accepting calls. */
  ended(upstream: SessionUpstream, end: SessionUpstreamEnd): void
}

export type SessionUpstreamEnd = {
  /** Whether the connection ended unexpectedly. */
  readonly isLost: boolean
  /** Whether the server lost the session. A new one can be opened immediately. */
  readonly wasSessionLost: boolean
  readonly livedMs: number
}

/** How many characters of a session id are logged. */
const sessionShown = 8
