import type { ServerRequestId, SessionId } from '../../../model/ids.ts'
import {
  detachJson,
  editJson,
  jsonKind,
  jsonMember,
  jsonScalarAt,
  sliceJson,
  toJsonText,
  type JsonText,
} from '../../../std/json/json-text.ts'
import {
  edited,
  paramRange,
  tokenRange,
  type ServerNotification,
  type ServerRequest,
} from '../../protocol/server-messages.ts'
import { rpcError, errorText, notificationText, resultText } from '../../protocol/json-rpc.ts'
import type { InFlightCall } from './requests.ts'
import type { ClientTasks } from './client-tasks.ts'

/**
 * Tracks the pending requests that servers on this node have sent to clients. The client sees a generated id that names
 * this node, so its response can be routed back from any node. The server gets its original id back. Only the session
 * that received a request can respond to it.
 */
export class ServerRequests {
  /** Tasks that clients created in response to these requests. */
  readonly tasks: ClientTasks
  readonly #nextId: () => ServerRequestId
  readonly #openMax: number
  readonly #open = new Map<ServerRequestId, PendingRequest>()

  constructor({ nextId, openMax, tasks }: ServerRequestsOptions) {
    this.#nextId = nextId
    this.#openMax = openMax
    this.tasks = tasks
  }

  ask(request: ServerRequest, route: RequestRoute): void {
    const { requester, calls } = route
    const id = this.#nextId()
    const key = keyOf(request.id, route.on)
    const duplicate = requester.open.get(key)
    if (duplicate !== undefined) this.#withdraw(duplicate, 'the server reused the request id')
    const [oldest] = requester.open.values()
    if (oldest !== undefined && requester.open.size >= this.#openMax) {
      const reason = `${this.#openMax} newer server-initiated requests are pending`
      const dropped = this.#open.get(oldest)
      this.#withdraw(oldest, reason)
      if (dropped) requester.answer(dismissalOf(dropped.method, dropped.serverId, rpcError(unanswered, reason)))
    }
    const idRange = request.members.get('id')
    const token = tokenRange(request)
    const ranges = [idRange, token].filter((range) => range !== undefined)
    const serverId = detachJson(request.id)
    const serverToken = token === undefined ? null : detachJson(sliceJson(request.text, token))
    const wantsTask = paramRange(request, 'task') !== undefined
    this.#open.set(id, { ...route, key, method: request.method, wantsTask, serverId, serverToken })
    requester.open.set(key, id)
    for (const call of calls) call.pause()
    route.deliver(
      edited(
        request,
        ranges.map((range) => ({ ...range, text: JSON.stringify(id) })),
      ),
    )
  }

  /** Responds on behalf of whichever session received the request. */
  respond(id: ServerRequestId, answer: Parameters<ServerRequests['answer']>[2]): void {
    const pending = this.#open.get(id)
    if (pending !== undefined) this.answer(pending.session, id, answer)
  }

  /** Ends a request whose client will not respond. */
  dismiss(id: ServerRequestId, error: JsonText): void {
    this.#open.get(id)?.onDeclined?.()
    this.#close(id, ({ method, serverId }) => dismissalOf(method, serverId, error))
  }

  /**
   * Takes back a request that no client has seen, for another call that may have caused it. Returns false if there is
   * none.
   */
  redirect(id: ServerRequestId): boolean {
    const askAgain = this.#open.get(id)?.alternative?.()
    if (askAgain === undefined) return false
    this.#close(id, null)
    askAgain()
    return true
  }

  /** Forwards the client's result or error to the server. */
  answer(
    session: SessionId,
    id: ServerRequestId,
    answer: { readonly result: JsonText } | { readonly error: JsonText },
  ): void {
    const pending = this.#open.get(id)
    if (pending?.session !== session) return
    if (pending.onDeclined && !isAccepted(pending.method, answer)) pending.onDeclined()
    if ('result' in answer && pending.wantsTask) this.tasks.answered(id, pending, answer.result)
    this.#close(id, ({ method, requester, serverId }) => {
      if ('error' in answer) return errorText(serverId, answer.error)
      const { result } = answer
      return resultText(serverId, method === 'tasks/list' ? this.tasks.onlyOf(requester, session, result) : result)
    })
  }

  /** Forwards the client's progress on a pending request or on the task that it created. */
  progress(session: SessionId, id: ServerRequestId, params: JsonText): void {
    const pending = this.#open.get(id) ?? this.tasks.get(id)
    const range = jsonMember(params, 'progressToken')
    if (pending?.session !== session || pending.serverToken === null || range === undefined) return
    const restored = editJson(params, [{ ...range, text: pending.serverToken }])
    pending.requester.notify(notificationText('notifications/progress', restored))
  }

  /** Forwards the server's cancellation of its request to the client. */
  cancelled(requester: Requester, notification: ServerNotification, on: InFlightCall | null): void {
    const range = paramRange(notification, 'requestId')
    if (range === undefined) return
    const serverId = sliceJson(notification.text, range)
    const key = keyOf(serverId, null)
    const id = requester.open.get(keyOf(serverId, on)) ?? requester.open.get(key) ?? onlyOf(requester, key)
    const pending = id === undefined ? undefined : this.#open.get(id)
    if (id === undefined || pending === undefined) return
    pending.onDeclined?.()
    this.#close(id, null)
    pending.deliver(edited(notification, [{ ...range, text: JSON.stringify(id) }]))
  }

  /** Cancels the pending requests of a connection that can no longer receive responses. */
  lost(requester: Requester): void {
    for (const id of requester.open.values()) this.#withdraw(id, 'the server disconnected')
    this.tasks.lost(requester)
  }

  /** Dismisses the pending requests of sessions that have ended. */
  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.tasks.sessionsEnded(ended)
    const error = rpcError(unanswered, 'the client session ended')
    for (const [id, { session }] of this.#open) if (ended.has(session)) this.dismiss(id, error)
  }

  /** The number of pending requests. */
  get count(): number {
    return this.#open.size
  }

  #withdraw(id: ServerRequestId, reason: string): void {
    const pending = this.#open.get(id)
    if (pending === undefined) return
    pending.onDeclined?.()
    this.#close(id, null)
    pending.deliver(notificationText('notifications/cancelled', toJsonText({ requestId: id, reason })))
  }

  #close(id: ServerRequestId, answer: ((pending: PendingRequest) => string) | null): void {
    const pending = this.#open.get(id)
    if (pending === undefined) return
    this.#open.delete(id)
    pending.requester.open.delete(pending.key)
    for (const call of pending.calls) call.resume()
    if (answer !== null) pending.requester.answer(answer(pending))
  }
}

export type ServerRequestsOptions = {
  readonly nextId: () => ServerRequestId
  /** Maximum pending requests per connection. Beyond it, the oldest is cancelled. */
  readonly openMax: number
  readonly tasks: ClientTasks
}

/** A connection in its role as the source of server-initiated requests. */
export type Requester = {
  /** Keyed by the server's request id and the stream that carried the request. */
  readonly open: Map<string, ServerRequestId>
  answer(text: string): void
  notify(text: string): void
}

export type RequestRoute = {
  readonly requester: Requester
  /** The call whose stream carried the request. */
  readonly on: InFlightCall | null
  readonly session: SessionId
  /** Calls that may be blocked on the response. Their deadlines keep extending until it arrives. */
  readonly calls: readonly Pick<InFlightCall, 'pause' | 'resume'>[]
  /** Delivers the request, and any later cancellation, to the client. */
  deliver(message: JsonText): void
  /** If the call was a guess and another remains, returns the function that asks that one. */
  alternative?(): (() => void) | undefined
  /** Called if the request ends in any other way than with the user's consent or the model's answer. */
  readonly onDeclined?: (() => void) | undefined
}

type PendingRequest = RequestRoute & {
  readonly key: string
  readonly method: string
  /** Whether the server asked the client to create a task. */
  readonly wantsTask: boolean
  /** The id and the progress token exactly as the server sent them. */
  readonly serverId: JsonText
  readonly serverToken: JsonText | null
}

/**
 * The response to a request that no client will answer. Some tools take any error for a client that cannot ask, and then
 * act without their confirmation. None acts after the action `cancel`.
 */
export function dismissalOf(method: string, id: JsonText, error: JsonText): string {
  return method === 'elicitation/create' ? resultText(id, toJsonText({ action: 'cancel' })) : errorText(id, error)
}

function isAccepted(method: string, answer: Parameters<ServerRequests['answer']>[2]): boolean {
  return 'result' in answer && (method !== 'elicitation/create' || jsonScalarAt(answer.result, 'action') === 'accept')
}

/** JSON-RPC "internal error": the request was valid, but no client will respond. */
const unanswered = -32_603

/** A cancellation may arrive on a different stream than its request. It counts if the id is unambiguous. */
function onlyOf(requester: Requester, key: string): ServerRequestId | undefined {
  const [only, ...others] = [...requester.open].filter(([known]) => known.endsWith(key))
  return others.length === 0 ? only?.[1] : undefined
}

/**
 * Builds a key that is equal for equal ids however they are encoded. A string never equals a number. The key includes
 * the stream, because servers without sessions restart their ids on each one. A non-scalar id is used verbatim, since
 * it may be too deeply nested to serialize.
 */
function keyOf(id: JsonText, on: InFlightCall | null): string {
  return `${on?.id ?? ''} ${jsonKind(id) === 'scalar' ? JSON.stringify(JSON.parse(id)) : id}`
}
