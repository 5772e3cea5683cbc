/** What a run has left to an operator: the rest of a terminated run, and a model's calls, which no rollback undoes. */
import { effectOf, hasResult, mayBeInPlace } from '../state/effect.ts'
import type { RunView } from '../api/schemas.ts'
import type { Task } from '../state/records.ts'
import { parseTaskKey, stepNameOf } from '../base/task-key.ts'
import type { RunSnapshot } from './run.ts'

type Entry = NonNullable<RunView['leftUndone']>[number]

const reasons = { certain: 'not-compensated', possible: 'outcome-unknown' } as const

/** Undefined if the run has left nothing to an operator. */
export function leftUndone(snapshot: RunSnapshot): Entry[] | undefined {
  const { isTerminated, phase, stop } = snapshot.run.progress
  if (isTerminated) return [...earlierWritesOf(snapshot), ...leftByTermination(snapshot)]
  if (phase !== 'done' || stop === undefined) return undefined
  const { tasks, workflow } = snapshot
  const entries = earlierWritesOf(snapshot)
  for (const [step, { mayWrite }] of tasks) {
    if (!mayWrite || workflow.steps.get(stepNameOf(step))?.isFinally) continue
    const effect = effectOf(tasks, step)
    if (mayBeInPlace(effect)) entries.push({ step, reason: reasons[effect] })
  }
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
    const { isCompensation } = parseTaskKey(key)
    const step = workflow.steps.get(stepNameOf(key))
    const effect = effectOf(tasks, key)
    if (step === undefined || isCompensation || task.items !== undefined || task.status === 'pending') return null
    if (effect === 'undone') return null
    if (effect === 'possible') return reasons.possible
    // Nothing else shows that a call whose result was too large has taken effect.
    if (effect === 'certain' && !hasResult(task) && task.isUnrepeatable) return reasons.certain
    if (step.isFinally || !needsRollback) return null
    const hasEffect = effect === 'certain' && (task.mayWrite === true || step.compensate !== null)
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
