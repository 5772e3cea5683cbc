import type { Outcome } from '../../../mcp/calls/call.ts'
import { rpcCodes, rpcError } from '../../../mcp/protocol/json-rpc.ts'
import { withTasks } from '../../../mcp/upstream/connection/task-list.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isUnambiguous, jsonScalarAt, mayContain } from '../../../std/json/json-text.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Execute } from '../../../mcp/calls/stages.ts'
import { resultOutline } from '../../../mcp/protocol/results.ts'

/**
 * Shows the tasks of MCP sessions only to the principal that started them through this node's replica. A server cannot
 * tell principals apart, and it keeps a task after the session or the connection has ended.
 */
export function checkTaskOwnership(): Stage<Execute> {
  const owned = new Set<string>()
  return (next) => (call, listener, cancelled) => {
    const { server, method, params, origin, context } = call
    const isAboutTask = method.startsWith('tasks/')
    if (!context?.principal || origin === null || !(isAboutTask || mayContain(params, '"task"')))
      return next(call, listener, cancelled)
    const keyOf = (taskId: unknown): string => sha256Hex(JSON.stringify([callerKeys.task(context), server, taskId]))
    const isOwned = (taskId: unknown): boolean => owned.has(keyOf(taskId))
    const isList = method === 'tasks/list'
    if (isAboutTask && !isList && !(isUnambiguous(params, ['taskId']) && isOwned(jsonScalarAt(params, 'taskId'))))
      return Promise.resolve(notFound)
    return next(call, listener, cancelled).then((outcome) => {
      if (outcome.kind !== 'result') return outcome
      if (isList) return { kind: 'result', result: withTasks(outcome.result, isOwned) }
      const created = jsonScalarAt(resultOutline(outcome), 'task', 'taskId')
      if (typeof created === 'string') owned.add(keyOf(created))
      if (owned.size > tasksMax) owned.delete(owned.values().next().value ?? '')
      return outcome
    })
  }
}

const tasksMax = 100_000
const notFound: Outcome = { kind: 'error', error: rpcError(rpcCodes.invalidParams, 'Task not found') }
