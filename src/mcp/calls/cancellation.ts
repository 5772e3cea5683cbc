import { asJsonText, jsonScalarAt, type JsonText } from '../../std/json/json-text.ts'

/**
 * Returns the params of the client's cancellation notification, which travel as the signal's reason so that the server
 * receives them. Returns null if the call was aborted without such a notification.
 */
export function cancellationOf({ reason }: AbortSignal): JsonText | null {
  return typeof reason === 'string' ? asJsonText(reason) : null
}

/** The signal's reason if a stateless client has closed its response in an orderly way, which is how it cancels. */
export const closedByClient = Symbol('closed by the client')

/**
 * Whether the client has said that it no longer wants the call. A lost connection, an ended session and a stopping node
 * do not say that. Nor does a timeout, although the SDKs report it with a cancellation.
 */
export function isExplicitCancellation(signal: AbortSignal): boolean {
  const params = cancellationOf(signal)
  if (params === null) return signal.reason === closedByClient
  return !/timed out|timeout/i.test(String(jsonScalarAt(params, 'reason')))
}
