/** Decides what a rollback must undo, including steps that did not succeed but may have taken effect. */
import type { Failure, Progress, Task } from '../state/records.ts'
import { localNameOf, parseTaskKey, pathIn, taskKey } from '../state/task-key.ts'
import type { Draft, TaskRef } from './draft.ts'

/**
 * A job that answered a poll exists, even if it never finished. So does the effect of a call whose files are
 * incomplete.
 */
export const hasResult = ({ status, polls, result, files }: Task): boolean =>
  status === 'succeeded' || files !== undefined || (polls !== undefined && result !== undefined)

/** A request that is too large fails with the same code, but is repeatable because it was never sent. */
const hadOversizedResult = (task: Task): boolean => task.isUnrepeatable === true && task.error?.code === 'too-large'

export const hasUnrecordedEffect = (task: Task): boolean =>
  !hasResult(task) && (task.isInDoubt ?? hadOversizedResult(task))

export function needsCompensation(draft: Draft, ref: Pick<TaskRef, 'step' | 'path'>, item: number | null): boolean {
  const key = taskKey(ref.path, item)
  const task = draft.get(key)
  const { items, child, startedAt } = task
  if (items !== undefined) return Array.from({ length: items }).some((_, index) => needsCompensation(draft, ref, index))
  if (ref.step.action.kind === 'block')
    return ref.step.parts.some((step) =>
      needsCompensation(draft, { step, path: pathIn(key, localNameOf(step.name)) }, null),
    )
  if (ref.step.compensate === null)
    return child !== undefined && startedAt !== undefined && draft.ports.needsRollback(child)
  return hasResult(task) || hasUnrecordedEffect(task)
}

/** Why the compensating call must not be made, or null if it may. */
export function compensationObstacle(draft: Draft, { key, path, item, action }: TaskRef): Failure | null {
  const task = draft.get(taskKey(path, item))
  if (hasResult(task)) return null
  const { variables, steps } = action.input
  if (variables.has('output') || variables.has('result') || variables.has('text') || steps.has(localNameOf(path)))
    return {
      code: 'result-missing',
      message: `the step may have taken effect, but its compensation needs the missing result; undo it by hand, then resolve "${key}" as succeeded`,
    }
  // Undoing a call that never happened or is still running can do harm, so an operator must ask for it.
  const isRetry = draft.tasks.has(key)
  if (isRetry || hadOversizedResult(task)) return null
  return {
    code: 'outcome-unknown',
    message: `the step may have taken effect; retry the run to compensate it, or resolve "${key}" as succeeded if nothing is left to undo`,
  }
}

/** Whether a finished run that did not succeed may have left an effect that its own rollback does not account for. */
export function isRunInDoubt({ status, stop }: Progress, tasks: ReadonlyMap<string, Task>): boolean {
  if (status === 'succeeded') return false
  // Without `stop`, only a `finally` step failed, and nothing was rolled back.
  if (status === 'compensation-failed' || stop === undefined) return true
  return [...tasks].some(([key, task]) => {
    const { step, item } = parseTaskKey(key)
    return hasUnrecordedEffect(task) && tasks.get(taskKey(step, item, true))?.status !== 'succeeded'
  })
}
