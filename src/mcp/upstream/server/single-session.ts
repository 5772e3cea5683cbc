import type { SessionId } from '../../../model/ids.ts'
import { toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import type { ServerNotification, ServerRequest } from '../../protocol/server-messages.ts'
import { isSubscribed } from '../connection/clients.ts'
import { isUnknownTask, lostTask } from '../connection/lost-state.ts'
import type { Audience, McpConnection } from '../connection/mcp-connection.ts'
import type { InFlightCall } from '../connection/requests.ts'
import { declares } from '../connection/handshake.ts'
import { listsChangedBy, type ListKind } from '../listings/listings.ts'
import type { Sending } from './connection-loop.ts'
import type { ServerOptions } from './server-upstreams.ts'

/**
 * The sessions on one connection: it routes the server's messages to them, and restores their settings after a
 * reconnect.
 */
export type Sessions = Audience & {
  readonly hasSubscribers: boolean
  /** Resolves when the log level and the subscriptions are restored on a new connection. */
  attach(connection: McpConnection): Promise<void>
  detach(): void
  call(call: Call, sending: Sending): Promise<Outcome>
}

export type SessionsOptions = Pick<
  ServerOptions,
  'server' | 'node' | 'clients' | 'serverRequests' | 'notifySession' | 'clock' | 'limits' | 'log'
> & {
  send(call: Call, sending: Sending): Promise<Outcome>
  listsChanged(kinds: readonly ListKind[]): void
}

/**
 * The only session of a connection. Every message belongs to it, and passes unchanged. The main connection tracks the
 * listings.
 */
export class SingleSession implements Sessions {
  readonly #options: SessionsOptions
  readonly #session: SessionId
  #connection: McpConnection | null = null
  /** Whether the session has had an earlier connection, which may have had tasks. */
  #isSuccessor: boolean

  constructor(options: SessionsOptions, session: SessionId, isContinued: boolean) {
    this.#options = options
    this.#session = session
    this.#isSuccessor = isContinued
  }

  /** Whether the session has subscriptions that are pinned to this node. */
  get hasSubscribers(): boolean {
    const { server, node, clients } = this.#options
    const client = clients.find(this.#session)
    return client?.pins.get(server.name) === node && isSubscribed(client, server.name)
  }

  async attach(connection: McpConnection): Promise<void> {
    const { server, clients } = this.#options
    const { level = null, subscriptions = [] } = clients.find(this.#session) ?? {}
    this.#connection = connection
    const setsLevel = level !== null && declares(connection.initialize, 'logging')
    await Promise.all([
      ...(setsLevel ? [connection.restore('logging/setLevel', toJsonText({ level }))] : []),
      ...subscriptions
        .filter((subscription) => subscription.server === server.name)
        .map(({ uri }) => connection.restore('resources/subscribe', toJsonText({ uri }))),
    ])
  }

  detach(): void {
    this.#isSuccessor ||= this.#connection !== null
    this.#connection = null
  }

  async call(call: Call, sending: Sending): Promise<Outcome> {
    const outcome = await this.#options.send(call, sending)
    const isLost = this.#isSuccessor && isUnknownTask(call, outcome, this.#connection?.tasks)
    return isLost ? lostTask(this.#options.server.name) : outcome
  }

  notified(connection: McpConnection, notification: ServerNotification, on: InFlightCall | null): void {
    const { method, text } = notification
    const stale = listsChangedBy(method)
    if (stale.length > 0) return this.#options.listsChanged(stale)
    const isOfNoCall = method === 'notifications/resources/updated' || method === 'notifications/tasks/status'
    this.#deliver(text, on ?? (isOfNoCall ? null : connection.likelyCall()))
  }

  asked(connection: McpConnection, request: ServerRequest, on: InFlightCall | null): void {
    const call = on ?? connection.likelyCall()
    this.#options.serverRequests.ask(request, {
      requester: connection.requester,
      on,
      session: this.#session,
      // SDKs also send requests on the GET stream during a call. As with stdio, any call in flight may be the cause.
      calls: on === null ? connection.callsInFlight() : [on],
      deliver: (message) => this.#deliver(message, call),
    })
  }

  #deliver(message: JsonText, call: InFlightCall | null): void {
    if (call === null || call.isOver) this.#options.notifySession(this.#session, message)
    else call.onEvent(message)
  }
}
