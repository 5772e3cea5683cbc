import { OperatingError } from '../../model/operating-error.ts'

/**
 * The error for calls in flight when their session ends. Their caller did not cancel them, so it needs a response, or
 * it would wait until its own timeout.
 */
export const sessionEndedError = new OperatingError(
  'outcome-unknown',
  'the session has ended, so its call was cancelled; the call may have run',
)

export const sessionEndedUnsentError = new OperatingError(
  'cancelled',
  'the session has ended, so its call was not sent',
)
