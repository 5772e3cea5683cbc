/**
 * The call pipeline reports how a call has ended. The workflow engine needs to know what to do next: whether the call
 * may have run, whether another try can help, and how long to wait. This file translates the one into the other.
 */
import { hasReason } from '../../../model/failure-reason.ts'
import { isLostStateRefusal } from '../../../mcp/calls/verdict.ts'
import type { Outcome } from '../../../mcp/calls/call.ts'
import { parseObject } from '../../../mcp/protocol/json-rpc.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import { asksToWait, errorStatusOf, requestedWaitMaxMs } from '../../../model/requested-wait.ts'
import { redacted } from '../../../model/secrets.ts'
import { jsonScalarAt, type JsonScalar } from '../../../std/json/json-text.ts'
import { toPayload, type RunBlobs } from './run-blobs.ts'
import type { AttemptOutcome, FailureFacts, NotSent, Timing } from '../core/ports.ts'
import { textOf } from '../core/values.ts'
import { limits } from '../base/limits.ts'
import { fromBuiltinTool } from '../state/masked-read.ts'
import { blobKey, sizeOf, type Failure } from '../state/records.ts'
import type { CallEnd } from './options.ts'
import { isToolError, resultOutline } from '../../../mcp/protocol/results.ts'
import {
  maskedFromKey,
  maskedSettingKey,
  maskedSettingsIn,
  meansOutage,
  retryAfterKey,
} from '../../../model/server/http-api.ts'
import { effectOfCall } from '../../../mcp/calls/effect.ts'

const permanentCodes = new Set([
  'bad-request',
  'not-found',
  'denied',
  'unauthenticated',
  'too-large',
  'credential-required',
])
const busyCodes = new Set(['overloaded', 'rate-limited'])

export const failure = (code: string, message: string): Failure => ({
  code,
  message: message.slice(0, limits.errorLength),
})

export function notSent({ code, message }: Pick<OperatingError, 'code' | 'message'>): NotSent {
  const cause = permanentCodes.has(code) ? 'permanent' : busyCodes.has(code) ? 'busy' : 'unavailable'
  return { kind: 'not-sent', error: failure(code, message), cause }
}

export const lost = (message: string): AttemptOutcome => ({ kind: 'lost', error: failure('outcome-unknown', message) })

/** What the server or the model has said about trying again. Null for a refusal by the node's own limits. */
export function timingOf(outcome: Outcome): Timing | null {
  if (outcome.kind === 'error' && outcome.retryAfterMs !== undefined) return { requestedWaitMs: outcome.retryAfterMs }
  if (outcome.kind !== 'not-sent' && outcome.kind !== 'rejected' && outcome.kind !== 'unknown') return null
  const { code, retryAfterMs = 0 } = outcome.error
  if (code === 'generation-failed') return retryAfterMs > 0 ? { requestedWaitMs: retryAfterMs } : null
  const response = errorStatusOf(outcome.error)
  if (response === null) return null
  return {
    ...(outcome.kind !== 'unknown' && { isRefused: true }),
    ...(asksToWait(response) && { requestedWaitMs: retryAfterMs }),
  }
}

/** What the adapter of an HTTP API has noted in a result's `_meta`. */
export function withApiNotes(end: AttemptOutcome, outcome: Outcome): AttemptOutcome {
  const outline = outcome.kind === 'result' ? resultOutline(outcome) : ''
  if (!outline.includes('"quorate/')) return end
  const note = (key: string): JsonScalar => jsonScalarAt(outline, '_meta', key)
  if (end.kind === 'error') {
    const ms = note(retryAfterKey)
    return typeof ms === 'number' && ms >= 0 ? { ...end, retryAfterMs: Math.min(ms, requestedWaitMaxMs) } : end
  }
  if (end.kind !== 'result') return end
  const maskedFrom = maskedSettingsIn(String(note(maskedFromKey))).join(', ')
  return {
    ...end,
    ...(note(maskedSettingKey) === true && { hasMaskedSetting: true }),
    ...(maskedFrom !== '' && { maskedFrom }),
  }
}

/** A built-in tool such as `run_workflow` passes on masked values without such notes. See state/masked-read.ts. */
export function withBuiltinNote(end: AttemptOutcome, outcome: Outcome): AttemptOutcome {
  if (end.kind !== 'result' || outcome.kind !== 'result') return end
  return outcome.result.includes(redacted) ? { maskedFrom: fromBuiltinTool, ...end } : end
}

export function failureFactsOf(outcome: Outcome): FailureFacts {
  if (outcome.kind === 'unknown') {
    const { httpStatus, httpMethod } = outcome.error.details ?? {}
    return {
      ...(typeof httpStatus === 'number' && { httpStatus }),
      ...(meansOutage(Number(httpStatus)) && { isOutage: true }),
      ...((httpMethod === 'PUT' || httpMethod === 'DELETE') && { isOverwrite: true }),
    }
  }
  const effect = effectOfCall(outcome)
  if (effect !== 'none') return { effect }
  const status = outcome.kind === 'result' ? Number(jsonScalarAt(outcome.result, 'structuredContent', 'status')) : 0
  // After a timeout or a conflict, the API may still be working on a request with the same key.
  return status >= 400 && status < 500 && status !== 408 && status !== 409 ? { isTurnedDown: true } : {}
}

export function callEndOf(outcome: Outcome): CallEnd {
  if (timingOf(outcome)?.requestedWaitMs !== undefined) return 'put-off'
  return outcome.kind === 'result' || outcome.kind === 'error' ? 'answered' : 'unanswered'
}

/** A large result goes to this node's disk, from where the owner fetches it. */
export async function toAttemptOutcome(
  outcome: Outcome,
  ms: number,
  { run, tag, isSealed }: { run: string; tag?: string | undefined; isSealed?: true | undefined },
  blobs: RunBlobs,
): Promise<AttemptOutcome> {
  switch (outcome.kind) {
    case 'result': {
      const text = isSealed ? blobs.seal(outcome.result) : outcome.result
      const result = toPayload(text, tag)
      const isError = isToolError(outcome)
      if (sizeOf(result) > limits.valueBytes) {
        const message = `the call ${isError ? 'failed' : 'finished'}, and its result exceeds ${limits.valueBytes} bytes; return a resource link instead`
        return { kind: 'error', error: failure(isError ? 'tool-error' : 'too-large', message), ms }
      }
      if (typeof result !== 'string') await blobs.write(blobKey(run, result), text)
      if (!isError) return { kind: 'result', result, ms }
      const error = failure('tool-error', textOf(parseObject(outcome.result)) || 'the tool returned isError')
      return { kind: 'error', error, result, ms }
    }
    case 'error': {
      const error = failure('server-error', String(jsonScalarAt(outcome.error, 'message')))
      const rpcCode = jsonScalarAt(outcome.error, 'code')
      return { kind: 'error', error, ms, ...(typeof rpcCode === 'number' && { rpcCode }) }
    }
    case 'not-sent':
    case 'rejected':
      // A model request has failed, which `retry` decides on.
      if (outcome.error.code === 'generation-failed')
        return {
          kind: 'error',
          error: failure(outcome.error.code, outcome.error.message),
          ms,
          retryAfterMs: outcome.error.retryAfterMs,
        }
      return notSent(outcome.error)
    case 'unknown': {
      const { code, message, details } = outcome.error
      // Nothing ran, but the step must not go on as if its state were there.
      if (isLostStateRefusal(outcome)) {
        const refusal = { kind: 'error', error: failure('server-error', message), ms } as const
        const isSessionLost = hasReason(outcome.error, 'session-lost')
        return isSessionLost ? { ...refusal, isSessionLost } : { ...refusal, isProcessLost: true }
      }
      const limit = details?.['limit']
      return { kind: 'unknown', error: failure(code, message), ms, ...(typeof limit === 'string' && { limit }) }
    }
    case 'cancelled':
    case 'left':
      return lost('the executing node ended the call')
  }
}
