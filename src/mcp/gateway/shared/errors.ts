import type { JsonText } from '../../../std/json/json-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'

/** Maps failed calls to JSON-RPC errors. */
const codeOfOutcome = {
  'not-sent': rpcCodes.unavailable,
  rejected: rpcCodes.rejected,
  unknown: rpcCodes.outcomeUnknown,
} as const

/**
 * The error object for a call without a server response. It is the server's own error if it sent one with its refusal.
 * The cause of an internal error goes only to the log.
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
  return rpcError(rpcCodes.nodeInternalError, 'internal error', { code: 'internal', retry: 'never', traceId })
}

/** Runs a change to a session record. Returns the request's outcome if it fails, and null if it succeeds. */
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

export const abandonedError = new OperatingError(
  'stopped',
  'the node stopped during the call; it may have been executed',
)
