import { isOfTask } from '../../calls/affinity.ts'
import type { ServerRequestId, SessionId } from '../../../model/ids.ts'
import { ExpiringMap, type ExpiringMapOptions } from '../../../std/expiring-map.ts'
import { detachJson, jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import { paramOf, type ServerRequest } from '../../protocol/server-messages.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import type { Requester } from './server-requests.ts'
import { withTasks } from './task-list.ts'

/**
 * Tracks the tasks that clients create in response to server-initiated requests. A task belongs to the connection that
 * requested it, so the client's status updates go only there. On a shared connection, requests about a task go only to
 * the client that owns it. If an entry is evicted, the server must poll for the status, which the protocol requires
 * anyway.
 */
export class ClientTasks {
  readonly #byRequest: ExpiringMap<ServerRequestId, ClientTask>

  constructor(options: ExpiringMapOptions) {
    this.#byRequest = new ExpiringMap(options)
  }

  /** Records the task if the client's result created one. */
  answered(id: ServerRequestId, { requester, session, serverToken }: TaskRequest, result: JsonText): void {
    const taskId = jsonScalarAt(result, 'task', 'taskId')
    if (typeof taskId !== 'string' || taskId.length + (serverToken?.length ?? 0) > idsLengthMax) return
    const token = serverToken === null ? null : detachJson(serverToken)
    this.#byRequest.set(id, { requester, session, serverToken: token, taskId })
  }

  /** Looks up a task by the id of the request that created it, which is also its progress token. */
  get(id: ServerRequestId): TaskRequest | undefined {
    return this.#byRequest.get(id)
  }

  /** Forwards a client's `notifications/tasks/status` to the connection that requested the task. */
  forwardStatus(session: SessionId, params: JsonText): void {
    const taskId = jsonScalarAt(params, 'taskId')
    const match = this.#all().findLast((task) => task.session === session && task.taskId === taskId)
    match?.requester.notify(notificationText('notifications/tasks/status', params))
  }

  /**
   * Returns the session that should receive a request from a shared connection. `near` is the session whose call
   * carried the request. A request about a task goes to the task's owner. Returns undefined if the owner is unknown or
   * ambiguous.
   */
  addressee(requester: Requester, request: ServerRequest, near: SessionId | undefined): SessionId | undefined {
    if (!isOfTask(request)) return near
    const taskId = paramOf(request, 'taskId')
    const matches = this.#all().filter((task) => task.requester === requester && task.taskId === taskId)
    const owners = new Set(matches.map(({ session }) => session))
    if (near !== undefined && owners.has(near)) return near
    return owners.size === 1 ? matches[0]?.session : undefined
  }

  /** Filters a client's `tasks/list` result down to the tasks that this connection requested. */
  onlyOf(requester: Requester, session: SessionId, result: JsonText): JsonText {
    const own = this.#all().filter((task) => task.requester === requester && task.session === session)
    return withTasks(result, (taskId) => own.some((task) => task.taskId === taskId))
  }

  /** Forgets the tasks of a closed connection. */
  lost(requester: Requester): void {
    this.#forget((task) => task.requester === requester)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.#forget(({ session }) => ended.has(session))
  }

  #all(): readonly ClientTask[] {
    return [...this.#byRequest.entries()].map(([, task]) => task)
  }

  #forget(isOver: (task: ClientTask) => boolean): void {
    for (const [id, task] of this.#byRequest.entries()) if (isOver(task)) this.#byRequest.delete(id)
  }
}

/** The part of a server-initiated request that is retained while its task runs. */
export type TaskRequest = {
  readonly requester: Requester
  readonly session: SessionId
  /** The server's original progress token, or null if it did not request progress. */
  readonly serverToken: JsonText | null
}

type ClientTask = TaskRequest & { readonly taskId: string }

/** Maximum combined length of a task id and its token. Tasks with longer ones are not tracked. */
const idsLengthMax = 1024
