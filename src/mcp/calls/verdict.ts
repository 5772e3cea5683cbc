/**
 * Routing avoids replicas that fail, so it must know whether a failed attempt is the replica's fault. `failure` says
 * that it is. `provokable` is a failure that a caller could have caused on purpose, and `neutral` says nothing about
 * the replica.
 */
import { meansOutage } from '../../model/server/http-api.ts'
import { questionLimit } from '../../model/server/questions.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import { errorStatusOf } from '../../model/requested-wait.ts'
import { hasReason } from '../../model/failure-reason.ts'
import { jsonScalarAt } from '../../std/json/json-text.ts'
import { isWork } from '../routing/demand.ts'
import type { AttemptVerdict } from '../routing/pool.ts'
import type { Call, Outcome } from './call.ts'
import { isToolError } from '../protocol/results.ts'
import { transitLimit } from './transit-limit.ts'

/** `configuredMs` is the operator's timeout for the call. */
export function verdictOf(
  call: Call,
  outcome: Outcome,
  durationMs: number,
  configuredMs: number,
  isApi = false,
): AttemptVerdict {
  if (!isWork(call.method)) return 'neutral'
  switch (outcome.kind) {
    case 'result':
      return isToolError(outcome) ? 'tool-error' : 'success'
    case 'error':
      return jsonScalarAt(outcome.error, 'code') === internalError ? 'provokable' : 'success'
    case 'unknown': {
      if (isCausedByCaller(outcome) || isLostStateRefusal(outcome) || outcome.error.details?.['wasStopped'] === true)
        return 'neutral'
      const status = isApi ? errorStatusOf(outcome.error)?.status : undefined
      if (status !== undefined && !meansOutage(status)) return 'provokable'
      return hasReason(outcome.error, 'queue-timeout') || isShortenedTimeout(call, durationMs, configuredMs)
        ? 'provokable'
        : 'failure'
    }
    // A refusal costs the caller no time and may concern only this client, so it must not shut out the last replica.
    case 'not-sent':
      return outcome.error.code === 'server-unavailable' ? 'provokable' : 'neutral'
    case 'rejected':
      return outcome.error.code === 'server-failed' && outcome.error.said === undefined ? 'provokable' : 'neutral'
    case 'cancelled':
    case 'left':
      return 'neutral'
  }
}

/**
 * Whether the call was refused unsent, to tell its client that the server's process was replaced and its state is lost.
 * The client may send the same call again.
 */
export function isLostStateRefusal(outcome: Outcome): boolean {
  return outcome.kind === 'unknown' && outcome.error.details?.['wasSent'] === false
}

/** Whether the call has used up a timeout that was shorter than the operator's. */
export function isShortenedTimeout({ timeoutMs }: Call, durationMs: number, configuredMs: number): boolean {
  return timeoutMs !== null && timeoutMs < configuredMs && durationMs >= timeoutMs - timerSlackMs
}

/**
 * The response met a limit of a node, the session ended, a checkpoint failed or a question was dismissed. The replica is
 * not at fault, and the node does not repeat the call.
 */
export function isCausedByCaller({ error }: { readonly error: OperatingError }): boolean {
  // `sessionEndedError` is recognized by its message, because it may have come from another node.
  const { limit, volume } = error.details ?? {}
  if (limit === 'messageBytesMax' || limit === transitLimit || limit === questionLimit || volume !== undefined)
    return true
  return error.message.startsWith('the session has ended')
}

const internalError = -32_603
const timerSlackMs = 2
