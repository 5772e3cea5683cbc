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
import type { UnderWay } from '../connection/requests.ts'
import type { ClientSession } from './upstream.ts'

/**
 * One session's own upstream: one connection, made with the client's own words, from its opening to its end. All that the
 * server says is for the session; the level and the subscriptions of its record are said before its first call.
 */
export class SessionUpstream implements Audience {
  readonly session: SessionId
  readonly connection: McpConnection
  /** Never rejects; null: it takes calls. */
  readonly opened: Promise<OperatingError | null>
  /** Calls that use it, or wait for it. */
  callers = 0
  /** The session has had another one, which is gone with all that the server kept there. */
  readonly isSuccessor: boolean
  /** And nobody has told the session. */
  owesWord: boolean
  readonly #options: SessionUpstreamsOptions
  readonly #events: SessionUpstreamEvents
  readonly #idleMs: number
  #idleTimer: Timer
  readonly #startedAt: number
  #usedAt: number
  /** The server's answer; null until it takes calls. */
  #initialize: JsonText | null = null
  #monitor: HealthMonitor | null = null
  #isClosing = false
  #isLeaving = false
  #isGone = false
  #isBroken = false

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
      roots: options.roots,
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
    this.owesWord = isContinued && options.keepsState()
    this.#startedAt = clock.monotonic()
    this.#usedAt = this.#startedAt
    this.#idleMs = client.idleMs
    this.#idleTimer = clock.after(this.#idleMs, () => this.#onIdle())
    this.opened = this.#open(client)
  }

  /** It has taken calls. */
  get isOpen(): boolean {
    return this.#initialize !== null
  }

  /** What the server said to the client's words; null until it takes calls. */
  get initialize(): JsonText | null {
    return this.#initialize
  }

  /** A call begins to use it. */
  begin(): void {
    this.callers += 1
  }

  finish(): void {
    this.callers -= 1
    this.#usedAt = this.#options.clock.monotonic()
    if (this.#isLeaving && this.callers === 0) void this.close()
  }

  /** Takes no call any more, and closes when those under way have ended. */
  leave(): void {
    this.#isLeaving = true
    this.#gone(false)
    if (this.callers === 0) void this.close()
  }

  /** Ends it; what is under way has an unknown outcome. */
  close(): Promise<void> {
    this.#isClosing = true
    return this.connection.close()
  }

  notified(connection: McpConnection, notification: ServerNotification, on: UnderWay | null): void {
    const { method, text } = notification
    const stale = listsChangedBy(method)
    if (stale.length > 0) return this.#events.listsChanged(this, stale)
    if (method === 'notifications/cancelled')
      return this.#options.questions.cancelled(connection.asker, notification, on)
    const isOfNoCall = method === 'notifications/resources/updated' || method === 'notifications/tasks/status'
    const call = on ?? (isOfNoCall ? null : this.#likelyCall())
    if (call === null) this.#options.notifySession(this.session, text)
    else call.onEvent(text)
  }

  asked(connection: McpConnection, request: ServerRequest, on: UnderWay | null): void {
    const call = on ?? this.#likelyCall()
    this.#options.questions.ask(request, {
      asker: connection.asker,
      on,
      session: this.session,
      // SDKs also ask on the GET stream in a call: as on a pipe, any of them may be meant.
      calls: on === null ? connection.callsUnderWay() : [on],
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
    // Lists are asked for on the shared upstream.
  }

  deaf({ asker }: McpConnection): void {
    this.#options.questions.lost(asker)
  }

  /** Where no stream tells, what a server says belongs to the call that it took last. */
  #likelyCall(): UnderWay | null {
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
      // A question on no call's stream would be lost if the first call came before the stream that brings it.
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
      // It spoke to this client alone.
      const said = error instanceof OperatingError ? error.said : undefined
      return new OperatingError('server-unavailable', message, { retry: 'elsewhere', said })
    }
  }

  /** What the session has told the upstream before this one. */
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
    // A stream on which its client listens is use too, also where no call comes here: the session's record knows of it.
    const leftMs = Math.max(this.#usedAt + this.#idleMs - clock.monotonic(), clients.leftMs(this.session))
    if (this.callers === 0 && leftMs <= 0 && !keeps) void this.close()
    else this.#idleTimer = clock.after(leftMs > 0 ? Math.min(leftMs, this.#idleMs) : this.#idleMs, () => this.#onIdle())
  }

  #gone(isLost: boolean, isForgotten = false): void {
    if (this.#isGone) return
    this.#isGone = true
    this.#events.ended(this, { isLost, isForgotten, livedMs: this.#options.clock.monotonic() - this.#startedAt })
  }

  #onEnded(connection: McpConnection, { kind }: LinkEnd): void {
    this.#idleTimer.cancel()
    this.#monitor?.stop()
    this.#gone(this.#isBroken || !this.#isClosing, kind === 'session-lost')
    // What is under way may end by itself where the server is only out of reach, or has forgotten the session.
    if (kind !== 'dead') void connection.drained().then(() => this.close())
    else void this.close()
  }
}

/** Whose it is. `isContinued`: it has used the server before, through another one. */
export type SessionUser = { readonly session: SessionId; readonly client: ClientSession; readonly isContinued: boolean }

export type SessionUpstreamEvents = {
  /** It takes calls. */
  opened(own: SessionUpstream): void
  /** Its server says that it offers something else. */
  listsChanged(own: SessionUpstream, kinds: readonly ListKind[]): void
  /** Once: it takes no call any more. */
  ended(own: SessionUpstream, end: SessionUpstreamEnd): void
}

export type SessionUpstreamEnd = {
  /** Nobody here wanted that. */
  readonly isLost: boolean
  /** The server forgot its session, and may begin another at once. */
  readonly isForgotten: boolean
  readonly livedMs: number
}

/** Characters of a session's id in the log. */
const sessionShown = 8
