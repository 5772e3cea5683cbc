/** Runs a tool that a legacy server offers only as a task, for a caller that expects a plain result. */
import { OperatingError } from '../../../model/operating-error.ts'
import { jsonMember, jsonScalarAt, toJsonText, withJsonMember, type JsonText } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Outcome, Upstreams } from '../../calls/call.ts'
import { emptyObject, withMeta } from '../../protocol/modern.ts'

export const relatedTask = 'io.modelcontextprotocol/related-task'
const cancelTimeoutMs = 5000

export function requiresTask(tool: JsonText): boolean {
  return jsonScalarAt(tool, 'execution', 'taskSupport') === 'required'
}

export function asksForTask({ params }: Call): boolean {
  return jsonMember(params, 'task') !== undefined
}

/** `tasks/result` blocks until the task ends, and carries the server's requests for input meanwhile. */
export async function runAsTask(
  perform: Upstreams['call'],
  call: Call,
  listener: CallListener,
  cancelled: AbortSignal,
): Promise<Outcome> {
  const created = await perform(
    { ...call, params: withJsonMember(call.params, 'task', emptyObject) },
    listener,
    cancelled,
  )
  const taskId = created.kind === 'result' ? jsonScalarAt(created.result, 'task', 'taskId') : undefined
  if (typeof taskId !== 'string') return created
  const about = { ...call, params: toJsonText({ taskId }) }
  const outcome: Outcome = cancelled.aborted
    ? { kind: 'cancelled' }
    : await perform({ ...about, method: 'tasks/result' }, listener, cancelled)
  if (outcome.kind === 'result')
    return { kind: 'result', result: withMeta(outcome.result, { [relatedTask]: undefined }) }
  if (outcome.kind === 'error') return outcome
  // Nobody else knows the task's id, so nobody could ever fetch its result.
  const unattended = { onEvent: () => undefined, hasCaller: false }
  await perform(
    { ...about, method: 'tasks/cancel', timeoutMs: cancelTimeoutMs },
    unattended,
    new AbortController().signal,
  )
  if (outcome.kind !== 'not-sent' && outcome.kind !== 'rejected') return outcome
  // The task has started, so the call must not be tried elsewhere.
  const message = `server ${call.server} started the tool as a task, but its result cannot be fetched`
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', message, { cause: outcome.error }) }
}
