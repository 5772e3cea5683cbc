import type { SessionId } from '../../../model/ids.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { detachJson, jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import { edited, ownId, paramOf, paramRange, type ServerNotification } from '../../protocol/server-messages.ts'
import type { AnsweredCall } from './requests.ts'
import { withTasks } from './task-list.ts'

/**
 * Maps the server's tasks on one connection to their sessions. Updates that arrive after the originating call has
 * returned go to that call's session, with its original progress token. Other sessions cannot see the task, even if
 * they know or guess its id.
 */
export class TaskOwners {
  /** Beyond this, the oldest task is evicted, and its session must poll for the status. */
  readonly #tasksMax: number
  /** Keyed by the hash of the task id, so that ids of any length can be tracked. */
  readonly #byTask = new Map<string, Owner>()
  readonly #byRequest = new Map<number, Owner>()

  constructor(tasksMax: number) {
    this.#tasksMax = tasksMax
  }

  /** Records the task if the call created one. */
  answered({ id, party, token, result }: AnsweredCall): void {
    if (party.origin === null) return
    const taskId = jsonScalarAt(result, 'task', 'taskId')
    if (typeof taskId !== 'string') return
    const owner: Owner = {
      session: party.origin.session,
      task: sha256Hex(taskId),
      requestId: id,
      token: token === null ? null : detachJson(token),
    }
    const before = this.#byTask.get(owner.task)
    if (before !== undefined) this.#forget(before)
    this.#byTask.set(owner.task, owner)
    this.#byRequest.set(id, owner)
    const [oldest] = this.#byTask.values()
    if (oldest !== undefined && this.#byTask.size > this.#tasksMax) this.#forget(oldest)
  }

  /** Attributes a `notifications/progress` that matches no request in flight. */
  progress(notification: ServerNotification): { readonly session: SessionId; readonly message: JsonText } | null {
    const range = paramRange(notification, 'progressToken')
    const owner = range === undefined ? undefined : this.#byRequest.get(ownId(paramOf(notification, 'progressToken')))
    if (range === undefined || owner === undefined || owner.token === null) return null
    return { session: owner.session, message: edited(notification, [{ ...range, text: owner.token }]) }
  }

  /** The owner of the task in a `notifications/tasks/status`. */
  sessionOf(notification: ServerNotification): SessionId | null {
    return this.#ownerOf(paramOf(notification, 'taskId'))?.session ?? null
  }

  /** Whether the task was created on this connection. */
  isKnown(taskId: unknown): boolean {
    return this.#ownerOf(taskId) !== undefined
  }

  /** Whether the task is known to belong to another session. */
  isForeign(taskId: unknown, session: SessionId): boolean {
    const owner = this.#ownerOf(taskId)
    return owner !== undefined && owner.session !== session
  }

  /** Removes other sessions' tasks from a `tasks/list` result. */
  withoutForeign(result: JsonText, session: SessionId): JsonText {
    return withTasks(result, (taskId) => !this.isForeign(taskId, session))
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    for (const owner of this.#byTask.values()) if (ended.has(owner.session)) this.#forget(owner)
  }

  #ownerOf(taskId: unknown): Owner | undefined {
    return typeof taskId === 'string' ? this.#byTask.get(sha256Hex(taskId)) : undefined
  }

  #forget(owner: Owner): void {
    this.#byTask.delete(owner.task)
    this.#byRequest.delete(owner.requestId)
  }
}

type Owner = {
  readonly session: SessionId
  /** The hash of the task id. */
  readonly task: string
  /** The upstream id of the originating call, which is also its upstream progress token. */
  readonly requestId: number
  readonly token: JsonText | null
}
