/**
 * Decides what a call does next: it is sent, it waits, or its caller gets an answer. These functions change nothing and
 * wait for nothing. `call-driver.ts` performs the action, and then asks again.
 *
 * Choosing a replica advances the load balancer, so a call must not choose one that it will not use. The decision
 * therefore has two parts, one before the choice and one after it.
 */
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Random } from '../../std/random.ts'
import type { NodeTarget } from '../routing/router.ts'
import type { View } from '../routing/view.ts'
import type { Attempts, Failure } from './attempts.ts'
import type { Call, Outcome } from './call.ts'
import { unroutedOutcome } from './pinned-node.ts'

export type Action =
  | { readonly kind: 'answer'; readonly outcome: Outcome }
  | SendAction
  /** Wait for a new link to the node that holds the caller's state. */
  | { readonly kind: 'wait-for-pin'; readonly node: NodeId; readonly limitMs: number }
  /** Wait for a node that is connected but not responding. */
  | { readonly kind: 'wait-for-node'; readonly node: NodeId; readonly limitMs: number }
  /** Wait for a replica to start, or to be replaced. */
  | { readonly kind: 'wait-for-replica'; readonly delayMs: number }
  /** Wait before a retry. If the server's retry budget is used up, answer with `failure` instead. */
  | { readonly kind: 'back-off'; readonly delayMs: number; readonly failure: Failure }

export type SendAction = {
  readonly kind: 'send'
  readonly target: NodeTarget
  /** The call could not be retried if the node has frozen. So ping the node first, unless it was heard just now. */
  readonly needsPing: boolean
}

/** What the driver knows when it asks for an action. Times are on the monotonic clock. */
export type Round = {
  readonly call: Call
  readonly isFirst: boolean
  /** When the call arrived. */
  readonly startedAt: number
  readonly nowMs: number
  /** The time until the call's own timeout. Infinity if it has none. */
  readonly leftMs: number
  /** The call is pinned to a node that is unreachable, or for which earlier calls are still waiting. */
  readonly isPinBlocked: boolean
  /** The node for whose link the call has already waited. */
  readonly awaitedPin: NodeId | undefined
}

export type DecisionPorts = { readonly view: Pick<View, 'isUnresponsive'>; readonly random: Random }

/** No further attempt starts with less time left. */
const attemptLeastMs = 50
const replicaPollMs = 100

/** Returns null if a replica should be chosen now. */
export function actionBeforeChoice({ affinity, failure }: Attempts, round: Round): Action | null {
  const pin = affinity?.pin
  const mustWaitForPin = pin !== undefined && round.isPinBlocked && pin !== round.awaitedPin
  if (mustWaitForPin) return { kind: 'wait-for-pin', node: pin, limitMs: longestWaitMs(round) }

  const isOutOfTime = round.leftMs < attemptLeastMs
  if (failure !== null && isOutOfTime) return answer(failure)
  return null
}

/** `choice` is the replica that the router chose, or its reason for choosing none. */
export function actionAfterChoice(
  attempts: Attempts,
  round: Round,
  choice: NodeTarget | OperatingError,
  { view, random }: DecisionPorts,
): Action {
  if (choice instanceof OperatingError) return actionWithoutReplica(attempts, round, choice)

  const { node, replica } = choice
  const { failure } = attempts
  if (failure !== null) {
    if (attempts.isKnownGone(replica, round.nowMs)) return waitForReplica
    if (attempts.needsBackoff(node)) return actionBeforeRetry(attempts, round, failure, random)
  }
  if (view.isUnresponsive(node)) return { kind: 'wait-for-node', node, limitMs: longestWaitMs(round) }
  return { kind: 'send', target: choice, needsPing: !attempts.canRetryIfNodeFreezes }
}

/**
 * The answer to a call whose wait has ended with `outcome`. If an earlier attempt may have run, the caller must not be
 * told that the call was refused or never sent.
 */
export function answerAfterWait({ failure }: Attempts, outcome: Outcome): Outcome {
  const mayHaveRun = failure?.kind === 'unknown'
  return mayHaveRun && outcome.kind !== 'cancelled' ? failure : outcome
}

function actionWithoutReplica(attempts: Attempts, round: Round, error: OperatingError): Action {
  if (attempts.expectsReplica(error, round) && hasTimeToWait(round, replicaPollMs)) return waitForReplica

  // The router's error says why there is no replica, which tells the caller more than `not-here` does.
  const { failure, affinity } = attempts
  const hasUsefulFailure = failure !== null && failure.error.code !== 'not-here'
  return answer(hasUsefulFailure ? failure : unroutedOutcome(round.call, affinity, error))
}

function actionBeforeRetry(attempts: Attempts, round: Round, failure: Failure, random: Random): Action {
  const delayMs = attempts.backoffMs(random)
  const mayRetry = attempts.mayRetryAfterBackoff && hasTimeToWait(round, delayMs)
  return mayRetry ? { kind: 'back-off', delayMs, failure } : answer(failure)
}

/** Whether there would still be time for an attempt after the wait. */
function hasTimeToWait({ leftMs }: Round, delayMs: number): boolean {
  return leftMs >= delayMs + attemptLeastMs
}

function longestWaitMs({ leftMs }: Round): number {
  return leftMs - attemptLeastMs
}

function answer(outcome: Outcome): Action {
  return { kind: 'answer', outcome }
}

const waitForReplica: Action = { kind: 'wait-for-replica', delayMs: replicaPollMs }
