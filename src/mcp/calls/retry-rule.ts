/**
 * Decides whether a call may be sent again after a failed attempt. A call that may have run is sent again only if its
 * tool may be repeated. A call that was refused is sent again unless that would be futile, or would leave its state
 * behind. The rule changes nothing: `Attempts` keeps the facts, and `next-action.ts` decides where and when.
 */
import { hasReason, refusalReasonOf, type RefusalReason } from '../../model/failure-reason.ts'
import type { Failure } from './attempts.ts'
import { isCausedByCaller } from './verdict.ts'

export type FailedAttempt =
  | { readonly mayHaveRun: true; readonly reason: 'state-lost' | 'caused-by-caller' | 'no-answer' }
  | { readonly mayHaveRun: false; readonly reason: RefusalReason }

export type RetryFacts = {
  /** The tool is read-only or idempotent, and the call has not used up an approval. */
  readonly isRepeatable: boolean
  /** The call must run on one given node. */
  readonly hasFixedNode: boolean
  /** The call needs the state of its session's connection. */
  readonly needsItsConnection: boolean
  /** The attempt went to the node to which the caller is pinned. */
  readonly wasOnPin: boolean
  /** That node may hold state that the others lack. */
  readonly pinKeepsState: boolean
  /** The attempt asked the node to refuse it instead of evicting another user's process. */
  readonly skippedEviction: boolean
  /** The failed attempts before this one. */
  readonly earlierFailures: number
  readonly maxAttempts: number
  readonly replicaCount: number
  /** The server has asked for a longer wait than the retry policy allows. */
  readonly isRequestedWaitTooLong: boolean
}

/** `ask-another`: the node was full, and refused only because the call asked for that. It does not count as a failure. */
export type RetryDecision = 'ask-another' | 'retry' | StopReason

export type StopReason =
  | 'no-attempts-left'
  | 'wait-too-long'
  | 'not-repeatable'
  | 'needs-its-connection'
  | 'state-lost'
  | 'caused-by-caller'
  | 'queue-timeout'
  | 'credential-required'
  | 'stays-on-pin'

export function decideRetry(attempt: FailedAttempt, facts: RetryFacts): RetryDecision {
  const { mayHaveRun, reason } = attempt
  if (reason === 'no-slot' || (reason === 'no-capacity' && facts.skippedEviction)) return 'ask-another'
  if (facts.hasFixedNode || facts.earlierFailures + 1 >= attemptsMax(attempt, facts)) return 'no-attempts-left'
  if (facts.isRequestedWaitTooLong) return 'wait-too-long'

  if (mayHaveRun) {
    if (!facts.isRepeatable) return 'not-repeatable'
    if (facts.needsItsConnection) return 'needs-its-connection'
    return reason === 'no-answer' ? 'retry' : reason
  }
  if (reason === 'queue-timeout' || reason === 'credential-required') return reason
  // The pinned replica is alive, and holds state that another replica would lack.
  const isPinAlive = reason === 'server-failed' || (reason === 'queue-full' && facts.pinKeepsState)
  return facts.wasOnPin && isPinAlive ? 'stays-on-pin' : 'retry'
}

export function failedAttemptOf(failure: Failure): FailedAttempt {
  if (failure.kind !== 'unknown') return { mayHaveRun: false, reason: refusalReasonOf(failure.error) }
  if (hasReason(failure.error, 'state-lost')) return { mayHaveRun: true, reason: 'state-lost' }
  return { mayHaveRun: true, reason: isCausedByCaller(failure) ? 'caused-by-caller' : 'no-answer' }
}

/**
 * A personal server that fails to start for one account still counts as ready. With the usual limit, that user would
 * always try the same few nodes, so allow an attempt for each replica.
 */
function attemptsMax({ reason }: FailedAttempt, { maxAttempts, replicaCount }: RetryFacts): number {
  const triesAll = maxAttempts > 1 && reason === 'account-did-not-start'
  return triesAll ? Math.max(maxAttempts, Math.min(replicaCount, nodesAskedMax)) : maxAttempts
}

/** How many nodes one call asks for a free slot, for capacity, or to start its account. */
export const nodesAskedMax = 8
