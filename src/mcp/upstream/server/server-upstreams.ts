/**
 * One server as this node, one of its endpoints or one account sees it: its listings and its filters. It is the
 * _host_ of the processes that are started for it.
 *
 * A call passes the listing filter and the era bridge, and then goes to the process of its owner (`sharing.ts`): the
 * main one, or one from the instance's table. Nothing here decides when the server starts, restarts or sleeps; the
 * replica does that through the `Connections` port.
 */
import type { ToolPolicy } from '../../../model/server/configured-server.ts'
import type { NodeId, SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { asksOnOneConnection, listsForAnsweringClients } from '../../../model/server/questions.ts'
import { isIsolated, isolatesAnySession, reportsLostSessions } from '../../../model/server/sharing.ts'
import { OperatingError, operatingErrorOf } from '../../../model/operating-error.ts'
import { effectiveAffinity, mayFollowRun } from '../../../model/server/routing-policy.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import type { Pool, Quota } from '../../../process/pool.ts'
import { asJsonText, jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { OwnListChange, StreamAddress } from '../../calls/stateless.ts'
import { toolNameOf } from '../../routing/demand.ts'
import { writingTools } from '../../routing/writing-tools.ts'
import { isSubscribed, type Clients } from '../connection/clients.ts'
import type { LinkSource } from '../connection/link.ts'
import {
  callerBinding,
  asReader,
  clientKeyOf,
  dependsOnState,
  sessionKeyOf,
  type LostStateTracker,
  trustsReadOnlyHints,
} from '../connection/lost-state.ts'
import { keyEnded } from '../connection/unanswered.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { listedRoots, noRoots, withRoots } from '../connection/roots.ts'
import { EraBridge } from '../eras/era-bridge.ts'
import type { ApiLinks } from '../programs.ts'
import { EraLinks } from '../eras/era-links.ts'
import { AnsweringListings } from '../listings/answering-listings.ts'
import { Filters } from '../listings/filters.ts'
import { allLists, ownListMethod, refreshListMethod } from '../listings/listings.ts'
import type { ToolPins } from '../listings/pin-filter.ts'
import { SessionListings } from '../listings/session-listings.ts'
import type { Programs } from '../programs.ts'
import type { LoopSettings, Sending } from './connection-loop.ts'
import type { Connections, ConnectionStatus, Users } from './connections.ts'
import type { EndpointState } from './endpoint-set.ts'
import { FailedStarts, whereToLook } from './failed-starts.ts'
import type { PendingCall } from './health-monitor.ts'
import { MainConnection } from './main-connection.ts'
import {
  callerKeyOf,
  callerOwner,
  claimOf,
  runOwnerKey,
  ownerKeyOf,
  ownerOfCall,
  quotaOf,
  sessionOwner,
  type OwnerFacts,
} from './owners.ts'
import { isPassive, passiveAnswer } from './passive-calls.ts'
import type { ClientNotification, ProcessTable } from './process-table.ts'
import type { ServerProcess } from './server-process.ts'
import type { ClientSession } from './upstream.ts'
import { AccountListings } from './account-listings.ts'
import type { ConnectedAccount } from './connected-account.ts'
import type { SourceOptions } from './listing-source.ts'
import { isEventStream } from '../../calls/event-streams.ts'
import { assert } from '../../../std/assert.ts'

export type ServerOptions = Omit<LoopSettings, 'ping'> & {
  readonly node: NodeId
  /** The node's cluster, to which no server may lead back. */
  readonly clusterId?: (() => string | null) | undefined
  /** Quorate's version, sent in `initialize`. */
  readonly version: string
  readonly programs: Programs
  readonly clients: Clients
  readonly toolPins?: ToolPins | undefined
  /** The links of processes that have this sandbox home. */
  linksWith(home: string): LinkSource
  /** Set for a plain HTTP API, whose endpoints each need their own. */
  readonly apiLinks?: ApiLinks | undefined
  /** Set if no replica restarts it, as for an endpoint. The main connection then reopens by itself. */
  readonly reconnects?: boolean
  /** It is one of several endpoints, whose `EndpointSet` decides which holds a session's subscriptions. */
  readonly isEndpoint?: boolean
  /** The session has ended, or is now served by another node or host. */
  readonly onSessionGone?: (session: SessionId) => void
  /** Set if every process runs with the credentials of this account. */
  readonly account?: ConnectedAccount
  readonly pool: Pool
  readonly table: ProcessTable
  onStatus(status: ConnectionStatus): void
  /** Sends a resource update to a stateless client's listen stream. */
  readonly notifyStream?: ((stream: StreamAddress, message: JsonText) => void) | undefined
  /** Tells a user's listen streams, on whichever nodes they are. */
  readonly announceOwnLists?: ((change: OwnListChange) => void) | undefined
  /** An endpoint's health or breaker has changed. */
  readonly onEndpoint?: (state: EndpointState) => void
}

export type HostOptions = ServerOptions & LoopSettings

export class ServerUpstreams implements Connections {
  readonly options: HostOptions & { readonly links: EraLinks }
  readonly users: Users
  readonly listings: MainConnection | AccountListings
  /** The connection in the node's name. An account has none. */
  readonly main: MainConnection | undefined
  readonly quota: Quota
  readonly lists: SessionListings
  readonly answeringLists: AnsweringListings | null
  /** Its processes, until they have stopped. */
  readonly members = new Set<ServerProcess>()
  isStopped = false
  readonly #asks: boolean
  readonly #owners: OwnerFacts
  readonly #bridge: EraBridge
  readonly #filters: Filters
  readonly #failedStarts: FailedStarts
  /** Calls on other connections to an HTTP server, which can block the health checks of the one that lists. */
  readonly #otherCalls = new Set<PendingCall>()
  /** The filtered listings. They are retained while the server is not ready. */
  #offer: Offer | null = null
  #writing: ReadonlySet<string> | null = null
  /** Whether the server has been ready since it was opened, which fixes its isolation. */
  #wasReady = false

  constructor(given: ServerOptions) {
    const { server, table } = given
    const notifySession: ServerOptions['notifySession'] = (session, message) => {
      if (!this.#filters.listing.passes(message)) return
      if (!this.#bridge.pooled.receive(session, message)) given.notifySession(session, message)
    }
    const links = new EraLinks(given.links, given)
    const linksWith = (home: string): LinkSource => links.over(given.linksWith(home))
    const options = { ...given, links, linksWith, notifySession, ping: { isSupported: null } }
    this.options = options
    this.#asks = asksOnOneConnection(given.latest())
    this.answeringLists = listsForAnsweringClients(given.latest()) ? new AnsweringListings(this) : null
    this.#filters = new Filters(
      given.latest,
      given.toolPins,
      () => this.listings.status.status === 'ready' && this.#publish(),
    )
    this.#failedStarts = new FailedStarts(given.clock, () => this.listings.status.status === 'ready' && this.#publish())
    const source: SourceOptions = {
      ...options,
      otherCalls: this.#otherCalls,
      isListed: (kind, name) => this.#filters.listing.isListed(kind, name),
      onStatus: (status) => this.#onStatus(status),
    }
    const hasSiblings = (): boolean => [...this.members].some(({ loop }) => loop.isActive || loop.exits.length > 0)
    const listings = given.account
      ? new AccountListings(this, given.account, source)
      : new MainConnection({ ...source, hasSiblings })
    this.listings = listings
    this.main = listings instanceof MainConnection ? listings : undefined
    this.#owners = { ...given, ofAccount: listings instanceof AccountListings ? listings.owner : undefined }
    this.quota = given.account?.quota ?? quotaOf(given.latest)
    this.lists = new SessionListings({
      ...options,
      server: server.name,
      find: (session) => table.usedBy(session, this)?.loop.connection ?? null,
      offered: () => this.listings.settled().then(() => this.#offer),
      allowed: (kind, list) => this.#filters.listing.listed(kind, list),
    })
    table.addHost(this)
    const keyOf: Users['keyOf'] = (call) => ownerKeyOf(this.#owners, listings.sharing, call, links.era === 'modern')
    this.users = table.usersWith({ keyOf, start: (...request) => table.start(this, ...request) })
    this.#bridge = new EraBridge({
      ...options,
      sharing: () => this.listings.sharing,
      perform: (call, listener, cancelled) => this.#perform(call, { listener, cancelled }),
      relistTools: () => {
        this.listings.markStale(['tools'])
        return this.listings.settled()
      },
      seek: (session) => this.#seek(session),
      sessionsEnded: (ended) => table.sessionsEnded(ended, this),
    })
  }

  get status(): ConnectionStatus {
    const status = { ...this.listings.status, offer: this.#offer }
    const { name } = this.options.server
    if (status.status !== 'ready') return status
    if (this.#filters.pinnedTools?.isWaiting) {
      const reason = `server ${name} waits for its tools to be pinned, which needs a quorum`
      return { ...status, status: 'starting', reason, isWithheld: true }
    }
    if (status.reason !== '' || !this.#failedStarts.areSeveral) return status
    return { ...status, reason: `server ${name} does not start with the files of several users; ${whereToLook}` }
  }

  get listProblems(): readonly string[] {
    return this.main?.listProblems ?? []
  }

  /** Its processes that take calls. */
  get openProcesses(): ServerProcess[] {
    return [...this.members].filter(({ phase }) => phase === 'open')
  }

  /** Whether a client would lose a subscription, or the state of a session that is known to have some. */
  get holdsState(): boolean {
    const processes = this.openProcesses
    if ([this.main?.sessions, this.#bridge.pooled, ...processes].some((each) => each?.hasSubscribers)) return true
    return this.#isOfSessions && processes.some(({ isActive, owner }) => isActive && owner.kind === 'session')
  }

  allowed(offer: Offer): Offer {
    return this.#filters.listing.offered(offer)
  }

  /** A server may execute a method without an id, so a notification is filtered like a call. */
  admits({ method, params }: ClientNotification): boolean {
    const message = { method, params: params ?? asJsonText('{}') }
    const isAboutRoots = method === 'notifications/roots/list_changed' || listedRoots(message.params).length > 0
    return !(isAboutRoots && this.options.roots() !== 'client') && !this.#filters.listing.refusal(message)
  }

  mayWrite(call: Call): boolean {
    const tool = toolNameOf(call)
    if (tool === null) return this.#isOfSessions || !dependsOnState(call)
    return this.#isOfSessions || this.#writingTools.has(tool) || !this.#offer?.tools.includes(JSON.stringify(tool))
  }

  checkHealth(): Promise<string | null> {
    return this.main?.checkHealth() ?? Promise.resolve(null)
  }

  open(): void {
    this.#filters.attach()
    this.listings.open()
  }

  closeIfUnused(): boolean {
    if (this.holdsState) return false
    this.#wasReady = false
    this.listings.close()
    for (const process of this.members) void process.remove()
    return true
  }

  async stop(): Promise<void> {
    this.#filters.detach()
    this.#failedStarts.clear()
    const stopped = this.options.table.stopHost(this)
    this.#bridge.pooled.stop()
    await stopped
    await this.options.links.close()
  }

  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    if (this.#filters.pinnedTools?.isWaiting) {
      const error = new OperatingError('server-unavailable', this.status.reason, { retry: 'elsewhere' })
      return Promise.resolve({ kind: 'not-sent', error })
    }
    // Some servers exit on a method that they do not know. The health check finds out, and until then a list stands in.
    if (call.probesProcess && this.options.ping.isSupported !== true)
      return this.#bridge.call({ ...call, method: 'tools/list' }, listener, cancelled)
    if (call.method === ownListMethod) return this.#ownList(call)
    if (call.method === refreshListMethod && call.origin === null && this.main) return this.main.refreshList(call)
    const refusal = this.#filters.listing.refusal(call)
    if (refusal !== null) return Promise.resolve(refusal)
    return this.#filters.listing.answered(call.method, this.#bridge.call(this.#withoutRoots(call), listener, cancelled))
  }

  /** This covers calls of every era, because a server may read `inputResponses` on a legacy connection too. */
  #withoutRoots(call: Call): Call {
    return this.options.roots() === 'client' ? call : { ...call, params: withRoots(call.params, noRoots) }
  }

  answerClosed(call: Call): Promise<Outcome> | null {
    if (call.probesProcess) return null
    const outcome = this.#filters.listing.refusal(call) ?? (isPassive(call) ? passiveAnswer(call, this.#offer) : null)
    return outcome && Promise.resolve(outcome)
  }

  adopt(session: SessionId): void {
    const { clients, server, processes, table, version, node } = this.options
    const client = clients.find(session)
    if (client === undefined || !this.#wasReady) return
    const { sharing } = this.listings
    const { ofAccount } = this.#owners
    const isShared = !isIsolated(sharing.isolation, { asks: clients.asks(client) })
    if (isShared && this.main) return this.main.adopt(session)
    if (client.pins.get(server.name) !== node || !isSubscribed(client, server.name)) return
    if (ofAccount && (isShared || sharing.hasOneProcessPerUser)) return table.adopt(this, ofAccount, session)
    const key = sharing.keepsUserState ? processes?.ownerOf(server.name, sessionKeyOf(session)) : null
    if (key === undefined) return
    const owner = key === null ? sessionOwner(session, client) : callerOwner(server, key, version)
    table.adopt(this, owner, session)
  }

  reconfigure(): void {
    const { status, offer } = this.listings.status
    this.#writing = null
    if (this.#filters.update(status === 'ready' ? (offer?.tools ?? null) : null)) {
      this.listings.relist()
      for (const process of this.openProcesses) process.relist(allLists)
      if (status === 'ready') this.#publish()
    }
    for (const each of [this.main, ...this.members]) each?.loop.reconfigure()
  }

  async #perform(call: Call, sending: Sending): Promise<Outcome> {
    const { origin } = call
    const { clients, server, table } = this.options
    const { sharing } = this.listings
    const needsClient = isolatesAnySession(sharing.isolation) || sessionStateMethods.has(call.method)
    let client: ClientSession | OperatingError | null = null
    // A question must find the session of its call, which may have begun on another node a moment ago.
    if (origin !== null && (needsClient || this.#asks))
      client = clients.find(origin.session) ?? (await this.#seek(origin.session))
    if (sending.cancelled.aborted) return { kind: 'cancelled' }
    if (client instanceof OperatingError && needsClient) return { kind: 'rejected', error: client }
    const owner = ownerOfCall(this.#owners, sharing, call, client instanceof OperatingError ? null : client)
    if (owner === null) {
      assert(this.main !== undefined, "an account's calls all have an owner")
      return this.main.sessions.call(call, { ...sending, binding: this.sessionBindingOf(call) })
    }
    // A session's record does not name its credential, so its subscriptions are restored on the main connection.
    if (owner.kind === 'credential' && origin !== null) this.main?.sessions.release(origin.session)
    const { ofAccount } = this.#owners
    // The new process may need the place of the one that has only listed the account's tools.
    if (ofAccount && owner !== ofAccount && sharing.transport === 'stdio') void this.listings.standBy()
    const process = table.useForCall(this, owner, origin?.isContinued === true, claimOf(call))
    if (process instanceof OperatingError)
      return { kind: process.code === 'overloaded' ? 'rejected' : 'not-sent', error: process }
    const pending = { isOver: false }
    if (server.link.kind === 'http' && owner !== ofAccount && !isEventStream(call)) this.#otherCalls.add(pending)
    try {
      const outcome = await process.call(call, sending)
      // A run can outlive its key, and would repeat an unsent step for ever.
      const isFutile = outcome.kind === 'not-sent' && call.context?.workflow !== undefined && table.isRevoked(process)
      return isFutile ? keyEnded(server.name) : outcome
    } finally {
      pending.isOver = true
      this.#otherCalls.delete(pending)
    }
  }

  /** The filtered list of the caller's own process, unless the main connection lists the same. */
  async #ownList(call: Call): Promise<Outcome> {
    const kind = allLists.find((each) => each === jsonScalarAt(call.params, 'list')) ?? 'tools'
    const process = this.options.table.find(this.users.keyOf(call), this)
    const isInPlaceOfMain = process?.suppliesListings && process.owner.kind === 'credential'
    const connection = isInPlaceOfMain ? null : process?.loop.connection
    const list = connection
      ? await this.lists.differing(connection, kind).catch(operatingErrorOf)
      : ((await this.answeringLists?.list(call, kind)) ?? null)
    if (list instanceof OperatingError) return { kind: 'rejected', error: list }
    return { kind: 'result', result: asJsonText(list === null ? '{}' : `{"${kind}":${list}}`) }
  }

  get #isOfSessions(): boolean {
    return this.listings.sharing.by === 'session'
  }

  /**
   * Whether the connection may hold state whose loss must be reported. Nearly every HTTP server issues sessions, but
   * few keep anything in them, so there it needs a configured `isolation` or `lostState`. A process may keep anything,
   * unless all its tools are read-only and `trustsHints` is set.
   */
  readonly keepsState = ({ hasSession }: McpConnection, trustsHints = !this.options.latest().lostState): boolean => {
    const { transport, isInferred } = this.listings.sharing
    if (reportsLostSessions(this.options.latest())) return hasSession
    if (transport !== 'stdio') return !isInferred && (hasSession || transport === 'in-process')
    return !trustsHints || this.#isOfSessions || this.#writingTools.size > 0
  }

  get #writingTools(): ReadonlySet<string> {
    const { tools } = this.options.latest()
    const policyOf = (tool: string): ToolPolicy | undefined => (Object.hasOwn(tools, tool) ? tools[tool] : undefined)
    return (this.#writing ??= new Set(writingTools([{ offer: this.#offer }], policyOf)))
  }

  /** Undefined if nobody has to be told when this owner's process is replaced. */
  bindingOf(owner: string, call: Call): LostStateTracker | undefined {
    const { processes, server, latest } = this.options
    // Where calls without a session are balanced, every call may find another process.
    if (processes === undefined || (!this.listings.sharing.keepsSessionState && effectiveAffinity(latest()) === 'none'))
      return undefined
    const use = { server: server.name, owner, client: clientKeyOf(call) }
    const trustsHints = trustsReadOnlyHints(latest(), call)
    // A caller that has only read has nothing to lose, so it gets no record until a call may write.
    const isRecorded =
      processes.has(server.name, owner) || this.mayWrite(call) || (!trustsHints && this.#isUnmarkedTool(call))
    return isRecorded ? callerBinding(processes, use, (each) => this.keepsState(each, trustsHints)) : undefined
  }

  /**
   * The binding of a workflow step or an HTTP API call to a URL under `auto`. Such a caller has no connection of its own,
   * and is told of a lost session only after it has written through it.
   */
  sessionBindingOf(call: Call): LostStateTracker | undefined {
    const { processes, server, latest } = this.options
    const { context, origin, client } = call
    if (!reportsLostSessions(latest()) || !processes || origin !== null || client || !dependsOnState(call))
      return undefined
    const run = context?.workflow?.run
    // Where calls are balanced, every call may find another session. Only a call with an affinity awaits a receipt.
    const isBalancedHere = server.endpoints.length > 0 && effectiveAffinity(latest()) !== 'principal'
    const keepsSession = run === undefined ? call.awaitsReceipt && !isBalancedHere : mayFollowRun(latest())
    if (!keepsSession) return undefined
    const owner = run === undefined ? callerKeyOf(context) : runOwnerKey(context, run)
    const binding = callerBinding(processes, { server: server.name, owner, client: clientKeyOf(call) }, this.keepsState)
    return this.#writingTools.has(toolNameOf(call) ?? '') ? binding : asReader(binding)
  }

  /** A tool that the operator has not marked as read-only. */
  #isUnmarkedTool(call: Call): boolean {
    const tool = toolNameOf(call)
    return tool !== null && this.options.latest().tools[tool]?.readOnly !== true
  }

  /**
   * Called when an owner's process has connected, or has ended before that. The main process may start although none of
   * theirs does: it has no user's files. Accounts are evaluated in personal-connections.ts.
   */
  noteStart(owner: string): void {
    const { latest, account } = this.options
    if (account !== undefined || this.isStopped || !hasUserVolumes(latest())) return
    const wereSeveral = this.#failedStarts.areSeveral
    if ([...this.members].some(({ loop }) => loop.connection !== null)) this.#failedStarts.clear()
    else this.#failedStarts.add(owner)
    if (this.#failedStarts.areSeveral !== wereSeveral && this.listings.status.status === 'ready') this.#publish()
  }

  #onStatus({ status, offer }: ConnectionStatus): void {
    const { clients, server, node, isEndpoint } = this.options
    if (status === 'ready' && offer !== null) {
      this.#filters.pinnedTools?.observeShared(offer.tools)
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
    const { offer } = this.listings.status
    this.#offer = offer && this.#filters.listing.offered(offer)
    this.#writing = null
    this.answeringLists?.outdate()
    this.options.onStatus(this.status)
  }

  async #seek(session: SessionId): Promise<ClientSession | OperatingError> {
    const { clients, server } = this.options
    const client = await clients.seek(session).catch(operatingErrorOf)
    return client ?? new OperatingError('not-found', `cannot call server ${server.name}: the client session has ended`)
  }
}

/** Methods that create state which lasts until the session ends. For an ended session, that state would leak. */
const sessionStateMethods: ReadonlySet<string> = new Set([
  'logging/setLevel',
  'resources/subscribe',
  'resources/unsubscribe',
])
