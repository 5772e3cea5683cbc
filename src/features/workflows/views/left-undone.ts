/** What a run has left to an operator: the rest of a terminated run, and a model's calls, which no rollback undoes. */
import { hasResult, hasUnrecordedEffect } from '../core/compensation.ts'
import type { RunView } from '../schemas.ts'
import type { Task } from '../state/records.ts'
import { parseTaskKey, stepNameOf, taskKey } from '../state/task-key.ts'
import type { RunSnapshot } from './run.ts'

type Entry = NonNullable<RunView['leftUndone']>[number]

const isModelWrite = ({ mayWrite, attempts = 0 }: Task): boolean => mayWrite === true && attempts > 0

/** Undefined if the run has left nothing to an operator. */
export function leftUndone(snapshot: RunSnapshot): Entry[] | undefined {
  const { isTerminated, phase, stop } = snapshot.run.progress
  if (isTerminated) return [...earlierWritesOf(snapshot), ...leftByTermination(snapshot)]
  if (phase !== 'done' || stop === undefined) return undefined
  const writes = [...snapshot.tasks].filter(
    ([key, task]) => isModelWrite(task) && !snapshot.workflow.steps.get(stepNameOf(key))?.isFinally,
  )
  const entries = [
    ...earlierWritesOf(snapshot),
    ...writes.map(([step, task]): Entry => ({ step, reason: hasResult(task) ? 'not-compensated' : 'outcome-unknown' })),
  ]
  return entries.length === 0 ? undefined : entries
}

function earlierWritesOf({ tasks, workflow }: RunSnapshot): Entry[] {
  return [...tasks].flatMap(([step, { earlierWrites }]) => {
    if (earlierWrites === undefined || workflow.steps.get(stepNameOf(step))?.isFinally) return []
    return earlierWrites.map(({ tool, hasSucceeded }): Entry => ({
      step,
      reason: hasSucceeded ? 'not-compensated' : 'outcome-unknown',
      tool,
    }))
  })
}

function leftByTermination({ run, tasks, workflow }: RunSnapshot): Entry[] {
  const needsRollback = run.progress.stop !== undefined
  const entries: Entry[] = []

  function reasonOf(key: string, task: Task): Entry['reason'] | null {
    const { step: name, item, isCompensation } = parseTaskKey(key)
    const step = workflow.steps.get(stepNameOf(key))
    const compensation = tasks.get(taskKey(name, item, true))
    if (step === undefined || isCompensation || task.items !== undefined || task.status === 'pending') return null
    if (compensation?.status === 'succeeded' || compensation?.status === 'skipped') return null
    if (hasUnrecordedEffect(task)) return 'outcome-unknown'
    if (step.isFinally || !needsRollback) return null
    const hasEffect = isModelWrite(task) || (step.compensate !== null && hasResult(task))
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
