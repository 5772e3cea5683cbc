import { asJsonText, type JsonText } from '../../std/json-text.ts'
import type { Signal } from '../../std/signal.ts'

/**
 * Returns the params of the client's cancellation notification, which travel as the signal's reason so that the server
 * receives them. Returns null if the call was aborted without such a notification.
 */
export function cancellationOf({ reason }: Signal): JsonText | null {
  return typeof reason === 'string' ? asJsonText(reason) : null
}
