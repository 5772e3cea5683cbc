/** What a terminated run would still have done, for the operator who now has to do it. */
import { hasResult, hasUnrecordedEffect } from '../core/compensation.ts'
import type { RunView } from '../schemas.ts'
import type { Task } from '../state/records.ts'
import { parseTaskKey, taskKey } from '../state/task-key.ts'
import type { RunSnapshot } from './run.ts'

type Entry = NonNullable<RunView['leftUndone']>[number]

export function leftUndone({ run, tasks, workflow }: RunSnapshot): Entry[] {
  const needsRollback = run.progress.stop !== undefined
  const entries: Entry[] = []

  function reasonOf(key: string, task: Task): Entry['reason'] | null {
    const { step: name, item, isCompensation } = parseTaskKey(key)
    const step = workflow.steps.get(name)
    const compensation = tasks.get(taskKey(name, item, true))
    if (step === undefined || isCompensation || task.items !== undefined || task.status === 'pending') return null
    if (compensation?.status === 'succeeded' || compensation?.status === 'skipped') return null
    if (hasUnrecordedEffect(task)) return 'outcome-unknown'
    if (step.isFinally || !needsRollback) return null
    const hasEffect = step.compensate !== null && hasResult(task)
    // A child that failed has rolled itself back, unless its own compensation failed.
    const hasChild =
      task.child !== undefined && (task.status !== 'failed' || task.error?.code === 'child-compensation-failed')
    return hasEffect || hasChild ? 'not-compensated' : null
  }

  for (const [step, task] of tasks) {
    const reason = reasonOf(step, task)
    if (reason !== null) entries.push({ step, reason, childRun: task.child })
  }
  const listed = new Set(entries.map(({ step }) => step))
  for (const step of workflow.edges.finally.keys())
    if (['pending', 'cancelled'].includes(tasks.get(step)?.status ?? 'pending') && !listed.has(step))
      entries.push({ step, reason: 'not-run' })
  return entries
}
