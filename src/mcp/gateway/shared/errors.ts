import type { JsonText } from '../../../std/json-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'

/** Maps failed calls to JSON-RPC errors. */
const codeOfOutcome = {
  'not-sent': rpcCodes.unavailable,
  rejected: rpcCodes.rejected,
  unknown: rpcCodes.outcomeUnknown,
} as const

/**
 * The error object for a call that has no answer of a server: what that said when it refused, or else our own, whose message
 * names no cause, since that is for the log.
 */
export function outcomeError(
  kind: 'not-sent' | 'rejected' | 'unknown',
  error: OperatingError,
  traceId: string,
): JsonText {
  if (error.said !== undefined) return error.said
  if (error.code === 'internal' && kind !== 'unknown') return internalError(traceId)
  const message = error.code === 'internal' ? 'the outcome of the call is unknown' : error.message
  const code = kind !== 'unknown' && error.code === 'overloaded' ? rpcCodes.overloaded : codeOfOutcome[kind]
  return rpcError(code, message, {
    code: error.code,
    retry: kind === 'unknown' ? 'outcome-unknown' : error.retry,
    ...(error.retryAfterMs === undefined ? {} : { retryAfterMs: error.retryAfterMs }),
    ...(error.details === undefined ? {} : { details: error.details }),
    traceId,
  })
}

export function internalError(traceId: string): JsonText {
  return rpcError(rpcCodes.accident, 'internal error', { code: 'internal', retry: 'never', traceId })
}

/** What becomes of a request that needs a change of its session's record. Null: that is done. */
export async function failureOf(
  change: () => Promise<void>,
): Promise<{ readonly kind: 'rejected' | 'unknown'; readonly error: OperatingError } | null> {
  try {
    await change()
    return null
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    return { kind: error.code === 'outcome-unknown' ? 'unknown' : 'rejected', error }
  }
}
