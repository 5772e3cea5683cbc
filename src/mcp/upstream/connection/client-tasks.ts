import { isOfTask } from '../../calls/affinity.ts'
import type { ServerRequestId, SessionId } from '../../../model/ids.ts'
import { FadingMap, type FadingMapOptions } from '../../../std/fading-map.ts'
import { detachJson, jsonScalarAt, type JsonText } from '../../../std/json-text.ts'
import { paramOf, type ServerRequest } from '../../protocol/server-messages.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import type { Asker } from './server-requests.ts'
import { withTasks } from './task-list.ts'

/**
 * The tasks that clients own: a server asked for one, its client has answered with it and works on. A task belongs to the
 * connection that asked: what its client tells of it goes there and nowhere else, and what is asked about it on a connection
 * that sessions share goes to its client and to no other. One that is forgotten has to be asked for by its server, as the
 * protocol wants it anyway.
 */
export class ClientTasks {
  readonly #byQuestion: FadingMap<ServerRequestId, ClientTask>

  constructor(options: FadingMapOptions) {
    this.#byQuestion = new FadingMap(options)
  }

  /** Remembers the task with which the question has been answered, if it was. */
  answered(id: ServerRequestId, { asker, session, serverToken }: TaskQuestion, result: JsonText): void {
    const taskId = jsonScalarAt(result, 'task', 'taskId')
    if (typeof taskId !== 'string' || taskId.length + (serverToken?.length ?? 0) > idsLengthMax) return
    const token = serverToken === null ? null : detachJson(serverToken)
    this.#byQuestion.set(id, { asker, session, serverToken: token, taskId })
  }

  /** By the question that it answered: the token of its progress. */
  get(id: ServerRequestId): TaskQuestion | undefined {
    return this.#byQuestion.get(id)
  }

  /** Params of a client's `notifications/tasks/status`. */
  tellStatus(session: SessionId, params: JsonText): void {
    const taskId = jsonScalarAt(params, 'taskId')
    const asked = this.#all().findLast((task) => task.session === session && task.taskId === taskId)
    asked?.asker.notify(notificationText('notifications/tasks/status', params))
  }

  /**
   * Whom a question is for on a connection that sessions share; `near`: the session in whose call it came. One about a task
   * is for the client that has it; undefined: nobody known, or several that have chosen the same id.
   */
  addressee(asker: Asker, request: ServerRequest, near: SessionId | undefined): SessionId | undefined {
    if (!isOfTask(request)) return near
    const taskId = paramOf(request, 'taskId')
    const meant = this.#all().filter((task) => task.asker === asker && task.taskId === taskId)
    const owners = new Set(meant.map(({ session }) => session))
    if (near !== undefined && owners.has(near)) return near
    return owners.size === 1 ? meant[0]?.session : undefined
  }

  /** The client's result of `tasks/list`, without what it does for other servers. */
  onlyOf(asker: Asker, session: SessionId, result: JsonText): JsonText {
    const own = this.#all().filter((task) => task.asker === asker && task.session === session)
    return withTasks(result, (taskId) => own.some((task) => task.taskId === taskId))
  }

  /** Nobody hears of its tasks any more. */
  lost(asker: Asker): void {
    this.#forget((task) => task.asker === asker)
  }

  sessionsEnded(ended: ReadonlySet<SessionId>): void {
    this.#forget(({ session }) => ended.has(session))
  }

  #all(): readonly ClientTask[] {
    return [...this.#byQuestion.entries()].map(([, task]) => task)
  }

  #forget(isOver: (task: ClientTask) => boolean): void {
    for (const [id, task] of this.#byQuestion.entries()) if (isOver(task)) this.#byQuestion.delete(id)
  }
}

/** What is left of the question that a task has answered. */
export type TaskQuestion = {
  readonly asker: Asker
  readonly session: SessionId
  /** As the server wrote it; null: it wants no progress. */
  readonly serverToken: JsonText | null
}

type ClientTask = TaskQuestion & { readonly taskId: string }

/** Of a task and its token; with longer ones it is not remembered. */
const idsLengthMax = 1024
