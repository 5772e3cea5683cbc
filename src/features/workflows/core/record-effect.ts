/**
 * Records a task's _effect_: whether its calls have changed anything (`none`, `possible` or `certain`). Retries and
 * rollbacks depend on it. The commit of an attempt raises the effect to `possible`, and only the outcome of that
 * attempt changes this. So if no outcome arrives, it stays `possible` unless a person resolves the task. No attempt
 * lowers the effect of an earlier one.
 */
import { strongerEffect, type CallEffect } from '../../../model/call-effect.ts'
import { ownEffectOf } from '../state/effect.ts'
import type { Task } from '../state/records.ts'
import type { Draft, TaskRef } from './draft.ts'
import type { AttemptOutcome } from './ports.ts'
import type { ToolRef } from './tool-task.ts'

/** The fields to commit with an attempt. */
export function effectAtSend({ ports, spec }: Draft, { action }: ToolRef, task: Task): Partial<Task> {
  const earlier = ownEffectOf(task)
  // The tool may no longer be listed when the run's keys are settled. A child may work under its parent's key.
  const mayHaveKey = spec.memory !== undefined || spec.parent !== undefined
  const isRead = mayHaveKey && (action.model !== undefined || ports.isReadOnly?.(action.tool) === true)
  // A retry of the run drops `node`, and may change the tool.
  const wasOverwrite = task.harmlessAs === 'overwrite' && task.node !== undefined
  const keyUses = task.effect === undefined ? task.attempts : task.keyUses
  return {
    effect: strongerEffect(earlier, 'possible'),
    earlierEffect: earlier === 'none' ? undefined : earlier,
    keyUses: (keyUses ?? 0) + 1,
    harmlessAs: isRead ? 'read' : wasOverwrite ? 'overwrite' : undefined,
  }
}

export function effectOfAttempt({ action }: ToolRef, outcome: AttemptOutcome): CallEffect {
  switch (outcome.kind) {
    case 'result':
      return 'certain'
    case 'error':
      if (outcome.error.code === 'too-large') return 'certain'
      // Only `failWhen` could have told whether the blocked result was an error.
      return outcome.effect === 'certain' && action.failWhen !== null ? 'possible' : (outcome.effect ?? 'none')
    case 'unknown':
    case 'lost':
      return 'possible'
    case 'not-sent':
      return 'none'
  }
}

/** Sets the effect of the task's latest attempt. One that was committed below level 9 has no record. */
export function settleEffect(draft: Draft, ref: TaskRef, latest: CallEffect): void {
  const { effect: recorded, earlierEffect = 'none' } = draft.get(ref.key)
  const effect = strongerEffect(earlierEffect, latest)
  if (recorded === undefined || effect === recorded) return
  const { weight } = draft
  draft.update(ref, { effect })
  // The caller updates the task too, and the commit holds it only once.
  draft.weight = weight
}

/** A person has found that the calls with an unknown outcome did nothing. */
export function withKnownFailure({ effect }: Task): Partial<Task> {
  return { isInDoubt: undefined, ...(effect === 'possible' && { effect: 'none', earlierEffect: undefined }) }
}
