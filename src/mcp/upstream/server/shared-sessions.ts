import { OperatingError } from '../../../model/operating-error.ts'
import type { SessionId } from '../../../model/ids.ts'
import { isLogLevel, type LogLevel } from '../../../model/log-level.ts'
import { isQuestion } from '../../../model/server/questions.ts'
import {
  editJson,
  jsonMember,
  jsonScalar,
  jsonScalarAt,
  toJsonText,
  type JsonText,
} from '../../../std/json/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { isAnswer } from '../../calls/effect.ts'
import { rpcError } from '../../protocol/json-rpc.ts'
import { emptyResult } from '../../protocol/results.ts'
import { ElicitationOwners } from '../connection/elicitation-owners.ts'
import { paramOf, type ServerNotification, type ServerRequest } from '../../protocol/server-messages.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { isUnknownTask, lostTask } from '../connection/lost-state.ts'
import { allLists, listsChangedBy } from '../listings/listings.ts'
import { withCapabilityNote } from '../connection/refused-questions.ts'
import type { InFlightCall } from '../connection/requests.ts'
import { SharedLevels } from '../connection/shared-levels.ts'
import { SharedSubscriptions, type Subscriber } from '../connection/shared-subscriptions.ts'
import { declares } from '../connection/handshake.ts'
import type { Sending } from './connection-loop.ts'
import type { LikelyClient } from './likely-client.ts'
import type { Recipients, SharedQuestions } from './shared-questions.ts'
import type { Sessions, SessionsOptions } from './single-session.ts'
import { UnansweredQuestions } from './unanswered-questions.ts'

/** How the messages that name no call are attributed. */
export type Attribution = {
  /** Set if all sessions have one caller, so that a wrong guess could only reach that caller. */
  readonly likely?: LikelyClient | undefined
  /** Set if users share the connection, and the server may ask them. */
  readonly questions?: SharedQuestions | undefined
}

/**
 * The sessions that share one connection. A session receives only messages that provably belong to it: a
 * server-initiated request must arrive on the stream of its call or concern its task, and is rejected otherwise. The
 * `Attribution` may place further messages. Log levels and subscriptions are tracked per
 * session and restored after a reconnect.
 */
export class SharedSessions implements Sessions {
  /** Set once a message of a call was dropped, because it could have belonged to another client. */
  problem: string | null = null
  readonly #options: SessionsOptions
  readonly #likely: LikelyClient | undefined
  readonly #questions: SharedQuestions | undefined
  /** Undefined with `questions: false`, where a tool may act without its confirmation. */
  readonly #unanswered: UnansweredQuestions | undefined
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
  #connection: McpConnection | null = null
  #canLog = false

  constructor(options: SessionsOptions, { likely, questions }: Attribution = {}) {
    const { clock, limits } = options
    this.#options = options
    this.#likely = likely
    this.#questions = questions
    if (options.server.questions !== false) this.#unanswered = questions?.unanswered ?? new UnansweredQuestions()
    this.#subscriptions = new SharedSubscriptions(limits.subscriptionsMax)
    this.#elicitations = new ElicitationOwners({ clock, max: limits.taskOwnersMax, keptMs: limits.elicitationsKeptMs })
  }

  get hasSubscribers(): boolean {
    return this.#subscriptions.uris().length > 0 || this.#connection?.hasEventStreams === true
  }

  async attach(connection: McpConnection): Promise<void> {
    this.#connection = connection
    this.#canLog = declares(connection.initialize, 'logging')
    await Promise.all([this.#syncLevel(), ...this.#subscriptions.uris().map((uri) => this.#syncSubscribe(uri))])
  }

  detach(): void {
    this.#connection = null
    this.#subscribed.clear()
    this.#level = null
  }

  call(call: Call, sending: Sending): Promise<Outcome> {
    if (call.origin === null) return this.#sendExplained(call, sending)
    const { session } = call.origin
    this.#learnLevel(session)
    this.#likely?.calls(session, this.#connection)
    switch (call.method) {
      case 'logging/setLevel':
        return this.#setLevel(call, session, sending)
      case 'resources/subscribe':
        return this.#subscribe(call, session, sending)
      case 'resources/unsubscribe':
        return this.#unsubscribe(call, session, sending)
      case 'tasks/get':
      case 'tasks/result':
      case 'tasks/cancel':
        return this.#callOnTask(call, session, sending)
      case 'tasks/list':
        return this.#listTasks(call, session, sending)
      default:
        return this.#sendExplained(call, sending)
    }
  }

  /** Sends a call during which the server may ask. If its question reaches no user, the outcome says why. */
  #sendExplained(call: Call, sending: Sending): Promise<Outcome> {
    const unanswered = this.#unanswered
    const isShared = this.#questions !== undefined
    const sent = this.#options.send(call, sending)
    if (unanswered !== undefined && !isShared && call.origin !== null) return sent
    return sent.then((outcome) => {
      const explained = unanswered?.explain(this.#connection, call, sending.listener, outcome)
      if (explained) return explained
      const mayAsk = unanswered !== undefined
      return isAnswer(outcome) && (isShared || !mayAsk) ? withCapabilityNote(outcome, call, { mayAsk }) : outcome
    })
  }

  /** Subscribes according to the session's record, unless local state is authoritative for the session. */
  adopt(session: SessionId): void {
    if (this.#locallyManaged.has(session)) return
    const { server, clients } = this.#options
    for (const { server: of, uri } of clients.find(session)?.subscriptions ?? [])
      if (of === server.name && this.#subscriptions.add(session, uri)) void this.#syncSubscribe(uri)
  }

  /** Drops the session's subscriptions, because it has ended or another node holds them. */
  release(session: SessionId): void {
    this.#locallyManaged.delete(session)
    for (const uri of this.#subscriptions.removeSession(session)) this.#syncUnsubscribe(uri)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.#connection?.tasks.sessionsEnded(ended)
    this.#elicitations.sessionsEnded(ended)
    for (const session of ended) {
      this.#levels.remove(session)
      this.release(session)
      this.#likely?.forget(session)
    }
    void this.#syncLevel()
  }

  notified(connection: McpConnection, notification: ServerNotification, on: InFlightCall | null): void {
    const { method, text } = notification
    const stale = listsChangedBy(method)
    if (stale.length > 0) return this.#options.listsChanged(stale)
    switch (method) {
      case 'notifications/resources/updated':
        return this.#resourceUpdated(notification)
      case 'notifications/elicitation/complete': {
        const session = this.#elicitations.ownerOf(notification)
        if (on === null && session !== undefined) return this.#options.notifySession(session, text)
        break
      }
      case 'notifications/message': {
        const call = on ?? (this.#likely ? connection.likelyCall() : connection.callOfLogMessage())
        // Outside a call, a message may be about any earlier call, so only a process's sole user may see it.
        const latest = this.#likely?.latest
        if (call !== null) {
          if (this.#passesLevel(call.party.origin?.session, notification)) call.onEvent(text)
        } else if (latest === undefined) break
        else if (this.#passesLevel(latest, notification)) this.#options.notifySession(latest, text)
        return
      }
      case 'notifications/tasks/status': {
        const session = connection.tasks.sessionOf(notification)
        if (session !== null) return this.#options.notifySession(session, text)
      }
    }
    const call = on ?? (this.#likely ? connection.likelyCall() : this.#certainCall(connection, method))
    if (call !== null) call.onEvent(text)
    else if (this.#likely?.latest && method !== 'notifications/message')
      this.#options.notifySession(this.#likely.latest, text)
    else this.#options.log.debug('upstream-notification-dropped', { method: method.slice(0, 100) })
  }

  /** The call that a non-standard notification of a shared process belongs to, such as a piece of a tool's output. */
  #certainCall(connection: McpConnection, method: string): InFlightCall | null {
    if (standardNotification.test(method) || connection.likelyCall() === null) return null
    const call = connection.callOfLogMessage()
    if (call === null)
      this.problem = `${JSON.stringify(method.slice(0, 100))} was dropped, because clients share the process and the notification names no call; to deliver it, set isolation to session`
    return call
  }

  asked(connection: McpConnection, request: ServerRequest, on: InFlightCall | null): void {
    if (this.#questions && isQuestion(request.method)) {
      const recipients = this.#questions.route(connection, request, on)
      if (recipients !== null) this.#passOn(connection, request, on, recipients)
      return
    }
    this.#passOn(connection, request, on, {
      calls: on === null ? connection.callsInFlight() : [on],
      likely: this.#likely,
      onDeclined:
        request.method === 'elicitation/create' ? this.#unanswered?.watch(connection, request, on) : undefined,
    })
  }

  #passOn(connection: McpConnection, request: ServerRequest, on: InFlightCall | null, recipients: Recipients): void {
    const { clients, serverRequests } = this.#options
    const guess = recipients.likely?.ask(request.method, recipients.calls)
    const cause = on ?? guess?.call ?? null
    const near = guess === undefined ? on?.party.origin?.session : (guess.session ?? recipients.session)
    const session = serverRequests.tasks.addressee(connection.requester, request, near)
    const client = session === undefined ? undefined : clients.find(session)
    if (session === undefined || client === undefined || (session !== guess?.session && !clients.asks(client))) {
      recipients.onDeclined?.()
      return connection.refuse(request)
    }
    const call = session === near ? cause : null
    this.#elicitations.asked(request, session)
    serverRequests.ask(request, {
      requester: connection.requester,
      on,
      session,
      calls: guess?.blocked ?? (call === null ? [] : [call]),
      deliver: (message) => {
        if (call === null || call.isOver) this.#options.notifySession(session, message)
        else call.onEvent(message)
      },
      alternative: () => {
        const calls = recipients.calls.filter((other) => other !== call && !other.isOver)
        if (call === null || calls.length === 0) return undefined
        return () => this.#passOn(connection, request, on, { ...recipients, calls })
      },
      onDeclined: recipients.onDeclined,
    })
  }

  refused({ origin }: Call, error: JsonText): void {
    if (origin !== null) this.#elicitations.refused(error, origin.session)
  }

  missed(): void {
    this.#options.listsChanged(allLists)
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
    void this.#syncLevel()
  }

  #passesLevel(session: SessionId | undefined, notification: ServerNotification): boolean {
    if (session === undefined) return true
    const level = paramOf(notification, 'level')
    return !isLogLevel(level) || this.#levels.passes(session, level, this.#level !== null)
  }

  /**
   * Tasks die with a stdio process. If the session used the server before, an unknown task may have been lost that way.
   */
  async #callOnTask(call: Call, session: SessionId, sending: Sending): Promise<Outcome> {
    const { name, link } = this.#options.server
    const mayBeLost = call.origin?.isContinued === true && link.kind === 'stdio'
    if (this.#connection?.tasks.isForeign(jsonScalarAt(call.params, 'taskId'), session) === true)
      return mayBeLost ? lostTask(name) : noSuchTask
    const outcome = await this.#sendExplained(call, sending)
    return mayBeLost && isUnknownTask(call, outcome, this.#connection?.tasks) ? lostTask(name) : outcome
  }

  async #listTasks(call: Call, session: SessionId, sending: Sending): Promise<Outcome> {
    const outcome = await this.#options.send(call, sending)
    if (outcome.kind !== 'result' || this.#connection === null) return outcome
    return { kind: 'result', result: this.#connection.tasks.withoutForeign(outcome.result, session) }
  }

  async #setLevel(call: Call, session: SessionId, sending: Sending): Promise<Outcome> {
    const range = jsonMember(call.params, 'level')
    const level = jsonScalar(call.params, range)
    if (range === undefined || !isLogLevel(level)) return this.#options.send(call, sending)
    const before = this.#levels.get(session)
    const recorded = this.#options.clients.find(session)?.level ?? null
    this.#levels.set(session, level, recorded)
    const { wanted } = this.#levels
    if (wanted === null || wanted === this.#level) return emptyResult
    const said = this.#level
    this.#level = wanted
    const params = editJson(call.params, [{ ...range, text: JSON.stringify(wanted) }])
    const outcome = await this.#options.send({ ...call, params }, sending)
    if (outcome.kind === 'result') return outcome
    if (this.#level === wanted) this.#level = outcome.kind === 'error' ? said : null
    // The session may have ended or set another level in the meantime.
    if (this.#levels.get(session) === level) {
      this.#levels.remove(session)
      if (before !== null) this.#levels.set(session, before, recorded)
    }
    // Another session may already have received a result that assumed this level was set.
    void this.#syncLevel()
    return outcome
  }

  async #subscribe(call: Call, session: SessionId, sending: Sending): Promise<Outcome> {
    const uri = jsonScalarAt(call.params, 'uri')
    if (typeof uri !== 'string') return this.#options.send(call, sending)
    this.#manageLocally(session)
    const isNew = !this.#subscriptions.has(session, uri)
    if (!this.#subscriptions.add(session, uri)) return { kind: 'rejected', error: this.#tooManySubscriptions() }
    const outcome = await this.#serialized(uri, async () => {
      if (this.#subscribed.has(uri)) return emptyResult
      const said = await this.#options.send(call, sending)
      if (said.kind === 'result') this.#subscribed.add(uri)
      return said
    })
    if (outcome.kind !== 'result' && isNew) this.#subscriptions.remove(session, uri)
    // The session may have ended in the meantime.
    if (!this.#subscriptions.isWanted(uri)) this.#syncUnsubscribe(uri)
    return outcome
  }

  async #unsubscribe(call: Call, session: SessionId, sending: Sending): Promise<Outcome> {
    const uri = jsonScalarAt(call.params, 'uri')
    if (typeof uri !== 'string') return this.#options.send(call, sending)
    this.#manageLocally(session)
    this.#subscriptions.remove(session, uri)
    return this.#serialized(uri, async () => {
      if (this.#subscriptions.isWanted(uri)) return emptyResult
      this.#subscribed.delete(uri)
      return this.#options.send(call, sending)
    })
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

  #syncLevel(): Promise<void> | undefined {
    const { wanted } = this.#levels
    if (wanted === null || wanted === this.#level || this.#connection === null || !this.#canLog) return undefined
    this.#level = wanted
    return this.#connection.restore('logging/setLevel', toJsonText({ level: wanted }))
  }

  #syncSubscribe(uri: string): Promise<void> | undefined {
    if (this.#subscribed.has(uri) || this.#connection === null) return undefined
    this.#subscribed.add(uri)
    return this.#connection.restore('resources/subscribe', toJsonText({ uri }))
  }

  #syncUnsubscribe(uri: string): void {
    if (this.#subscribed.delete(uri)) void this.#connection?.restore('resources/unsubscribe', toJsonText({ uri }))
  }
}

const standardNotification = /^notifications\/(?:message$|(?:elicitation|tasks|events|subscriptions)\b)/

/** Matches a server's response to an unknown task id. */
const noSuchTask: Outcome = { kind: 'error', error: rpcError(-32_602, 'Task not found') }
