/**
 * Follows a tool call that its server runs as an MCP task: the server returns an id, and is polled for the result. The
 * older (`legacy`) and the newer (`modern`) versions of MCP do this differently.
 */
import { effectOfBlocked } from '../../../mcp/calls/blocked-secret.ts'
import type { Outcome } from '../../../mcp/calls/call.ts'
import { continuationOf } from '../../../mcp/calls/stateless.ts'
import { rpcCodes, rpcError } from '../../../mcp/protocol/json-rpc.ts'
import { modernCodes, objectAt, resultTypeOf, tasksExtension } from '../../../mcp/protocol/modern.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { questionLimit } from '../../../model/server/questions.ts'
import type { Clock } from '../../../std/clock.ts'
import { jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import { pause } from '../../../std/pause.ts'
import { limits } from '../base/limits.ts'
import type { ToolTask } from '../state/records.ts'
import type { CallObserver } from '../runtime/options.ts'
import { timingOf } from '../runtime/outcomes.ts'
import type { CallEffect } from '../../../model/call-effect.ts'

export type TaskPorts = {
  readonly request: (method: string, timeoutMs: number, signal: AbortSignal) => Promise<Outcome>
  readonly observer: CallObserver
  readonly cancelled: AbortSignal
  readonly clock: Clock
}

const requestTimeoutMs = 30_000
/** How long the server may fail to answer polls. */
const silenceMaxMs = 60_000
const pollMs = { min: 100, default: 1000, max: 10_000 }

/** The task that this outcome of `tools/call` announces. */
export function createdTask(outcome: Outcome): ToolTask | null {
  if (outcome.kind !== 'result') return null
  const era = resultTypeOf(outcome.result) === 'task' ? 'modern' : 'legacy'
  const id = jsonScalarAt(outcome.result, ...(era === 'modern' ? ['taskId'] : ['task', 'taskId']))
  return typeof id === 'string' ? { id, era, endpoint: continuationOf(outcome.result).endpoint } : null
}

/** Whether a modern server refused the call, without running it, because the client must support tasks. */
export function needsTasksExtension(outcome: Outcome): boolean {
  // The era bridge gives a caller without an envelope the older code.
  const codes: unknown[] = [modernCodes.missingCapability, rpcCodes.invalidRequest]
  const isRefusal = outcome.kind === 'error' && codes.includes(jsonScalarAt(outcome.error, 'code'))
  return (
    isRefusal && objectAt(outcome.error, 'data', 'requiredCapabilities', 'extensions', tasksExtension) !== undefined
  )
}

/** Never returns `not-sent` or `rejected`, because the work has started. */
export async function followTask(task: ToolTask, timeoutMs: number | null, ports: TaskPorts): Promise<Outcome> {
  const { request, observer, cancelled, clock } = ports
  const limitMs = timeoutMs ?? limits.toolTaskMs
  const deadline = clock.monotonic() + limitMs
  const leftMs = (): number => Math.max(1, Math.ceil(deadline - clock.monotonic()))
  const cancel = (): Promise<Outcome> => request('tasks/cancel', requestTimeoutMs, new AbortController().signal)
  let answeredAt = clock.monotonic()
  let intervalMs = pollMs.default

  while (!cancelled.aborted && clock.monotonic() < deadline) {
    let answer = await request('tasks/get', Math.min(requestTimeoutMs, leftMs()), cancelled)
    if (answer.kind === 'result') {
      const state = answer.result
      const status = jsonScalarAt(state, 'status')
      const message = jsonScalarAt(state, 'statusMessage')
      const wanted = jsonScalarAt(state, task.era === 'modern' ? 'pollIntervalMs' : 'pollInterval')
      if (typeof wanted === 'number') intervalMs = Math.min(pollMs.max, Math.max(pollMs.min, wanted))
      if (typeof message === 'string') observer.progress({ message })
      const ended = (how: string): Outcome => failed(`the tool's task ${how}${message ? `: ${String(message)}` : ''}`)
      if (status === 'cancelled') return ended('was cancelled')
      if (status === 'working') answeredAt = clock.monotonic()
      else if (task.era === 'modern') {
        if (status !== 'input_required') return finalOutcome(state, answer.effect) ?? ended('ended without a result')
        await cancel()
        return ended('asks for input, which a step cannot give')
      } else {
        // For a task that needs input, this delivers the server's requests, which are refused, and waits for the end.
        answer = await request('tasks/result', leftMs(), cancelled)
        const isDismissed = answer.kind === 'unknown' && answer.error.details?.['limit'] === questionLimit
        if (answer.kind === 'result' || isDismissed) return answer
        if (status === 'failed') return answer.kind === 'error' && message === undefined ? answer : ended('failed')
      }
    }
    if (answer.kind === 'error' && effectOfBlocked(answer.error) !== null) {
      // The task may still be running, if its status was blocked.
      await cancel()
      return answer
    }
    const problem = problemOf(answer)
    const isForgotten = answer.kind === 'error' && isAboutUnknownTask(answer.error)
    if (isForgotten) return unknown(`the server no longer knows the tool's task ${task.id}: ${problem}`)
    const requestedMs = timingOf(answer)?.requestedWaitMs ?? 0
    if (requestedMs > 0) answeredAt = clock.monotonic() + requestedMs
    if (problem !== null && clock.monotonic() - answeredAt > silenceMaxMs) {
      await cancel()
      return unknown(`cannot follow the tool's task ${task.id}: ${problem}`)
    }
    await pause(Math.min(Math.max(intervalMs, requestedMs), leftMs()), { clock, signal: cancelled })
  }
  if (cancelled.aborted && observer.isFollowedElsewhere(task)) return { kind: 'cancelled' }
  await cancel()
  if (cancelled.aborted) return { kind: 'cancelled' }
  return unknown(`the tool's task did not finish within ${limitMs} ms, and the server was asked to cancel it`)
}

/** `effect` is set if a guard has replaced the task's result. */
function finalOutcome(state: JsonText, effect: CallEffect | undefined): Outcome | null {
  const result = objectAt(state, 'result')
  const error = objectAt(state, 'error')
  if (error !== undefined) return { kind: 'error', error }
  return result !== undefined && jsonScalarAt(state, 'status') === 'completed'
    ? { kind: 'result', result, ...(effect && { effect }) }
    : null
}

function isAboutUnknownTask(error: JsonText): boolean {
  const code = jsonScalarAt(error, 'code')
  return code === rpcCodes.invalidParams || code === rpcCodes.methodNotFound
}

function problemOf(outcome: Outcome): string | null {
  if (outcome.kind === 'error') return String(jsonScalarAt(outcome.error, 'message'))
  return 'error' in outcome ? outcome.error.message : null
}

const failed = (message: string): Outcome => ({ kind: 'error', error: rpcError(rpcCodes.invalidRequest, message) })
const unknown = (message: string): Outcome => ({
  kind: 'unknown',
  error: new OperatingError('outcome-unknown', message),
})
