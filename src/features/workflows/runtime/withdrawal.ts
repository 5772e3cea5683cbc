/** An attempt that has waited and is still unsent can be withdrawn. The run's engine then decides about it afresh. */
import type { AttemptOutcome } from '../core/ports.ts'
import type { WorkflowTables } from '../state/records.ts'
import { failure } from './outcomes.ts'

export function withdrawn(): AttemptOutcome {
  const error = failure('overloaded', 'the call has not been sent yet')
  return { kind: 'not-sent', error, cause: 'busy', isWithdrawn: true }
}

/** Whether the run has been paused or stopped, so that the task's call should stay unsent. */
export function holdsCallsBack(tables: Pick<WorkflowTables, 'runs' | 'tasks'>, run: string, task: string): boolean {
  const progress = tables.runs.get(run)?.progress
  const isStopping = progress?.phase === 'steps' && progress.stop !== undefined
  // A stopping run still repeats a call that may have taken effect, because its rollback needs the result.
  const isInDoubt = tables.tasks.get(`${run}/${task}`)?.isInDoubt === true
  return progress?.status === 'paused' || (isStopping && !isInDoubt)
}
