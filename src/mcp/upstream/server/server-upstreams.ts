import { OperatingError } from '../../../model/operating-error.ts'
import { isIsolated } from '../../../model/isolation.ts'
import type { SessionId } from '../../../model/ids.ts'
import { asJsonText } from '../../../std/json-text.ts'
import type { JsonText } from '../../../std/json-text.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Offer } from '../../../model/offer.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import type { EndpointState } from './endpoint-set.ts'
import type { PendingCall } from './health-monitor.ts'
import { ListingFilter } from '../listings/listing-filter.ts'
import { SessionUpstreams, type SessionUpstreamsOptions } from './session-upstreams.ts'
import { SharedUpstream, type SharedOptions } from './shared-upstream.ts'
import type { Connections, ConnectionStatus } from './connections.ts'
import type { Mask } from '../mask.ts'
import type { ClientSession } from './upstream.ts'
import { PinFilter, type ToolPins } from '../listings/pin-filter.ts'
import type { StreamAddress } from '../../calls/stateless.ts'
import { isPassive, passiveAnswer } from './passive-calls.ts'
import { EraBridge } from '../eras/era-bridge.ts'
import { EraLinks } from '../eras/era-links.ts'

/**
 * One server on this node: its shared connection and its per-session connections. The choice between them depends only
 * on the server and the client, so all calls of a session use the same connection.
 */
export type ServerOptions = Omit<
  SharedOptions & SessionUpstreamsOptions,
  'keepsState' | 'listsChanged' | 'offered' | 'allowed' | 'ping'
> & {
  /**
   * Whether this is one of several endpoints. If so, the `EndpointSet` decides which one holds a session's
   * subscriptions.
   */
  readonly isEndpoint?: boolean
  readonly pins?: ToolPins | undefined
  /** Sends a resource update to a stateless client's listen stream. */
  readonly notifyStream?: ((stream: StreamAddress, message: JsonText) => void) | undefined
  /** An endpoint's health or breaker has changed. */
  readonly onEndpoint?: (state: EndpointState) => void
}

export class ServerUpstreams implements Connections {
  readonly #options: ServerOptions
  readonly #shared: SharedUpstream
  readonly #perSession: SessionUpstreams
  readonly #bridge: EraBridge
  readonly #listingFilter: ListingFilter
  readonly #pinFilter: PinFilter | undefined
  /** The last listings, including withheld tools. */
  #listed: Offer | null = null
  /** The filtered listings. They are retained while the server is not ready. */
  #offer: Offer | null = null
  #wasOpened = false
  #wasReady = false
  /** Calls on per-session connections to an HTTP server, which can block its health checks. */
  readonly #sessionCalls = new Set<PendingCall>()

  constructor(given: ServerOptions) {
    const notifySession: ServerOptions['notifySession'] = (session, message) => {
      if (!this.#bridge.pooled.receive(session, message)) given.notifySession(session, message)
    }
    const options = { ...given, links: new EraLinks(given.links, given), notifySession }
    this.#bridge = new EraBridge({
      ...options,
      isolation: () => this.#shared.isolation,
      perform: (call, listener, cancelled) => this.#perform(call, listener, cancelled),
      relistTools: () => {
        this.#shared.markStale(['tools'])
        return this.#shared.settled()
      },
      seek: (session) => this.#seek(session),
      sessionsEnded: (ended) => this.sessionsEnded(ended),
    })
    this.#options = options
    const { server, pins } = options
    if (pins !== undefined && (server.pinning ?? 'off') !== 'off')
      this.#pinFilter = new PinFilter(server, pins, () => this.#publish())
    this.#listingFilter = new ListingFilter(server, this.#pinFilter)
    const ping = { isSupported: null }
    this.#shared = new SharedUpstream({
      ping,
      otherCalls: this.#sessionCalls,
      ...options,
      onStatus: (status) => this.#onStatus(status),
    })
    this.#perSession = new SessionUpstreams({
      ...options,
      ping,
      keepsState: () => this.#shared.isolation === 'session' && options.server.link.kind === 'stdio',
      listsChanged: (kinds) => this.#shared.markStale(kinds),
      offered: () => this.#shared.settled().then(() => this.#offer),
      allowed: (kind, list) => this.#listingFilter.listed(kind, list),
    })
  }

  get listProblems(): readonly string[] {
    return this.#shared.listProblems
  }

  get status(): ConnectionStatus {
    const { status } = this.#shared
    if (status.status !== 'ready' || !this.#pinFilter?.isWaiting) return status
    const reason = `server ${this.#options.server.name} waits for its tools to be pinned, which needs a quorum and feature level 2`
    return { ...status, status: 'starting', reason, isWithheld: true }
  }

  /** The number of open per-session connections. */
  get perSessionCount(): number {
    return this.#perSession.count
  }

  /** Filters the server's listings down to what clients may see. */
  allowed(offer: Offer): Offer {
    return this.#listingFilter.offered(offer)
  }

  checkHealth(): Promise<string | null> {
    return this.#shared.checkHealth()
  }

  masksOf(): Mask[] {
    return [this.#options.mask]
  }

  open(): void {
    if (this.#pinFilter && !this.#wasOpened) this.#options.pins?.attach(this.#pinFilter)
    this.#wasOpened = true
    this.#shared.open()
  }

  /** Whether a client would lose a subscription, or the state of its own connection, if all were closed. */
  get holdsState(): boolean {
    const { clients, server, node } = this.#options
    const { pooled } = this.#bridge
    const { sessions } = this.#perSession
    if (this.#shared.isolation === 'session' && sessions.some((session) => !pooled.has(session))) return true
    if (this.#shared.hasSubscribers || pooled.hasSubscribers) return true
    return sessions.length > 0 && clients.subscribers(server.name, node).length > 0
  }

  closeIfUnused(): boolean {
    if (this.holdsState) return false
    this.#shared.close()
    for (const session of this.#perSession.sessions) this.#perSession.release(session)
    return true
  }

  async stop(): Promise<void> {
    if (this.#pinFilter) this.#options.pins?.detach(this.#pinFilter)
    this.#bridge.pooled.stop()
    await this.#perSession.stop()
    await this.#shared.stop()
  }

  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    if (this.#pinFilter?.isWaiting) {
      const error = new OperatingError('server-unavailable', this.status.reason, { retry: 'elsewhere' })
      return Promise.resolve({ kind: 'not-sent', error })
    }
    const refusal = this.#listingFilter.refusal(call)
    if (refusal !== null) return Promise.resolve(refusal)
    return this.#listingFilter.answered(call.method, this.#bridge.call(call, listener, cancelled))
  }

  answerClosed(call: Call): Promise<Outcome> | null {
    const refusal = this.#listingFilter.refusal(call)
    if (refusal !== null) return Promise.resolve(refusal)
    if (!isPassive(call)) return null
    return this.#listingFilter.answered(call.method, Promise.resolve(passiveAnswer(call, this.#listed)))
  }

  async #perform(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    const { origin } = call
    const needsNoSession = this.#shared.isolation === 'shared' && !sessionStateMethods.has(call.method)
    if (origin === null || needsNoSession) return this.#shared.call(call, listener, cancelled)
    const { session } = origin
    const client = this.#options.clients.find(session) ?? (await this.#seek(session))
    if (cancelled.aborted) return { kind: 'cancelled' }
    if (client instanceof OperatingError) return { kind: 'rejected', error: client }
    if (!this.#isIsolated(client)) return this.#shared.call(call, listener, cancelled)
    const pending = { isOver: false }
    if (this.#options.server.link.kind === 'http') this.#sessionCalls.add(pending)
    try {
      return await this.#perSession.call(call, { session, client, party: { origin, listener }, cancelled })
    } finally {
      pending.isOver = true
      this.#sessionCalls.delete(pending)
    }
  }

  /**
   * Takes over the session's subscriptions. Does nothing until the server has been ready, which fixes its isolation.
   */
  adopt(session: SessionId): void {
    const client = this.#options.clients.find(session)
    if (client === undefined || !this.#wasReady) return
    if (this.#isIsolated(client)) this.#perSession.adopt(session)
    else this.#shared.adopt(session)
  }

  /** Releases the session's subscriptions, because another node now holds them. */
  release(session: SessionId): void {
    this.#perSession.release(session)
    this.#shared.release(session)
  }

  /**
   * Forwards a client notification. It is filtered like a call, because a server may execute a method without an id.
   */
  notify(session: SessionId, { method, params }: { readonly method: string; readonly params: JsonText | null }): void {
    if (this.#listingFilter.refusal({ method, params: params ?? asJsonText('{}') }) !== null) return
    this.#perSession.notify(session, notificationText(method, params ?? undefined))
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.#shared.sessionsEnded(ended)
    this.#perSession.sessionsEnded(ended)
  }

  #onStatus(status: ConnectionStatus): void {
    if (status.offer !== null) this.#pinFilter?.observeShared(status.offer.tools)
    this.#listed = status.offer ?? this.#listed
    if (status.offer !== null) this.#bridge.setTools(status.offer.tools)
    const isFirstReady = status.status === 'ready' && !this.#wasReady
    this.#wasReady ||= isFirstReady
    this.#publish()
    if (!isFirstReady || this.#options.isEndpoint === true) return
    // Restore the subscriptions pinned to this node, including those from before a restart.
    const { clients, server, node } = this.#options
    for (const session of clients.subscribers(server.name, node)) this.adopt(session)
  }

  #publish(): void {
    this.#offer = this.#listed && this.#listingFilter.offered(this.#listed)
    this.#options.onStatus({ ...this.status, offer: this.#offer })
  }

  async #seek(session: SessionId): Promise<ClientSession | OperatingError> {
    const { clients, server } = this.#options
    try {
      const client = await clients.seek(session)
      if (client !== undefined) return client
      return new OperatingError('not-found', `cannot call server ${server.name}: the client session has ended`)
    } catch (error) {
      if (error instanceof OperatingError) return error
      throw error
    }
  }

  #isIsolated(client: ClientSession): boolean {
    return isIsolated(this.#shared.isolation, { asks: this.#options.clients.asks(client) })
  }
}

/** Methods that create state which lasts until the session ends. For an ended session, that state would leak. */
const sessionStateMethods: ReadonlySet<string> = new Set([
  'logging/setLevel',
  'resources/subscribe',
  'resources/unsubscribe',
])
