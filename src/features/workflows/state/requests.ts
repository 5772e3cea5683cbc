/** Requests to a run. An unfinished run queues them for its owner; a finished run is reopened here, in one step. */
import { limits } from '../limits.ts'
import { isFinished, isGroup, tasksOf } from './records.ts'
import type { Context, Control, Progress, RetryPlan, Run, RunRequest, RunSpec, Task } from './records.ts'
import { countDefinitionUse, finishedKey, retainBlob, saveRun } from './runs.ts'
import { enclosingOf, lineageOf, parseTaskKey, stepNameOf, taskKey } from './task-key.ts'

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
  const [spec, run] = [tables.specs.get(id), tables.runs.get(id)]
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
    resetSteps(context, before, stop !== undefined, plan)
    progress = { status: 'queued', phase: 'steps' }
  } else if (request.kind === 'rollback' || (request.kind === 'retry' && status === 'compensation-failed')) {
    resetCompensations(context, id, () => true)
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

function resetCompensations({ tables }: Context, id: string, isWanted: (task: Task) => boolean): void {
  for (const [key, task] of tasksOf(tables, id))
    if (task.status === 'failed' && parseTaskKey(key).isCompensation && isWanted(task))
      tables.tasks.set(`${id}/${key}`, resetKeepingResult(task))
}

/** Steps that did not finish run again under the same idempotency key, and steps that were undone under a new one. */
function resetSteps(
  { tables }: Context,
  { id, finallySteps }: RunSpec,
  repeatsFinally: boolean,
  plan?: RetryPlan,
): void {
  const tasks = tasksOf(tables, id)
  const repeated = new Set(repeatsFinally ? finallySteps : [])
  const [stale, settled, removed] = [new Set(plan?.stale), new Set(plan?.settled), new Set(plan?.removed)]
  const reopened = new Set(plan?.reopened)
  // Steps in a block are kept by the position of their item, so even a stale block must still compare its list.
  const blocksWithKeptSteps = new Set(
    [...settled].flatMap((path) => lineageOf(enclosingOf(path))).map((key) => parseTaskKey(key).step),
  )
  for (const step of stale) if (!tasks.has(step)) tasks.set(step, { status: 'pending' })
  for (const [key, task] of tasks) {
    const { step, item, isCompensation } = parseTaskKey(key)
    const compensation = tasks.get(taskKey(step, item, true))
    const stored = `${id}/${key}`
    // A `forEach` step compares its new list with the earlier one.
    const input = task.items === undefined ? undefined : task.input
    // What the plan says of a step also holds for its parts.
    const isIn = (steps: ReadonlySet<string>): boolean =>
      lineageOf(key).some((each) => steps.has(parseTaskKey(each).step))
    if (isCompensation || removed.has(stepNameOf(key))) tables.tasks.delete(stored)
    else if (isIn(settled) || settled.has(key)) continue
    else if (isIn(stale))
      tables.tasks.set(stored, {
        ...resetStale(task, compensation !== undefined || isIn(repeated)),
        ...withEarlierWrite(task),
        ...(blocksWithKeptSteps.has(key) && { input }),
      })
    // A child that rolled itself back is retried in place, so that its finished steps are kept.
    else if (compensation?.child !== undefined) tables.tasks.set(stored, reset(task))
    else if (compensation !== undefined || isIn(repeated))
      tables.tasks.set(stored, {
        ...reset(task),
        ...withEarlierWrite(task),
        input,
        round: (task.round ?? 0) + 1,
        child: undefined,
      })
    else if (task.status === 'failed' || task.status === 'cancelled' || reopened.has(key))
      tables.tasks.set(stored, resetKeepingResult(task))
  }
}

/** A call that failed keeps its idempotency key unless its arguments change, because it may have taken effect. */
function resetStale(task: Task, isRepeated: boolean): Task {
  const isFailedCall = task.status !== 'succeeded' && task.node !== undefined && task.child === undefined
  if (isFailedCall && !isRepeated) return reset(task)
  return { ...reset(task), input: undefined, round: (task.round ?? 0) + 1, child: undefined }
}

/** The call has had its effect, and only its result is still to be judged. */
function resetKeepingResult(task: Task): Task {
  return task.isUnjudged ? { ...reset(task), result: task.result, isUnjudged: true } : reset(task)
}

/** Nothing undoes a model's call, so the run remembers it when a new conversation takes over its key. */
function withEarlierWrite({
  mayWrite,
  tool = '',
  attempts = 0,
  status,
  earlierWrites = [],
}: Task): Pick<Task, 'earlierWrites'> {
  if (mayWrite !== true || attempts === 0) return {}
  return { earlierWrites: [...earlierWrites, { tool, hasSucceeded: status === 'succeeded' }] }
}

function reset(task: Task): Task {
  const { input, attempts, polls, round, server, callMs, bytesReceived } = task
  // A cancelled run cannot be retried, so the step gets a new child.
  const child = task.error?.code === 'child-cancelled' ? undefined : task.child
  const files = task.fileRequest && { fileRequest: task.fileRequest }
  const mark = task.isPrivate && { isPrivate: task.isPrivate }
  const writes = task.earlierWrites && { earlierWrites: task.earlierWrites }
  return {
    status: 'pending',
    input,
    attempts,
    polls,
    round,
    child,
    server,
    callMs,
    bytesReceived,
    ...files,
    ...mark,
    ...writes,
  }
}
