import { OperatingError } from '../../../model/operating-error.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Isolation } from '../../../model/isolation.ts'
import { isLogLevel, type LogLevel } from '../../../model/log-level.ts'
import {
  asJsonText,
  editJson,
  jsonMember,
  jsonScalar,
  jsonScalarAt,
  toJsonText,
  type JsonText,
} from '../../../std/json-text.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { rpcError } from '../../protocol/json-rpc.ts'
import type { Clients } from '../connection/clients.ts'
import { ElicitationOwners } from '../connection/elicitation-owners.ts'
import { paramOf, type ServerNotification, type ServerRequest } from '../../protocol/server-messages.ts'
import type { Audience, McpConnection } from '../connection/mcp-connection.ts'
import { isUnknownTask, lostTask } from '../connection/lost-session-state.ts'
import { listsChangedBy, type ListKind } from '../listings/listings.ts'
import type { ServerRequests } from '../connection/server-requests.ts'
import type { Party, InFlightCall } from '../connection/requests.ts'
import { SharedLevels } from '../connection/shared-levels.ts'
import { SharedSubscriptions, type Subscriber } from '../connection/shared-subscriptions.ts'
import { SupervisedUpstream, type SupervisedOptions } from './supervised-upstream.ts'
import type { TaskOwners } from '../connection/task-owners.ts'
import type { ConnectionStatus } from './connections.ts'

/**
 * The connection that sessions share. It also supplies the server's listings. A session receives only messages that
 * provably belong to it: a server-initiated request must arrive on the stream of its call or concern its task, and is
 * rejected otherwise. Log levels and subscriptions are tracked per session and restored after a reconnect.
 */
export type SharedOptions = Omit<SupervisedOptions, 'audience' | 'ready' | 'lost' | 'refused'> & {
  readonly clients: Clients
  readonly serverRequests: ServerRequests
  notifySession(session: SessionId, message: JsonText): void
}

export class SharedUpstream implements Audience {
  readonly #options: SharedOptions
  readonly #supervised: SupervisedUpstream
  readonly #levels = new SharedLevels()
  readonly #subscriptions: SharedSubscriptions
  /**
   * Sessions that changed their subscriptions through this node. For them, local state is authoritative, because the
   * replicated record may lag behind.
   */
  readonly #locallyManaged = new Set<SessionId>()
  readonly #elicitations: ElicitationOwners
  /** The URIs that the connection is subscribed to. */
  readonly #subscribed = new Set<string>()
  /** The last pending subscribe or unsubscribe request for each URI. */
  readonly #pendingByUri = new Map<string, Promise<unknown>>()
  /** The log level set on the connection, or null if none was set. */
  #level: LogLevel | null = null

  constructor(options: SharedOptions) {
    this.#options = options
    const { clock, limits } = options
    this.#subscriptions = new SharedSubscriptions(limits.subscriptionsMax)
    this.#elicitations = new ElicitationOwners({ clock, max: limits.taskOwnersMax, keptMs: limits.elicitationsKeptMs })
    this.#supervised = new SupervisedUpstream({
      ...options,
      audience: this,
      ready: () => this.#restore(),
      lost: () => this.#lost(),
      refused: ({ origin }, error) => {
        if (origin !== null) this.#elicitations.refused(error, origin.session)
      },
    })
  }

  get listProblems(): readonly string[] {
    return this.#supervised.listProblems
  }

  get status(): ConnectionStatus {
    return this.#supervised.status
  }

  get isolation(): Isolation {
    return this.#supervised.isolation
  }

  checkHealth(): Promise<string | null> {
    return this.#supervised.checkHealth()
  }

  open(): void {
    this.#supervised.open()
  }

  get hasSubscribers(): boolean {
    return this.#subscriptions.uris().length > 0
  }

  close(): void {
    this.#supervised.close()
  }

  stop(): Promise<void> {
    return this.#supervised.stop()
  }

  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome> {
    if (call.origin === null) return this.#supervised.call(call, listener, cancelled)
    const { session } = call.origin
    this.#learnLevel(session)
    switch (call.method) {
      case 'logging/setLevel':
        return this.#setLevel(call, session, { listener, cancelled })
      case 'resources/subscribe':
        return this.#subscribe(call, session, { listener, cancelled })
      case 'resources/unsubscribe':
        return this.#unsubscribe(call, session, { listener, cancelled })
      case 'tasks/get':
      case 'tasks/result':
      case 'tasks/cancel':
        return this.#callOnTask(call, session, { listener, cancelled })
      case 'tasks/list':
        return this.#listTasks(call, session, { listener, cancelled })
      default:
        return this.#supervised.call(call, listener, cancelled)
    }
  }

  /** Subscribes according to the session's record, unless local state is authoritative for the session. */
  adopt(session: SessionId): void {
    if (this.#locallyManaged.has(session)) return
    const { server, clients } = this.#options
    for (const { server: of, uri } of clients.find(session)?.subscriptions ?? [])
      if (of === server.name && this.#subscriptions.add(session, uri)) this.#syncSubscribe(uri)
  }

  /** Drops the session's subscriptions, because it has ended or another node holds them. */
  release(session: SessionId): void {
    this.#locallyManaged.delete(session)
    for (const uri of this.#subscriptions.removeSession(session)) this.#syncUnsubscribe(uri)
  }

  markStale(kinds: readonly ListKind[]): void {
    this.#supervised.markStale(kinds)
  }

  /** Resolves once the listings reflect every change announced so far. */
  settled(): Promise<void> {
    return this.#supervised.settled()
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.#tasks?.sessionsEnded(ended)
    this.#elicitations.sessionsEnded(ended)
    for (const session of ended) {
      this.#levels.remove(session)
      this.release(session)
    }
    this.#syncLevel()
  }

  notified(connection: McpConnection, notification: ServerNotification, on: InFlightCall | null): void {
    const { method, text } = notification
    const stale = listsChangedBy(method)
    if (stale.length > 0) return this.#supervised.markStale(stale)
    switch (method) {
      case 'notifications/cancelled':
        return this.#options.serverRequests.cancelled(connection.requester, notification, on)
      case 'notifications/resources/updated':
        return this.#resourceUpdated(notification)
      case 'notifications/elicitation/complete': {
        const session = this.#elicitations.ownerOf(notification)
        if (on === null && session !== undefined) return this.#options.notifySession(session, text)
        break
      }
      case 'notifications/message': {
        // On the GET stream, a message may be about any session's call, so nobody receives it.
        const call = on ?? (connection.hasStreams ? null : connection.callOfLogMessage())
        if (call === null) break
        if (this.#passesLevel(call.party, notification)) call.onEvent(text)
        return
      }
      case 'notifications/tasks/status': {
        const session = connection.tasks.sessionOf(notification)
        if (session !== null) return this.#options.notifySession(session, text)
      }
    }
    if (on !== null) on.onEvent(text)
    else this.#options.log.debug('upstream-notification-dropped', { method: method.slice(0, 100) })
  }

  asked(connection: McpConnection, request: ServerRequest, on: InFlightCall | null): void {
    const { clients, serverRequests } = this.#options
    const near = on?.party.origin?.session
    const session = serverRequests.tasks.addressee(connection.requester, request, near)
    const client = session === undefined ? undefined : clients.find(session)
    if (session === undefined || client === undefined || !clients.asks(client)) {
      connection.refuse(request)
      return
    }
    const call = session === near ? on : null
    this.#elicitations.asked(request, session)
    serverRequests.ask(request, {
      requester: connection.requester,
      on,
      session,
      calls: call === null ? [] : [call],
      deliver: (message) => {
        if (call === null || call.isOver) this.#options.notifySession(session, message)
        else call.onEvent(message)
      },
    })
  }

  taskProgress(session: SessionId, message: JsonText): void {
    this.#options.notifySession(session, message)
  }

  missed(): void {
    this.#supervised.markStale(['tools', 'resources', 'resourceTemplates', 'prompts'])
  }

  disconnected({ requester }: McpConnection): void {
    this.#options.serverRequests.lost(requester)
  }

  #resourceUpdated(notification: ServerNotification): void {
    const uri = paramOf(notification, 'uri')
    if (typeof uri !== 'string') return
    const notified = new Set<SessionId>()
    for (const subscriber of this.#subscriptions.subscribersOf(uri)) {
      const { session } = subscriber
      if (notified.has(session) || !this.#isSubscribed(subscriber)) continue
      notified.add(session)
      this.#options.notifySession(session, notification.text)
    }
  }

  /** Checks local state if it is authoritative. Otherwise rechecks the record, whose changes are not all announced. */
  #isSubscribed({ session, uri }: Subscriber): boolean {
    if (this.#locallyManaged.has(session)) return true
    const { server, clients } = this.#options
    const recorded = clients.find(session)?.subscriptions ?? []
    if (recorded.some((subscription) => subscription.server === server.name && subscription.uri === uri)) return true
    this.#subscriptions.remove(session, uri)
    if (!this.#subscriptions.isWanted(uri)) this.#syncUnsubscribe(uri)
    return false
  }

  #learnLevel(session: SessionId): void {
    const record = this.#options.clients.find(session)
    if (record === undefined) return
    this.#levels.learn(session, record.level)
    this.#syncLevel()
  }

  #passesLevel({ origin }: Party, notification: ServerNotification): boolean {
    if (origin === null) return true
    const level = paramOf(notification, 'level')
    return !isLogLevel(level) || this.#levels.passes(origin.session, level, this.#level !== null)
  }

  get #tasks(): TaskOwners | null {
    return this.#supervised.connection?.tasks ?? null
  }

  /**
   * Tasks die with a stdio process. If the session used the server before, an unknown task may have been lost that way.
   */
  async #callOnTask(call: Call, session: SessionId, { listener, cancelled }: Caller): Promise<Outcome> {
    const { name, link } = this.#options.server
    const mayBeLost = call.origin?.isContinued === true && link.kind === 'stdio'
    if (this.#tasks?.isForeign(jsonScalarAt(call.params, 'taskId'), session) === true)
      return mayBeLost ? lostTask(name) : noSuchTask
    const outcome = await this.#supervised.call(call, listener, cancelled)
    return mayBeLost && isUnknownTask(call, outcome, this.#tasks) ? lostTask(name) : outcome
  }

  async #listTasks(call: Call, session: SessionId, { listener, cancelled }: Caller): Promise<Outcome> {
    const outcome = await this.#supervised.call(call, listener, cancelled)
    if (outcome.kind !== 'result' || this.#tasks === null) return outcome
    return { kind: 'result', result: this.#tasks.withoutForeign(outcome.result, session) }
  }

  async #setLevel(call: Call, session: SessionId, { listener, cancelled }: Caller): Promise<Outcome> {
    const range = jsonMember(call.params, 'level')
    const level = jsonScalar(call.params, range)
    if (range === undefined || !isLogLevel(level)) return this.#supervised.call(call, listener, cancelled)
    const before = this.#levels.get(session)
    const recorded = this.#options.clients.find(session)?.level ?? null
    this.#levels.set(session, level, recorded)
    const { wanted } = this.#levels
    if (wanted === null || wanted === this.#level) return done
    const said = this.#level
    this.#level = wanted
    const params = editJson(call.params, [{ ...range, text: JSON.stringify(wanted) }])
    const outcome = await this.#supervised.call({ ...call, params }, listener, cancelled)
    if (outcome.kind === 'result') return outcome
    if (this.#level === wanted) this.#level = outcome.kind === 'error' ? said : null
    // The session may have ended or set another level in the meantime.
    if (this.#levels.get(session) === level) {
      this.#levels.remove(session)
      if (before !== null) this.#levels.set(session, before, recorded)
    }
    // Another session may already have received a result that assumed this level was set.
    this.#syncLevel()
    return outcome
  }

  async #subscribe(call: Call, session: SessionId, { listener, cancelled }: Caller): Promise<Outcome> {
    const uri = jsonScalarAt(call.params, 'uri')
    if (typeof uri !== 'string') return this.#supervised.call(call, listener, cancelled)
    this.#manageLocally(session)
    const isNew = !this.#subscriptions.has(session, uri)
    if (!this.#subscriptions.add(session, uri)) return { kind: 'rejected', error: this.#tooManySubscriptions() }
    const outcome = await this.#serialized(uri, async () => {
      if (this.#subscribed.has(uri)) return done
      const said = await this.#supervised.call(call, listener, cancelled)
      if (said.kind === 'result') this.#subscribed.add(uri)
      return said
    })
    if (outcome.kind !== 'result' && isNew) this.#subscriptions.remove(session, uri)
    // The session may have ended in the meantime.
    if (!this.#subscriptions.isWanted(uri)) this.#syncUnsubscribe(uri)
    return outcome
  }

  async #unsubscribe(call: Call, session: SessionId, { listener, cancelled }: Caller): Promise<Outcome> {
    const uri = jsonScalarAt(call.params, 'uri')
    if (typeof uri === 'string') {
      this.#manageLocally(session)
      this.#subscriptions.remove(session, uri)
      return this.#serialized(uri, async () => {
        if (this.#subscriptions.isWanted(uri)) return done
        this.#subscribed.delete(uri)
        return this.#supervised.call(call, listener, cancelled)
      })
    }
    return this.#supervised.call(call, listener, cancelled)
  }

  /** Serializes requests per URI. HTTP requests can be reordered, so an unsubscribe could cancel a later subscribe. */
  async #serialized(uri: string, send: () => Promise<Outcome>): Promise<Outcome> {
    const before = this.#pendingByUri.get(uri)
    const request = before === undefined ? send() : before.then(send, send)
    this.#pendingByUri.set(uri, request)
    try {
      return await request
    } finally {
      if (this.#pendingByUri.get(uri) === request) this.#pendingByUri.delete(uri)
    }
  }

  /** Makes local state authoritative for the session, starting from the subscriptions in its record. */
  #manageLocally(session: SessionId): void {
    this.adopt(session)
    this.#locallyManaged.add(session)
  }

  #tooManySubscriptions(): OperatingError {
    const { server, limits } = this.#options
    const message = `server ${server.name} has ${limits.subscriptionsMax} subscriptions on this node`
    return new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: limits.isolatedRetryAfterMs })
  }

  #lost(): void {
    this.#subscribed.clear()
    this.#level = null
  }

  /** Restores the log level and the subscriptions on a new connection. */
  #restore(): void {
    this.#syncLevel()
    for (const uri of this.#subscriptions.uris()) this.#syncSubscribe(uri)
  }

  #syncLevel(): void {
    const { wanted } = this.#levels
    if (wanted === null || wanted === this.#level || this.#supervised.connection === null) return
    this.#level = wanted
    this.#sendDetached('logging/setLevel', toJsonText({ level: wanted }))
  }

  #syncSubscribe(uri: string): void {
    if (this.#subscribed.has(uri) || this.#supervised.connection === null) return
    this.#subscribed.add(uri)
    this.#sendDetached('resources/subscribe', toJsonText({ uri }))
  }

  #syncUnsubscribe(uri: string): void {
    if (this.#subscribed.delete(uri)) this.#sendDetached('resources/unsubscribe', toJsonText({ uri }))
  }

  /** Sends a request without waiting. A failure is only logged, since the original requester got its own response. */
  #sendDetached(method: string, params: JsonText): void {
    const { connection } = this.#supervised
    connection?.ask(method, params).catch((error: unknown) => {
      this.#options.log.warn('upstream-restore-failed', { method, error })
    })
  }
}

type Caller = { readonly listener: CallListener; readonly cancelled: Signal }

/** Matches a server's response to an unknown task id. */
const noSuchTask: Outcome = { kind: 'error', error: rpcError(-32_602, 'Task not found') }

const done: Outcome = { kind: 'result', result: asJsonText('{}') }
