/**
 * The process or connection of one session or one caller. It opens with a call, and after a loss also for a
 * subscription.
 */
import type { SessionId } from '../../../model/ids.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { isRootsMode } from '../../../model/server/roots.ts'
import { asksOnOneConnection } from '../../../model/server/questions.ts'
import { PooledProcess, type Loss } from '../../../process/pooled-process.ts'
import { jsonMember } from '../../../std/json/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { dependsOnState, sessionBinding, type LostStateTracker } from '../connection/lost-state.ts'
import { listAskedBy, listingsTooLarge, type ListKind } from '../listings/listings.ts'
import { StreamListings } from '../listings/stream-listings.ts'
import { ConnectionLoop, type Loss as LoopLoss, type Sending } from './connection-loop.ts'
import { LikelyClient } from './likely-client.ts'
import { activeMs, callerKeyOf, listingUserOf, type KnownUser, type Owner } from './owners.ts'
import type { ServerUpstreams } from './server-upstreams.ts'
import { SharedSessions } from './shared-sessions.ts'
import { SingleSession } from './single-session.ts'
import { AccountListings } from './account-listings.ts'
import { SharedQuestions } from './shared-questions.ts'
import { isEventStream, openStream } from '../../calls/event-streams.ts'

export class ServerProcess extends PooledProcess {
  readonly host: ServerUpstreams
  readonly loop: ConnectionLoop
  /** Null if it belongs to one session. */
  readonly shared: SharedSessions | null
  /** The sessions that use it. */
  readonly sessions = new Set<SessionId>()
  readonly owner: Owner
  /** False for a process that was started in advance, until its first call. */
  wasCalled = false
  /** That of its first call, or the one for whom it was started. */
  principal: Principal | null | undefined
  /** Why its last start has failed, masked. */
  startFailure: string | null = null
  /** Set if it is the user's own process at a personal server. */
  readonly #listings: AccountListings | null
  /** Null if no stateless client lists it, or if the catalog announces its changes. */
  readonly #streams: StreamListings | null
  readonly #audience: SharedSessions | SingleSession
  readonly #binding: LostStateTracker | undefined
  #isWritten = false
  #mayHaveState = false

  /** `isContinued`: the session has used the server on an earlier connection. */
  constructor(host: ServerUpstreams, owner: Owner, isContinued: boolean) {
    const { options, listings, main } = host
    const { server, pool, roots, log, account } = options
    const supplied = listings instanceof AccountListings && owner === listings.owner ? listings : null
    super(owner.key, { pool, quota: host.quota, account: supplied ? undefined : account?.account.id })
    const session = owner.kind === 'session' ? (owner.key as SessionId) : null
    this.host = host
    this.owner = owner
    this.principal = account?.account.principal
    this.#listings = supplied
    const user = supplied ? null : listingUserOf(owner)
    this.#streams =
      user === null
        ? null
        : new StreamListings({
            clock: options.clock,
            limits: options.limits,
            announce: (lists) => options.announceOwnLists?.({ server: server.name, user, lists }),
          })
    const send = (call: Call, sending: Sending): Promise<Outcome> => this.loop.call(call, sending)
    const listsChanged = (kinds: readonly ListKind[]): void => {
      listings.markStale(kinds)
      host.answeringLists?.outdate()
      this.relist(kinds)
    }
    const ports = { ...options, send, listsChanged }
    const { hasOneProcessPerUser, hasOneConnection } = listings.sharing
    const isOfUser = hasOneProcessPerUser || owner.kind === 'credential'
    const hasOneCaller = !hasOneConnection || hasOneProcessPerUser
    const attribution = {
      questions: hasOneConnection && asksOnOneConnection(server) ? new SharedQuestions(options.clients) : undefined,
      likely: hasOneCaller ? new LikelyClient(options.clients, { knowsCapabilities: !isOfUser }) : undefined,
    }
    this.#audience =
      session === null ? new SharedSessions(ports, attribution) : new SingleSession(ports, session, isContinued)
    this.shared = this.#audience instanceof SharedSessions ? this.#audience : null
    if (session !== null)
      this.#binding = sessionBinding({
        isContinued,
        appliesTo: host.keepsState,
        isPinnedElsewhere: () =>
          (options.clients.find(session)?.pins.get(server.name) ?? options.node) !== options.node,
        onUse: () => options.processes?.usedBySession(server.name, session) === true,
      })
    this.loop = new ConnectionLoop({
      ...options,
      title: isOfUser ? 'per-principal connection' : 'per-session connection',
      identity: owner.identity,
      audience: this.#audience,
      links: owner.home === undefined || server.link.kind !== 'stdio' ? options.links : options.linksWith(owner.home),
      roots: () => {
        const given = roots()
        return isRootsMode(given) ? given : { ...given, list: () => given.list(this.principal) }
      },
      log: log.child({ [session === null ? 'caller' : 'session']: owner.key.slice(0, keyShown) }),
      restart: () =>
        this.hasSubscribers || (supplied && options.isEndpoint) ? 'always' : supplied ? 'renewable' : 'never',
      // A process can freeze by itself. An HTTP server is checked once, on its main connection.
      health: server.link.kind === 'stdio' ? {} : null,
      awaitedExits: () => pool.awaitedExits(this, supplied ? [] : listings.standBy()),
      ...supplied?.loopOptions,
      hasSiblings: () =>
        main?.isActive === true || host.openProcesses.some((other) => other !== this && other.isActive),
      prepare: async (connection) => {
        // Open the GET stream before the first call, or a server-initiated request sent on it would be lost.
        const [reportReady] = await Promise.all([
          supplied?.track(connection),
          connection.listen(),
          this.#audience.attach(connection),
        ])
        return () => {
          reportReady?.()
          for (const each of this.sessions) host.lists.recheck(each)
          host.noteStart(this.key)
        }
      },
      lost: (loss) => {
        const { reason, wasReady, wasSpawned } = loss
        if (!wasReady) this.startFailure = reason
        // A volume that could not be claimed says nothing about the server.
        if (wasSpawned && !wasReady) host.noteStart(this.key)
        this.#onLost(loss)
      },
    })
  }

  get isActive(): boolean {
    return this.loop.isActive
  }

  get pid(): number | null {
    return this.loop.connection?.pid ?? null
  }

  get hasSubscribers(): boolean {
    return this.#audience.hasSubscribers
  }

  get suppliesListings(): boolean {
    return this.#listings !== null
  }

  /** Whether it could end without anybody's noticing. */
  get isUnused(): boolean {
    return !this.#mayHaveState && this.callers === 0 && !this.hasSubscribers
  }

  /** It was started in advance, so news that its owner is on another node is no reason to end it. */
  get awaitsOwner(): boolean {
    return !this.wasCalled && this.sessions.size === 0
  }

  /** The key of the credential that it serves. A session's has none before its first call. */
  get credential(): string {
    return this.owner.kind === 'session' ? callerKeyOf({ principal: this.principal ?? null }) : this.key
  }

  get loss(): Loss {
    if (this.hasSubscribers) return 'subscriptions'
    if (!this.isActive || this.owner.kind === 'lease' || this.owner.kind === 'listing') return 'nothing'
    // A process that was started in advance is about to take over from one with state.
    return this.#isWritten || this.#isInAdvance ? 'state' : 'start'
  }

  /** Null unless it serves an owner. A subscription counts as a call that has just ended. */
  get user(): KnownUser | null {
    const { key, kind, identity, idleMs } = this.owner
    if (!this.isActive || kind === 'lease' || kind === 'listing') return null
    const { protocolVersion, capabilities, clientInfo } = identity
    const owner = { kind, idleMs, identity: { protocolVersion, capabilities, clientInfo } }
    const { keepsUserState, keepsSessionState } = this.host.listings.sharing
    const user = { key, principal: this.principal, idleMs: this.hasSubscribers ? this.idleMs && 0 : this.idleMs }
    return keepsUserState || (this.suppliesListings && !keepsSessionState) ? user : { ...user, owner }
  }

  call(call: Call, sending: Sending): Promise<Outcome> {
    const { lists, options } = this.host
    const send = (): Promise<Outcome> => this.#send(call, sending)
    if (call.method === 'tools/call')
      return this.during(send, () => {
        lists.outdate(this.loop.connection)
        this.#streams?.callEnded()
      })
    if (isEventStream(call))
      return openStream(this, sending.listener, (listener) => this.#send(call, { ...sending, listener }))
    const list = listAskedBy(call.method)
    if (list === undefined) return this.during(send)
    const bounded = async (): Promise<Outcome> => {
      const { server, limits } = options
      const outcome = await this.during(send)
      const isTooLarge = outcome.kind === 'result' && outcome.result.length > limits.offerBytesMax
      return isTooLarge ? { kind: 'rejected', error: listingsTooLarge(server.name, limits) } : outcome
    }
    // A client with a cursor has already fetched the first page.
    if (call.origin === null || jsonMember(call.params, 'cursor') !== undefined) return bounded()
    return lists.during({ session: call.origin.session, cancelled: sending.cancelled }, list, bounded)
  }

  /** Ends the process, but keeps its place in the table. The next call starts it again. */
  disconnect(): void {
    this.#audience.detach()
    this.loop.close()
  }

  /** Takes over the session's recorded subscriptions. */
  join(session: SessionId): void {
    if (this.sessions.has(session)) return
    this.sessions.add(session)
    this.shared?.adopt(session)
  }

  /** Drops the session's subscriptions. */
  leave(session: SessionId): void {
    if (this.sessions.delete(session)) this.shared?.release(session)
  }

  /** Forwards a client notification if the connection is open or opening. */
  notify(text: string): void {
    const { connection, isActive } = this.loop
    // Send synchronously if possible, so that the next call cannot overtake the notification.
    if (connection !== null) connection.notify(text)
    else if (isActive) void this.loop.open().then(() => this.loop.connection?.notify(text))
  }

  /** Names the principal whose roots the server gets. A connection that a subscription opened has none yet. */
  actFor(principal: Principal | null | undefined): void {
    const mustAskAgain = !this.principal && principal && !isRootsMode(this.host.options.roots())
    this.principal ??= principal
    if (mustAskAgain) this.loop.connection?.notify(notificationText('notifications/roots/list_changed'))
  }

  /** Its clients may now see other lists. */
  relist(kinds: readonly ListKind[]): void {
    const { lists, options, isStopped } = this.host
    lists.outdate(this.loop.connection)
    if (!isStopped) this.#streams?.changed(kinds)
    for (const session of this.sessions)
      if (!isStopped && !options.clients.pooled.has(session)) lists.changed(session, kinds)
  }

  protected keptMs(unusedMs: number): number {
    const { idleMs, kind, key } = this.owner
    // Only the cluster knows when a session ends: an open stream on any node counts as use, and an outage does not
    // count as idle.
    if (this.hasSubscribers || (kind === 'session' && this.host.options.clients.find(key as SessionId))) return idleMs
    const isInAdvance = this.#isInAdvance && (kind === 'caller' || kind === 'credential')
    const account = this.#listings && this.host.options.account
    return (isInAdvance ? activeMs : idleMs) - (account?.unusedMs ?? unusedMs)
  }

  protected onRemoved(): void {
    const { options, main } = this.host
    options.table.delete(this)
    this.#streams?.stop()
    main?.returnLater()
    options.account?.processes.delete(this)
    // The pool may be in the middle of an eviction.
    if (options.account) queueMicrotask(() => options.account?.endIfUnneeded())
  }

  protected async close(): Promise<void> {
    this.#listings?.stopping()
    await this.loop.stop()
    this.host.members.delete(this)
  }

  /** A request for an account's listings counts as a call of the process that supplies them. */
  get #isInAdvance(): boolean {
    return !this.wasCalled && !(this.suppliesListings && this.host.options.account?.wasCalled)
  }

  /**
   * The key under which the cluster records it. A user who changes an account's credentials knows that a new process
   * follows, so that counts as a loss only if the entry says that the server keeps state.
   */
  get #bindingKey(): string {
    const { listings, options } = this.host
    const { keepsUserState, keepsSessionState } = listings.sharing
    const account = keepsUserState || keepsSessionState || !this.suppliesListings ? undefined : options.account?.account
    return account ? `${account.id}+${account.version}` : this.key
  }

  #send(call: Call, { listener, cancelled }: Sending): Promise<Outcome> {
    const { host, loop } = this
    const bindingOf = (): LostStateTracker | undefined =>
      this.owner.kind === 'caller'
        ? host.bindingOf(this.#bindingKey, call)
        : (this.#binding ?? host.sessionBindingOf(call))
    this.wasCalled = true
    this.#mayHaveState ||= dependsOnState(call)
    this.#isWritten ||= dependsOnState(call) && host.mayWrite(call)
    this.actFor(call.context?.principal)
    if (call.origin !== null) this.join(call.origin.session)
    // Record a subscriber's process too, so that it can be started again after a restart. Skip that if state was lost,
    // because a later call still has to report the loss.
    const ofSubscriber = call.method === 'resources/subscribe' ? bindingOf() : undefined
    if (ofSubscriber?.isBroken(loop.process) === false && this.shared) ofSubscriber.follow(loop.process)
    const binding = dependsOnState(call) ? bindingOf() : undefined
    return this.#audience.call(call, { listener, cancelled, binding })
  }

  #onLost(loss: LoopLoss): void {
    const { listings, main, members } = this.host
    this.#audience.detach()
    if (this.#listings) return this.#listings.lost(this, loss)
    const loops = Array.from(members, ({ loop }) => loop)
    if (!loss.wasReady && !loops.some(({ isActive }) => isActive)) listings.verify(loops.flatMap(({ exits }) => exits))
    main?.returnLater()
  }
}

/** How many characters of an owner's key are logged. */
const keyShown = 8
