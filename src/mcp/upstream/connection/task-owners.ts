import type { SessionId } from '../../../model/ids.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { detachJson, jsonScalarAt, type JsonText } from '../../../std/json-text.ts'
import { edited, ownId, paramOf, paramRange, type ServerNotification } from '../../protocol/server-messages.ts'
import type { AnsweredCall } from './requests.ts'
import { withTasks } from './task-list.ts'

/**
 * Whose the tasks of one connection are: what a server tells of a task after the call that began it has been answered
 * goes to the session of that call, with its own progress token; no other learns of it that knows or guesses its id.
 */
export class TaskOwners {
  /** Beyond, the oldest is forgotten: its session has to ask for the status itself. */
  readonly #tasksMax: number
  /** By the hash of its id: a server may make them as long as it likes, and none may be forgotten for that. */
  readonly #byTask = new Map<string, Owner>()
  readonly #byRequest = new Map<number, Owner>()

  constructor(tasksMax: number) {
    this.#tasksMax = tasksMax
  }

  /** Remembers the task that the call has begun, if it did. */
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

  /** Of `notifications/progress` that belongs to no request under way. */
  progress(notification: ServerNotification): { readonly session: SessionId; readonly message: JsonText } | null {
    const range = paramRange(notification, 'progressToken')
    const owner = range === undefined ? undefined : this.#byRequest.get(ownId(paramOf(notification, 'progressToken')))
    if (range === undefined || owner === undefined || owner.token === null) return null
    return { session: owner.session, message: edited(notification, [{ ...range, text: owner.token }]) }
  }

  /** Of `notifications/tasks/status`. */
  sessionOf(notification: ServerNotification): SessionId | null {
    return this.#ownerOf(paramOf(notification, 'taskId'))?.session ?? null
  }

  /** It was begun on this connection. */
  isKnown(taskId: unknown): boolean {
    return this.#ownerOf(taskId) !== undefined
  }

  /** It is known to be another session's. */
  isForeign(taskId: unknown, session: SessionId): boolean {
    const owner = this.#ownerOf(taskId)
    return owner !== undefined && owner.session !== session
  }

  /** A result of `tasks/list` without those. */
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
  /** The hash of its id. */
  readonly task: string
  /** The id of the call that began it, which is its progress token upstream. */
  readonly requestId: number
  readonly token: JsonText | null
}
