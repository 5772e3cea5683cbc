/**
 * Builds the outcome of a request that got no usable response. The kind matters: after `not-sent`, another replica may
 * be tried, but after `unknown` the request may have run. A `clause` is the cause, worded to follow the server's name.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import { crowdedOut } from '../../calls/transit-limit.ts'
import { describeStatus, errorStatusOf, withErrorStatus, type ErrorStatus } from '../../../model/requested-wait.ts'

type Unanswered<Kind> = { readonly kind: Kind; readonly error: OperatingError }

/** The request provably never reached the server, so another replica may be tried. */
export function notSent(server: string, clause: string): Unanswered<'not-sent'> {
  const error = new OperatingError('server-unavailable', `server ${server} ${clause}`, { retry: 'elsewhere' })
  return { kind: 'not-sent', error }
}

/** Marks the error of a call whose process did not start, for the warning of failing calls. */
export function asFailedStart({ code, message, retry, retryAfterMs, said, details }: OperatingError): OperatingError {
  const wait = retryAfterMs !== undefined && { retryAfterMs }
  return new OperatingError(code, message, { retry, ...wait, said, details: { ...details, didNotStart: true } })
}

/** The server may have executed the request. */
export function unknownOutcome(server: string, clause: string): Unanswered<'unknown'> {
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', `server ${server} ${clause}`) }
}

/** A status such as 503 may come from a proxy after the server has executed the request. */
export function failedWithStatus(server: string, response: ErrorStatus, advice = ''): Unanswered<'unknown'> {
  const message = `server ${server} answered with ${describeStatus(response)}${advice}`
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', message, withErrorStatus(response)) }
}

/** The HTTP response that ended a request, if its status did. */
export function errorStatusIn({ error }: { readonly kind: string; readonly error?: unknown }): ErrorStatus | null {
  return error instanceof OperatingError ? errorStatusOf(error) : null
}

/** The server has answered, so it has probably executed the request. */
export function malformedResponse(server: string, fault: string, request?: string): Unanswered<'unknown'> {
  return unknownOutcome(server, `sent a malformed response${request === undefined ? '' : ` to ${request}`}: ${fault}`)
}

/** An HTTP response ended, and held no answer. `unreadType` is the media type of a body that was not read. */
export function withoutResult(
  server: string,
  { unreadType }: { readonly unreadType?: string },
): Unanswered<'unknown'> & { readonly isComplete?: true } {
  if (unreadType === undefined)
    return { ...unknownOutcome(server, 'ended its response without a result'), isComplete: true }
  const type = /^[\w.+-]{1,40}\/[\w.+-]{1,40}$/.test(unreadType) ? unreadType : 'missing'
  return malformedResponse(server, `its content type is ${type}, not application/json or text/event-stream`)
}

/** A limit of this node ended an HTTP response. */
export function cutShort(server: string, end: { reason: string; isCrowdedOut?: true }): Unanswered<'unknown'> {
  if (end.isCrowdedOut) return crowdedOut(`the response of server ${server} was dropped`)
  return oversized(server, `exceeded messageBytesMax (${end.reason})`)
}

/** The server responded, but the response exceeded the size limit. */
export function oversized(server: string, clause: string): Unanswered<'unknown'> {
  const details = { limit: 'messageBytesMax' }
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', `server ${server} ${clause}`, { details }) }
}

export function keyEnded(server: string): Unanswered<'rejected'> {
  const message = `server ${server} has a process for each key, and the key of this run has ended; start the run or apply the workflow again with "quorate workflow apply"`
  return { kind: 'rejected', error: new OperatingError('denied', message) }
}
