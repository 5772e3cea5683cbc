/**
 * All connections to one server on this node.
 *
 * A call passes the listing filter and the era bridge, and then goes to the connection of its owner (`owners.ts`): the main one, or
 * one from the pool. Each of them is a `ConnectionLoop`. Nothing here decides when the server starts, restarts or sleeps; the replica
 * does that through the `Connections` port.
 */
import { nameOf } from '../../../model/caller.ts'
import type { ToolPolicy } from '../../../model/configured-server.ts'
import type { NodeId, SessionId } from '../../../model/ids.ts'
import { isIsolated } from '../../../model/isolation.ts'
import type { Offer } from '../../../model/offer.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { systemContext } from '../../../model/principal.ts'
import { effectiveAffinity } from '../../../model/routing-policy.ts'
import type { Pool, Quota } from '../../../process/pool.ts'
import { asJsonText, jsonScalarAt, type JsonText } from '../../../std/json-text.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { StreamAddress } from '../../calls/stateless.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { writingTools } from '../../routing/writing-tools.ts'
import { isSubscribed, type Clients } from '../connection/clients.ts'
import type { LinkSource } from '../connection/link.ts'
import {
  callerBinding,
  clientKeyOf,
  dependsOnState,
  forCall,
  sessionKeyOf,
  type ClientBinding,
  trustsReadOnlyHints,
} from '../connection/lost-state.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import type { ServerRequests } from '../connection/server-requests.ts'
import { EraBridge } from '../eras/era-bridge.ts'
import { EraLinks } from '../eras/era-links.ts'
import { Filters } from '../listings/filters.ts'
import { allLists, ownListMethod, refreshListMethod } from '../listings/listings.ts'
import type { ToolPins } from '../listings/pin-filter.ts'
import type { Mask } from '../mask.ts'
import type { Programs } from '../programs.ts'
import type { LoopSettings, Sending } from './connection-loop.ts'
import type { Connections, ConnectionStatus, Users } from './connections.ts'
import type { EndpointState } from './endpoint-set.ts'
import type { PendingCall } from './health-monitor.ts'
import { MainConnection } from './main-connection.ts'
import { OwnConnections } from './own-connections.ts'
import { callerKeyOf, callerOwner, sessionOwner, statelessKeyOf, statelessOwner, type Owner } from './owners.ts'
import { isPassive, passiveAnswer } from './passive-calls.ts'
import type { ClientSession } from './upstream.ts'

export type ServerOptions = Omit<LoopSettings, 'ping'> & {
  readonly node: NodeId
  /** Quorate's version, sent in `initialize`. */
  readonly version: string
  readonly programs: Programs
  readonly clients: Clients
  readonly serverRequests: ServerRequests
  readonly pins?: ToolPins | undefined
  /** The links of processes that have this sandbox home. */
  linksWith(home: string): LinkSource
  /** No replica stands above it, as for an endpoint or an account, so the main connection reopens by itself. */
  readonly reconnects?: boolean
  /** It is one of several endpoints, whose `EndpointSet` decides which holds a session's subscriptions. */
  readonly isEndpoint?: boolean
  /** Set if the main connection, too, belongs to one caller. */
  readonly owner?: string
  readonly pool: Pool
  /** Set if other connections count against `isolatedMax` too. */
  readonly quota?: Quota
  onStatus(status: ConnectionStatus): void
  notifySession(session: SessionId, message: JsonText): void
  /** Sends a resource update to a stateless client's listen stream. */
  readonly notifyStream?: ((stream: StreamAddress, message: JsonText) => void) | undefined
  /** An endpoint's health or breaker has changed. */
  readonly onEndpoint?: (state: EndpointState) => void
}

export class ServerUpstreams implements Connections {
  readonly #options: ServerOptions
  readonly #links: EraLinks
  readonly #main: MainConnection
  readonly #own: OwnConnections
  readonly #bridge: EraBridge
  readonly #filters: Filters
  /** Calls on other connections to an HTTP server, which can block the health checks of the main one. */
  readonly #otherCalls = new Set<PendingCall>()
  /** The filtered listings. They are retained while the server is not ready. */
  #offer: Offer | null = null
  #writing: ReadonlySet<string> | null = null
  /** Whether the server has been ready since it was opened, which fixes its isolation. */
  #wasReady = false
  /** The only principal that has used the shared process. Null once there is no need to watch. */
  #soleUser: string | null | undefined

  constructor(given: ServerOptions) {
    const { server } = given
    const notifySession: ServerOptions['notifySession'] = (session, message) => {
      if (!this.#filters.listing.passes(message)) return
      if (!this.#bridge.pooled.receive(session, message)) given.notifySession(session, message)
    }
    const links = new EraLinks(given.links, given)
    const options = { ...given, links, notifySession, ping: { isSupported: null } }
    this.#options = options
    this.#links = links
    if (server.link.kind !== 'stdio' || server.isolation !== 'auto' || given.owner !== undefined) this.#soleUser = null
    this.#filters = new Filters(given.latest, given.pins, () => this.#main.status.status === 'ready' && this.#publish())
    this.#main = new MainConnection({
      ...options,
      otherCalls: this.#otherCalls,
      hasSiblings: () => this.#own.isInUse,
      isListed: (kind, name) => this.#filters.listing.isListed(kind, name),
      onStatus: (status) => this.#onStatus(status),
    })
    this.#own = new OwnConnections({
      ...options,
      main: this.#main,
      linksWith: (home) => links.over(given.linksWith(home)),
      keepsState: this.#keepsState,
      keyOf: (call) => this.#keyOf(call),
      mayWrite: (call) => this.mayWrite(call),
      bindingOf: (owner, call) => this.#bindingOf(owner, call),
      offered: () => this.#main.settled().then(() => this.#offer),
      allowed: (kind, list) => this.#filters.listing.listed(kind, list),
    })
    this.#bridge = new EraBridge({
      ...options,
      isolation: () => this.#main.status.isolation,
      perform: (call, listener, cancelled) => this.#perform(call, { listener, cancelled }),
      relistTools: () => {
        this.#main.markStale(['tools'])
        return this.#main.settled()
      },
      seek: (session) => this.#seek(session),
      sessionsEnded: (ended) => this.sessionsEnded(ended),
    })
  }

  get status(): ConnectionStatus {
    const status = { ...this.#main.status, offer: this.#offer }
    if (status.status !== 'ready' || !this.#filters.pin?.isWaiting) return status
    const reason = `server ${this.#options.server.name} waits for its tools to be pinned, which needs a quorum and feature level 2`
    return { ...status, status: 'starting', reason, isWithheld: true }
  }

  get listProblems(): readonly string[] {
    return this.#main.listProblems
  }

  get perSessionCount(): number {
    return this.#own.open.length
  }

  /** Whether the call is that of a session with a connection of its own. */
  isOfOwnSession({ origin }: Call): boolean {
    const client = origin && this.#options.clients.find(origin.session)
    return this.#options.server.isolation !== 'principal' && !!client && this.#isIsolated(client)
  }

  get users(): Users {
    return this.#own
  }

  /** The connection in the node's name, or in an account's. */
  get main(): Pick<MainConnection, 'isActive' | 'pid' | 'isUsed' | 'keep'> {
    return this.#main
  }

  /** Whether a client would lose a subscription, or the state of a session that is known to have some. */
  get holdsState(): boolean {
    if (this.#main.sessions.hasSubscribers || this.#own.hasSubscribers || this.#bridge.pooled.hasSubscribers)
      return true
    return this.#isOfSessions && this.#own.open.some(({ owner }) => owner.kind === 'session')
  }

  allowed(offer: Offer): Offer {
    return this.#filters.listing.offered(offer)
  }

  mayWrite(call: Call): boolean {
    const tool = toolNameOf(call)
    if (tool === null) return this.#isOfSessions || !dependsOnState(call)
    return this.#isOfSessions || this.#writingTools.has(tool) || !this.#offer?.tools.includes(JSON.stringify(tool))
  }

  masksOf(): readonly Mask[] {
    return [this.#options.mask]
  }

  owners(): string[] {
    return this.#own.owners()
  }

  reconfigure(): void {
    const { status, offer } = this.#main.status
    this.#writing = null
    if (this.#filters.update(status === 'ready' ? (offer?.tools ?? null) : null)) {
      this.#main.relist()
      this.#own.relist()
      if (status === 'ready') this.#publish()
    }
    this.#main.reconfigure()
    this.#own.reconfigure()
  }

  checkHealth(): Promise<string | null> {
    return this.#main.checkHealth()
  }

  open(): void {
    this.#filters.attach()
    this.#main.open()
  }

  closeIfUnused(): boolean {
    if (this.holdsState) return false
    this.#wasReady = false
    this.#main.close()
    this.#own.closeAll()
    return true
  }

  async stop(): Promise<void> {
    this.#filters.detach()
    const stopped = [this.#main.stop(), this.#own.stop()]
    this.#bridge.pooled.stop()
    await Promise.all(stopped)
    await this.#options.links.close()
  }

  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    if (this.#filters.pin?.isWaiting) {
      const error = new OperatingError('server-unavailable', this.status.reason, { retry: 'elsewhere' })
      return Promise.resolve({ kind: 'not-sent', error })
    }
    if (call.method === ownListMethod) return this.#ownList(call)
    if (call.method === refreshListMethod && call.origin === null) return this.#main.refreshList(call)
    const refusal = this.#filters.listing.refusal(call)
    if (refusal !== null) return Promise.resolve(refusal)
    return this.#filters.listing.answered(call.method, this.#bridge.call(call, listener, cancelled))
  }

  answerClosed(call: Call): Promise<Outcome> | null {
    const outcome = this.#filters.listing.refusal(call) ?? (isPassive(call) ? passiveAnswer(call, this.#offer) : null)
    return outcome && Promise.resolve(outcome)
  }

  adopt(session: SessionId): void {
    const { clients, server, processes, version, node } = this.#options
    const client = clients.find(session)
    if (client === undefined || !this.#wasReady) return
    if (!this.#isIsolated(client)) return this.#main.adopt(session)
    if (client.pins.get(server.name) !== node || !isSubscribed(client, server.name)) return
    const retry = (): void => this.adopt(session)
    if (server.isolation !== 'principal') return this.#own.adopt(sessionOwner(session, client), session, retry)
    const key = processes?.ownerOf(server.name, sessionKeyOf(session))
    if (key !== undefined) this.#own.adopt(callerOwner(server, key, version), session, retry)
  }

  release(session: SessionId): void {
    this.#own.release(session)
    this.#main.sessions.release(session)
  }

  /** A notification is filtered like a call, because a server may execute a method without an id. */
  notify(session: SessionId, { method, params }: { readonly method: string; readonly params: JsonText | null }): void {
    if (this.#filters.listing.refusal({ method, params: params ?? asJsonText('{}') }) !== null) return
    this.#own.notify(session, notificationText(method, params ?? undefined))
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.#main.sessions.sessionsEnded(ended)
    this.#own.sessionsEnded(ended)
  }

  async #perform(call: Call, sending: Sending): Promise<Outcome> {
    const { origin } = call
    const { clients, server } = this.#options
    let client: ClientSession | OperatingError | null = null
    if (origin !== null && (this.#main.status.isolation !== 'shared' || sessionStateMethods.has(call.method)))
      client = clients.find(origin.session) ?? (await this.#seek(origin.session))
    if (sending.cancelled.aborted) return { kind: 'cancelled' }
    if (client instanceof OperatingError) return { kind: 'rejected', error: client }
    const owner = this.#ownerOf(call, client)
    if (owner === null) return this.#callMain(call, sending)
    const pending = { isOver: false }
    if (server.link.kind === 'http') this.#otherCalls.add(pending)
    try {
      return await this.#own.call(owner, call, sending)
    } finally {
      pending.isOver = true
      this.#otherCalls.delete(pending)
    }
  }

  #callMain(call: Call, sending: Sending): Promise<Outcome> {
    const { owner, latest } = this.#options
    if (this.#soleUser !== null) this.#noteUser(call)
    const binding = owner !== undefined && dependsOnState(call) ? this.#bindingOf(owner, call) : undefined
    return this.#main.sessions.call(
      call,
      binding === undefined ? sending : { ...sending, binding: forCall(binding, latest(), call) },
    )
  }

  /** Null for the main connection. */
  #ownerOf(
    call: Pick<Call, 'origin' | 'context' | 'client' | 'modernHeaders'>,
    client: ClientSession | null,
  ): Owner | null {
    const { server, version, clients } = this.#options
    const { origin, context } = call
    if (server.isolation === 'principal') return callerOwner(server, callerKeyOf(context), version)
    if (origin !== null) {
      if (client === null || !this.#isIsolated(client)) return null
      const pooled = clients.pooled.get(origin.session)
      return pooled === undefined ? sessionOwner(origin.session, client) : statelessOwner(server, pooled)
    }
    if (server.isolation !== 'session' || !(call.client ?? context?.principal)) return null
    // An HTTP server of the modern era keeps nothing for a connection.
    const { kind } = server.link
    const isOwn = kind === 'stdio' || (kind === 'http' && call.modernHeaders === undefined)
    return isOwn ? callerOwner(server, callerKeyOf(context), version) : null
  }

  /** The key of the client's own connection, for a call that has not passed the era bridge. */
  #keyOf({ origin, context, client }: Call): string {
    const { server } = this.#options
    const isBridged = client !== undefined && this.#links.era !== 'modern'
    const ofClient = origin?.session ?? (isBridged ? statelessKeyOf(server, context, client) : undefined)
    return (server.isolation === 'principal' ? undefined : ofClient) ?? callerKeyOf(context)
  }

  async #ownList(call: Call): Promise<Outcome> {
    const kind = allLists.find((each) => each === jsonScalarAt(call.params, 'list')) ?? 'tools'
    try {
      const list = await this.#own.ownList(this.#keyOf(call), kind)
      return { kind: 'result', result: asJsonText(list === null ? '{}' : `{"${kind}":${list}}`) }
    } catch (error) {
      if (error instanceof OperatingError) return { kind: 'rejected', error }
      throw error
    }
  }

  get #isOfSessions(): boolean {
    return this.#main.status.isolation === 'session' && this.#options.server.isolation !== 'principal'
  }

  /**
   * Nearly every HTTP server issues sessions, and few keep anything in them, so there the operator has to say so. A process may keep
   * anything, unless all its tools are read-only and the entry takes their word for it.
   */
  readonly #keepsState = ({ hasSession }: McpConnection, trustsHints = !this.#options.latest().lostState): boolean => {
    const { link, isolation } = this.#options.server
    if (link.kind !== 'stdio') return isolation !== 'auto' && (hasSession || link.kind === 'in-process')
    return !trustsHints || this.#isOfSessions || this.#writingTools.size > 0
  }

  get #writingTools(): ReadonlySet<string> {
    const { tools } = this.#options.latest()
    const policyOf = (tool: string): ToolPolicy | undefined => (Object.hasOwn(tools, tool) ? tools[tool] : undefined)
    return (this.#writing ??= new Set(writingTools([{ offer: this.#offer }], policyOf)))
  }

  #bindingOf(owner: string, call: Call): ClientBinding | undefined {
    const { processes, server, latest } = this.#options
    // Where calls without a session are balanced, every call may find another process.
    if (processes === undefined || (server.isolation !== 'session' && effectiveAffinity(latest()) === 'none'))
      return undefined
    const use = { server: server.name, owner, client: clientKeyOf(call) }
    const trustsHints = trustsReadOnlyHints(latest(), call)
    return callerBinding(processes, use, {
      appliesTo: (connection) => this.#keepsState(connection, trustsHints),
      mayWrite: () => this.mayWrite(call) || (!trustsHints && this.#isUnmarkedTool(call)),
    })
  }

  /** A tool that the operator has not marked as read-only. */
  #isUnmarkedTool(call: Call): boolean {
    const tool = toolNameOf(call)
    return tool !== null && this.#options.latest().tools[tool]?.readOnly !== true
  }

  #noteUser(call: Call): void {
    const user = nameOf(call.context)
    if (user === null || user === this.#soleUser || user === nameOf(systemContext) || !dependsOnState(call)) return
    if (this.#soleUser !== undefined) this.#options.processes?.shared(this.#options.server.name)
    this.#soleUser = this.#soleUser === undefined ? user : null
  }

  #onStatus({ status, offer }: ConnectionStatus): void {
    const { clients, server, node, isEndpoint } = this.#options
    if (status === 'ready' && offer !== null) {
      this.#filters.pin?.observeShared(offer.tools)
      this.#bridge.setTools(offer.tools)
    }
    const isFirstReady = status === 'ready' && !this.#wasReady
    this.#wasReady ||= isFirstReady
    this.#publish()
    // Restore the subscriptions pinned to this node, including those from before a restart.
    if (isFirstReady && isEndpoint !== true)
      for (const session of clients.subscribers(server.name, node)) this.adopt(session)
  }

  #publish(): void {
    const { offer } = this.#main.status
    this.#offer = offer && this.#filters.listing.offered(offer)
    this.#writing = null
    this.#options.onStatus(this.status)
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
    return isIsolated(this.#main.status.isolation, { asks: this.#options.clients.asks(client) })
  }
}

/** Methods that create state which lasts until the session ends. For an ended session, that state would leak. */
const sessionStateMethods: ReadonlySet<string> = new Set([
  'logging/setLevel',
  'resources/subscribe',
  'resources/unsubscribe',
])
