import type { ServerRequestId, SessionId } from '../../../model/ids.ts'
import {
  detachJson,
  editJson,
  jsonKind,
  jsonMember,
  sliceJson,
  toJsonText,
  type JsonText,
} from '../../../std/json-text.ts'
import {
  edited,
  paramRange,
  tokenRange,
  type ServerNotification,
  type ServerRequest,
} from '../../protocol/server-messages.ts'
import { rpcError, errorText, notificationText, resultText } from '../../protocol/json-rpc.ts'
import type { UnderWay } from './requests.ts'
import type { ClientTasks } from './client-tasks.ts'

/**
 * What servers on this node ask clients and have no answer to yet. The client sees an id of ours, which finds this node
 * again from everywhere; the server gets its own id back. Only the session that was asked can answer.
 */
export class ServerRequests {
  /** With which some have been answered. */
  readonly tasks: ClientTasks
  readonly #nextId: () => ServerRequestId
  readonly #openMax: number
  readonly #open = new Map<ServerRequestId, Question>()

  constructor({ nextId, openMax, tasks }: ServerRequestsOptions) {
    this.#nextId = nextId
    this.#openMax = openMax
    this.tasks = tasks
  }

  ask(request: ServerRequest, asked: Asked): void {
    const { asker, calls } = asked
    const id = this.#nextId()
    const key = keyOf(request.id, asked.on)
    const again = asker.open.get(key)
    if (again !== undefined) this.#withdraw(again, 'the server reused the request id')
    const [oldest] = asker.open.values()
    if (oldest !== undefined && asker.open.size >= this.#openMax) {
      const reason = `${this.#openMax} newer server-initiated requests are pending`
      const serverId = this.#open.get(oldest)?.serverId
      this.#withdraw(oldest, reason)
      if (serverId !== undefined) asker.answer(errorText(serverId, rpcError(unanswered, reason)))
    }
    const idRange = request.members.get('id')
    const token = tokenRange(request)
    const ranges = [idRange, token].filter((range) => range !== undefined)
    const serverId = detachJson(request.id)
    const serverToken = token === undefined ? null : detachJson(sliceJson(request.text, token))
    const wantsTask = paramRange(request, 'task') !== undefined
    this.#open.set(id, { ...asked, key, method: request.method, wantsTask, serverId, serverToken })
    asker.open.set(key, id)
    for (const call of calls) call.pause()
    asked.deliver(
      edited(
        request,
        ranges.map((range) => ({ ...range, text: JSON.stringify(id) })),
      ),
    )
  }

  /** Answers on behalf of whichever session was asked. */
  respond(id: ServerRequestId, answer: Parameters<ServerRequests['answer']>[2]): void {
    const question = this.#open.get(id)
    if (question !== undefined) this.answer(question.session, id, answer)
  }

  /** `result`, or else `error`: the client's own. */
  answer(
    session: SessionId,
    id: ServerRequestId,
    answer: { readonly result: JsonText } | { readonly error: JsonText },
  ): void {
    const question = this.#open.get(id)
    if (question?.session !== session) return
    if ('result' in answer && question.wantsTask) this.tasks.answered(id, question, answer.result)
    this.#close(id, ({ method, asker, serverId }) => {
      if ('error' in answer) return errorText(serverId, answer.error)
      const { result } = answer
      return resultText(serverId, method === 'tasks/list' ? this.tasks.onlyOf(asker, session, result) : result)
    })
  }

  /** The client tells how far it is with its answer, or with the task that was its answer. */
  progress(session: SessionId, id: ServerRequestId, params: JsonText): void {
    const question = this.#open.get(id) ?? this.tasks.get(id)
    const range = jsonMember(params, 'progressToken')
    if (question?.session !== session || question.serverToken === null || range === undefined) return
    const restored = editJson(params, [{ ...range, text: question.serverToken }])
    question.asker.notify(notificationText('notifications/progress', restored))
  }

  /** The server does not want an answer any more. */
  cancelled(asker: Asker, notification: ServerNotification, on: UnderWay | null): void {
    const range = paramRange(notification, 'requestId')
    if (range === undefined) return
    const serverId = sliceJson(notification.text, range)
    const key = keyOf(serverId, null)
    const id = asker.open.get(keyOf(serverId, on)) ?? asker.open.get(key) ?? onlyOf(asker, key)
    const question = id === undefined ? undefined : this.#open.get(id)
    if (id === undefined || question === undefined) return
    this.#close(id, null)
    question.deliver(edited(notification, [{ ...range, text: JSON.stringify(id) }]))
  }

  /** Nobody hears the answers to its questions any more. */
  lost(asker: Asker): void {
    for (const id of asker.open.values()) this.#withdraw(id, 'the server disconnected')
    this.tasks.lost(asker)
  }

  /** Nobody will answer what this session was asked. */
  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.tasks.sessionsEnded(ended)
    const error = rpcError(unanswered, 'the client session ended')
    for (const [id, { session }] of this.#open)
      if (ended.has(session)) this.#close(id, ({ serverId }) => errorText(serverId, error))
  }

  /** How many wait for an answer. */
  get count(): number {
    return this.#open.size
  }

  #withdraw(id: ServerRequestId, reason: string): void {
    const question = this.#open.get(id)
    if (question === undefined) return
    this.#close(id, null)
    question.deliver(notificationText('notifications/cancelled', toJsonText({ requestId: id, reason })))
  }

  #close(id: ServerRequestId, answer: ((question: Question) => string) | null): void {
    const question = this.#open.get(id)
    if (question === undefined) return
    this.#open.delete(id)
    question.asker.open.delete(question.key)
    for (const call of question.calls) call.resume()
    if (answer !== null) question.asker.answer(answer(question))
  }
}

export type ServerRequestsOptions = {
  readonly nextId: () => ServerRequestId
  /** Of one asker. Beyond, its oldest question is taken back. */
  readonly openMax: number
  readonly tasks: ClientTasks
}

/** One connection, as one that asks. */
export type Asker = {
  /** By the server's own id, and the stream that it came on. */
  readonly open: Map<string, ServerRequestId>
  answer(text: string): void
  /** A notification. */
  notify(text: string): void
}

export type Asked = {
  readonly asker: Asker
  /** The call on whose own stream it came. */
  readonly on: UnderWay | null
  readonly session: SessionId
  /** Those that may wait for the answer: they have the longest time possible until it is there. */
  readonly calls: readonly UnderWay[]
  /** Takes it to the client, and what follows of it. */
  deliver(message: JsonText): void
}

type Question = Asked & {
  readonly key: string
  readonly method: string
  /** The server asks its client to answer with a task. */
  readonly wantsTask: boolean
  /** As the server wrote them. */
  readonly serverId: JsonText
  readonly serverToken: JsonText | null
}

/** JSON-RPC's internal error: the server asked rightly, and nobody answers. */
const unanswered = -32_603

/** A cancel may come on another stream than its question, where that leaves no doubt which is meant. */
function onlyOf(asker: Asker, key: string): ServerRequestId | undefined {
  const [only, ...others] = [...asker.open].filter(([known]) => known.endsWith(key))
  return others.length === 0 ? only?.[1] : undefined
}

/**
 * Equal for equal ids, however they are written; a string is never equal to a number. Servers that give no session count
 * anew on each stream. One that is neither stays as it is: it may be too deep to be written again.
 */
function keyOf(id: JsonText, on: UnderWay | null): string {
  return `${on?.id ?? ''} ${jsonKind(id) === 'scalar' ? JSON.stringify(JSON.parse(id)) : id}`
}
