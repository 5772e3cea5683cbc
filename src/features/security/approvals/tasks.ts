/** Presents a held call as an MCP task, in either era. The task's id names the approval, so any node can serve it. */
import type { Call, Outcome } from '../../../mcp/calls/call.ts'
import { outcomeError } from '../../../mcp/gateway/shared/errors.ts'
import { rpcCodes, rpcError } from '../../../mcp/protocol/json-rpc.ts'
import { objectAt, patched, supportsTasks, withMeta } from '../../../mcp/protocol/modern.ts'
import { asJsonText, jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { isOpen, type Approval } from './core/approval.ts'

const idPrefix = 'quorate-approval-'
const pollMs = 1000

export const taskNotFound: Outcome = { kind: 'error', error: rpcError(rpcCodes.invalidParams, 'Task not found') }

export function wantsTask({ client, params }: Call): boolean {
  return client === undefined ? objectAt(params, 'task') !== undefined : supportsTasks(client.capabilities)
}

/** The approval that a `tasks/*` request is about, or null if the task is a server's. */
export function approvalIdOf({ params }: Call): string | null {
  const id = jsonScalarAt(params, 'taskId')
  return typeof id === 'string' && id.startsWith(idPrefix) ? id.slice(idPrefix.length) : null
}

export function statusMessage({ id, status, requirements }: Approval): string {
  if (status !== 'pending') return `approval ${id} has the status ${status}`
  return `waiting for approval ${id} (policy ${requirements.map(({ policy }) => policy).join(', ')})`
}

/** A new task is always `working`. Its first poll has the outcome, if there is one already. */
export function createdTask(call: Call, approval: Approval): Outcome {
  const task = taskOf(call, approval, 'working')
  if (call.client === undefined) return { kind: 'result', result: asJsonText(`{"task":${task}}`), isHeld: true }
  return { kind: 'result', result: patched(task, { resultType: toJsonText('task') }), isHeld: true }
}

/** `outcome` is null while the approval is open. */
export function taskState(call: Call, approval: Approval, outcome: Outcome | null): Outcome {
  const state = (status: string, members: Record<string, JsonText> = {}): Outcome => ({
    kind: 'result',
    result: patched(taskOf(call, approval, status), members),
  })
  if (outcome === null || isOpen(approval)) return state('working')
  if (approval.status === 'cancelled') return state('cancelled')
  const isModern = call.client !== undefined
  if (outcome.kind === 'result')
    return isModern
      ? state('completed', { result: patched(outcome.result, { resultType: toJsonText('complete') }) })
      : state(jsonScalarAt(outcome.result, 'isError') === true ? 'failed' : 'completed')
  if (!('error' in outcome)) return state('cancelled')
  if (outcome.kind === 'error') return state('failed', isModern ? { error: outcome.error } : {})
  return state('failed', {
    statusMessage: toJsonText(outcome.error.message),
    ...(isModern && { error: outcomeError(outcome.kind, outcome.error, call.id) }),
  })
}

/** The answer to `tasks/result`. */
export function taskResult({ id }: Approval, outcome: Outcome): Outcome {
  if (outcome.kind !== 'result') return outcome
  const related = { 'io.modelcontextprotocol/related-task': toJsonText({ taskId: idPrefix + id }) }
  return { kind: 'result', result: withMeta(outcome.result, related) }
}

function taskOf({ client }: Call, approval: Approval, status: string): JsonText {
  const { id, createdAt, finishedAt, decisions } = approval
  return toJsonText({
    taskId: idPrefix + id,
    status,
    statusMessage: statusMessage(approval),
    createdAt: new Date(createdAt).toISOString(),
    lastUpdatedAt: new Date(finishedAt ?? decisions.at(-1)?.at ?? createdAt).toISOString(),
    ...(client === undefined ? { ttl: null, pollInterval: pollMs } : { ttlMs: null, pollIntervalMs: pollMs }),
  })
}
