/** One member of the node's pool: a connection loop, the sessions on it, and what they must be told when it is replaced. */
import type { SessionId } from '../../../model/ids.ts'
import type { Principal } from '../../../model/principal.ts'
import type { Member, Stake } from '../../../process/seats.ts'
import type { JsonText } from '../../../std/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import type { LinkSource } from '../connection/link.ts'
import { dependsOnState, forCall, sessionBinding, type ClientBinding } from '../connection/lost-state.ts'
import type { ListKind } from '../listings/listings.ts'
import type { Listed } from '../listings/session-listings.ts'
import { ConnectionLoop, type LoopOptions, type LoopSettings, type Loss, type Sending } from './connection-loop.ts'
import { LikelyClient } from './likely-client.ts'
import { activeMs, callerKeyOf, type Owner } from './owners.ts'
import type { ServerOptions } from './server-upstreams.ts'
import { SharedSessions } from './shared-sessions.ts'
import { SingleSession } from './single-session.ts'

export type OwnOptions = LoopSettings &
  Pick<ServerOptions, 'node' | 'clients' | 'serverRequests' | 'notifySession'> & {
    /** The links of processes that have this sandbox home. */
    linksWith(home: string): LinkSource
    readonly keepsState: ClientBinding['appliesTo']
    readonly mayWrite: (call: Call) => boolean
    /** Undefined if nobody has to be told when this owner's process is replaced. */
    bindingOf(owner: string, call: Call): ClientBinding | undefined
  }

export type OwnEvents = Pick<LoopOptions, 'clearance' | 'hasSiblings'> & {
  readonly opened: () => void
  readonly closed: (loss: Loss) => void
  readonly listsChanged: (kinds: readonly ListKind[]) => void
}

/** The connection of one session or one caller. It opens with a call, and after a loss also for a subscription. */
export class OwnConnection implements Member {
  readonly weight = 1
  /** It changes once, when a spare gets its user. */
  owner: Owner
  /** False for a spare, and for a process that was started in advance, until its first call. */
  wasCalled = false
  /** That of its first call, or the one for whom it was started. */
  principal: Principal | null | undefined
  readonly loop: ConnectionLoop
  /** Null if the connection belongs to one session. */
  readonly shared: SharedSessions | null
  /** The sessions that use it. */
  readonly sessions = new Set<SessionId>()
  readonly #options: OwnOptions
  readonly #audience: SharedSessions | SingleSession
  readonly #binding: ClientBinding | undefined
  #initialize: JsonText | null = null
  #isWritten = false

  /** `isContinued`: the session has used the server on an earlier connection. */
  constructor(owner: Owner, isContinued: boolean, options: OwnOptions, events: OwnEvents) {
    const { server, roots, log } = options
    const session = owner.kind === 'session' ? (owner.key as SessionId) : null
    this.owner = owner
    this.#options = options
    const send = (call: Call, sending: Sending): Promise<Outcome> => this.loop.call(call, sending)
    const ports = { ...options, listsChanged: events.listsChanged, send }
    this.#audience =
      session === null
        ? new SharedSessions(
            ports,
            new LikelyClient(options.clients, { knowsCapabilities: server.isolation !== 'principal' }),
          )
        : new SingleSession(ports, session, isContinued)
    this.shared = this.#audience instanceof SharedSessions ? this.#audience : null
    if (session !== null) this.#binding = sessionBinding(isContinued, options.keepsState)
    this.loop = new ConnectionLoop({
      ...options,
      ...events,
      title: server.isolation === 'principal' ? 'per-principal connection' : 'per-session connection',
      identity: owner.identity,
      audience: this.#audience,
      links: owner.home === undefined || server.link.kind !== 'stdio' ? options.links : options.linksWith(owner.home),
      roots: roots && { ...roots, list: () => roots.list(this.principal) },
      log: log.child({ [session === null ? 'caller' : 'session']: owner.key.slice(0, keyShown) }),
      restart: () => (this.hasSubscribers ? 'always' : 'never'),
      // A process can freeze by itself. An HTTP server is checked once, on its main connection.
      health: server.link.kind === 'stdio' ? {} : null,
      prepare: async (connection, initialize) => {
        // Open the GET stream before the first call, or a server-initiated request sent on it would be lost.
        await Promise.all([connection.listen(), this.#audience.attach(connection, initialize)])
        this.#initialize = initialize
        return events.opened
      },
      lost: (loss) => {
        this.#audience.detach()
        events.closed(loss)
      },
    })
  }

  get key(): string {
    return this.owner.key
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

  /** The key of the credential that it serves. A session's has none before its first call. */
  get credential(): string {
    return this.owner.kind === 'session' ? callerKeyOf({ principal: this.principal ?? null }) : this.key
  }

  get stake(): Stake {
    if (this.hasSubscribers) return 'subscriptions'
    if (!this.isActive || this.owner.kind === 'spare') return 'nothing'
    // A process that was started in advance is about to take over from one with state.
    return this.#isWritten || !this.wasCalled ? 'state' : 'start'
  }

  /** Undefined unless the connection accepts calls. */
  get listed(): Listed | undefined {
    const { connection } = this.loop
    return connection === null || this.#initialize === null ? undefined : { connection, initialize: this.#initialize }
  }

  keptMs(unusedMs: number): number {
    const { idleMs, kind, key } = this.owner
    // Only the cluster knows when a session ends: an open stream on any node counts as use, and an outage does not count as idle.
    if (this.hasSubscribers || (kind === 'session' && this.#options.clients.find(key as SessionId))) return idleMs
    return (!this.wasCalled && kind === 'caller' ? activeMs : idleMs) - unusedMs
  }

  /** Takes over the session's recorded subscriptions. */
  join(session: SessionId): void {
    if (this.sessions.has(session)) return
    this.sessions.add(session)
    this.shared?.adopt(session)
  }

  call(call: Call, { listener, cancelled }: Sending): Promise<Outcome> {
    this.wasCalled = true
    this.#isWritten ||= dependsOnState(call) && this.#options.mayWrite(call)
    this.actFor(call.context?.principal)
    if (call.origin !== null) this.join(call.origin.session)
    if (this.owner.kind === 'session' && dependsOnState(call))
      this.#options.processes?.usedBySession(call.server, this.key)
    // The record also says which process a subscriber needs after a restart. Subscribing must not use up its notice.
    const ofSubscriber = call.method === 'resources/subscribe' ? this.#bindingOf(call) : undefined
    if (ofSubscriber?.isBroken(this.loop.process) === false && this.shared) ofSubscriber.follow(this.loop.process)
    const binding = dependsOnState(call) ? forCall(this.#bindingOf(call), this.#options.latest(), call) : undefined
    return this.#audience.call(call, { listener, cancelled, binding })
  }

  /** Forwards a client notification if the connection is open or opening. */
  notify(text: string): void {
    const { connection, isActive } = this.loop
    // Send synchronously if possible, so that the next call cannot overtake the notification.
    if (connection !== null) connection.notify(text)
    else if (isActive) void this.loop.open().then(() => this.loop.connection?.notify(text))
  }

  stop(): Promise<void> {
    return this.loop.stop()
  }

  #bindingOf(call: Call): ClientBinding | undefined {
    return this.owner.kind === 'caller' ? this.#options.bindingOf(this.key, call) : this.#binding
  }

  /** Names the principal whose roots the server gets. A connection that a subscription opened has none yet. */
  actFor(principal: Principal | null | undefined): void {
    const mustAskAgain = !this.principal && principal && this.#options.roots !== undefined
    this.principal ??= principal
    if (mustAskAgain) this.loop.connection?.notify(notificationText('notifications/roots/list_changed'))
  }
}

/** How many characters of an owner's key are logged. */
const keyShown = 8
