import { asJsonText, toJsonText, withJsonMember } from '../../std/json/json-text.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { httpStatus } from '../../model/http-status.ts'
import type { HttpErrorStatus } from '../../model/http-status.ts'

/** An error response. An internal error reveals only the trace id under which its cause is logged. */
export type ErrorAnswer = {
  readonly status: HttpErrorStatus
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

export function answerError(thrown: unknown, traceId: string): ErrorAnswer {
  const error = isInternalError(thrown)
    ? new OperatingError('internal', 'internal error; search the node log for the traceId')
    : thrown
  const status = httpStatus[error.code]
  // A 503 was never applied, so a retry is always safe.
  const retry = status === 503 && error.retry === 'never' ? 'after' : error.retry
  const retryAfterMs = status === 503 ? (error.retryAfterMs ?? retryAfterDefaultMs) : error.retryAfterMs
  const { code, message, details, said } = error
  const fields = toJsonText({ code, message, retry, retryAfterMs, details, traceId })
  return {
    status,
    headers: {
      'content-type': 'application/json',
      ...(retryAfterMs === undefined ? {} : { 'retry-after': String(Math.max(1, Math.ceil(retryAfterMs / 1000))) }),
    },
    body: `{"error":${said === undefined ? fields : withJsonMember(fields, 'details', asJsonText(`{"error":${said}}`))}}`,
  }
}

/** Whether the cause must be hidden from the client. */
export function isInternalError(thrown: unknown): thrown is Exclude<unknown, OperatingError> {
  return !(thrown instanceof OperatingError) || thrown.code === 'internal'
}

const retryAfterDefaultMs = 1000
