/** Requests to a run. An unfinished run queues them for its owner; a finished run is reopened here, in one step. */
import { limits } from '../base/limits.ts'
import { isFinished, isGroup, tasksOf } from './records.ts'
import type { Context, Control, Progress, RetryPlan, Run, RunRequest, RunSpec, Task } from './records.ts'
import { countDefinitionUse, finishedKey, retainBlob, saveRun } from './runs.ts'
import { resetCompensation, resetSteps } from './reset.ts'
import { parseTaskKey } from '../base/task-key.ts'

export type RequestResult =
  | 'accepted'
  | 'not-found'
  | 'wrong-run-status'
  | 'wrong-step-status'
  | 'too-many-requests'
  | 'outdated-plan'

export function requestRun(
  context: Context,
  { run: id, request }: { run: string; request: RunRequest },
): RequestResult {
  const { tables } = context
  const spec = tables.specs.get(id)
  const run = tables.runs.get(id)
  if (spec === undefined || run === undefined) return 'not-found'
  if (isFinished(run)) return reopen(context, spec, run, request)
  if (request.kind === 'retry' || request.kind === 'rollback') return 'wrong-run-status'
  if (run.controls.length >= limits.pendingControls) return 'too-many-requests'
  if ('task' in request) {
    const expected = request.kind === 'resolve' ? 'unknown' : 'waiting'
    const isDecided = run.controls.some((control) => 'task' in control && control.task === request.task)
    if (isDecided || tables.tasks.get(`${id}/${request.task}`)?.status !== expected) return 'wrong-step-status'
    if ('result' in request) retainBlob(context, id, request.result)
  }
  tables.runs.set(id, { ...run, controls: [...run.controls, request] })
  // Cancelling ends an inherited pause. While steps run, the owner cancels the children instead.
  const inherited = inheritedControls[request.kind]
  if (inherited !== undefined && (request.kind !== 'cancel' || run.progress.phase !== 'steps'))
    for (const child of tables.children.values({ prefix: `${id}/` }))
      requestRun(context, { run: child, request: inherited })
  return 'accepted'
}

const inheritedControls: Partial<Record<Control['kind'], Control>> = {
  pause: { kind: 'pause' },
  resume: { kind: 'resume' },
  cancel: { kind: 'resume' },
}

function reopen(context: Context, before: RunSpec, run: Run, request: RunRequest): RequestResult {
  const { tables, time } = context
  const { id } = before
  const plan = request.kind === 'retry' ? request.plan : undefined
  if (plan !== undefined && !isCurrent(context, run, plan)) return 'outdated-plan'
  const { status, stop, error } = run.progress
  const rollingBack: Progress = { status: 'compensating', phase: 'rollback', stop: stop ?? 'failed', error }
  let progress = rollingBack

  if (request.kind === 'retry' && (status === 'failed' || status === 'compensated')) {
    for (const [key, task] of resetSteps(tasksOf(tables, id), stop === undefined ? [] : before.finallySteps, plan)) {
      if (task === null) tables.tasks.delete(`${id}/${key}`)
      else tables.tasks.set(`${id}/${key}`, task)
    }
    progress = { status: 'queued', phase: 'steps' }
  } else if (request.kind === 'rollback' || (request.kind === 'retry' && status === 'compensation-failed')) {
    resetCompensations(context, id, () => true, plan)
  } else if (request.kind === 'resolve' && request.outcome === 'succeeded' && status === 'compensation-failed') {
    const task = tables.tasks.get(`${id}/${request.task}`)
    if (task?.status !== 'failed' || !parseTaskKey(request.task).isCompensation) return 'wrong-step-status'
    tables.tasks.set(`${id}/${request.task}`, { ...task, status: 'succeeded', error: undefined })
    resetCompensations(context, id, isGroup)
  } else return 'wrong-run-status'

  tables.finished.delete(finishedKey(id, run))
  tables.unfinished.set(id, true)
  const spec = plan?.definition === undefined ? before : replaceDefinition(context, before, plan.definition)
  const reopened = {
    ...run,
    progress,
    followsLatest: plan?.followsLatest,
    epoch: run.epoch + 1,
    updatedAt: time,
    retriedAt: time,
  }
  saveRun(context, spec, reopened, progress.phase === 'steps')
  return 'accepted'
}

function isCurrent({ tables }: Context, run: Run, { epoch, definition }: RetryPlan): boolean {
  const isReplaced = definition !== undefined && tables.workflows.get(definition.workflow)?.digest !== definition.digest
  return epoch === run.epoch && !isReplaced
}

function replaceDefinition(context: Context, before: RunSpec, definition: Omit<RunSpec, 'context'>): RunSpec {
  const spec = {
    ...before,
    concurrency: undefined,
    ...(before.hasOwnSession && { hasOwnSession: undefined }),
    ...definition,
  }
  context.tables.specs.set(spec.id, spec)
  retainBlob(context, spec.id, spec.inputs)
  countDefinitionUse(context, spec.digest, 1)
  countDefinitionUse(context, before.digest, -1)
  return spec
}

function resetCompensations(
  { tables }: Context,
  id: string,
  isWanted: (task: Task) => boolean,
  plan?: RetryPlan,
): void {
  for (const [key, task] of tasksOf(tables, id))
    if (task.status === 'failed' && parseTaskKey(key).isCompensation && isWanted(task))
      tables.tasks.set(`${id}/${key}`, resetCompensation(key, task, plan))
}
