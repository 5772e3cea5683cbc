/**
 * A call's effect says whether it has changed anything: `none`, `possible` or `certain`. Normally this follows from the
 * kind of outcome. If a stage replaces the server's answer, the new answer no longer shows it, and so carries it in the
 * field `effect`. That field stays on the receiving node.
 */
import type { CallEffect } from '../../model/call-effect.ts'
import { isToolError, jsonOf, resultOutcome } from '../protocol/results.ts'
import { effectOfBlocked } from './blocked-secret.ts'
import type { Outcome } from './call.ts'
import { isLostStateRefusal } from './verdict.ts'

export type Answer = Extract<Outcome, { kind: 'result' | 'error' }>

/** A function that may replace an outcome returns `Given | Replacement`, so that it cannot drop the effect. */
export type Replacement = Answer & { readonly effect: CallEffect }

export function isAnswer(outcome: Outcome): outcome is Answer {
  return outcome.kind === 'result' || outcome.kind === 'error'
}

export function effectOfCall(outcome: Outcome): CallEffect {
  switch (outcome.kind) {
    case 'result':
      return outcome.effect ?? (isToolError(outcome) ? 'none' : 'certain')
    case 'error':
      return outcome.effect ?? effectOfBlocked(outcome.error) ?? 'none'
    case 'not-sent':
    case 'rejected':
      return 'none'
    case 'unknown':
      return isLostStateRefusal(outcome) ? 'none' : 'possible'
    case 'cancelled':
    case 'left':
      return 'possible'
  }
}

/** Copies the answer and sets its effect, without decoding a large result. */
export function withEffect(answer: Answer, effect: CallEffect): Replacement {
  return Object.assign(answer.kind === 'result' ? resultOutcome(jsonOf(answer)) : { ...answer }, { effect })
}
