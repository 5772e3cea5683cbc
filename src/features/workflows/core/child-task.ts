/**
 * Advances a task whose step has `workflow`. It starts a child run and waits for it, stops it when the parent stops,
 * and rolls it back as the task's compensation.
 */
import { lostStatePhrase } from '../../../model/failure-phrases.ts'
import type { ChildWorkflowAction } from '../definition/step.ts'
import type { Failure, NewRun } from '../state/records.ts'
import { taskKey } from '../base/task-key.ts'
import type { Draft, TaskRef } from './draft.ts'
import type { ChildOutcome } from './ports.ts'
import { delay, retryOrFail } from './tool-task.ts'
import { withInheritedMasking } from './redacted-data/masked-data.ts'

export function advanceChild(draft: Draft, ref: TaskRef<ChildWorkflowAction>): void {
  const { key } = ref
  if (draft.get(key).status === 'delayed') {
    if (draft.isStopping) return draft.finish(ref, 'cancelled')
    if (!draft.isDue(key, draft.get(key).wakeAt ?? 0) || draft.hold(key)) return
    launchChild(draft, ref)
  }
  const { child = '', isChildStopped, wakeAt = Infinity } = draft.get(key)
  draft.watch({ kind: 'child', task: key, run: child })
  if (isChildStopped && !draft.abandoned.has(key)) return
  if (!(draft.isStopping || draft.isDue(key, wakeAt)) || draft.hold(key)) return
  draft.abandoned.delete(key)
  const kind = draft.isStopping && draft.progress.stop === 'failed' ? 'abort' : 'cancel'
  draft.addChild({ run: child, request: { kind, isOverdue: draft.hasTimedOut || undefined } })
  draft.update(ref, { isChildStopped: true })
}

/** A child that exists already is retried in place, so its finished steps do not run again. */
function launchChild(draft: Draft, ref: TaskRef<ChildWorkflowAction>): void {
  const { timeoutMs } = ref.action
  const { child: existing, input = '{}', attempts = 0 } = draft.get(ref.key)
  const action =
    existing === undefined
      ? newChild(draft, ref, draft.read(input))
      : { run: existing, request: draft.ports.reopenChild(existing, 'retry') }
  draft.addChild(action)
  const child = 'spec' in action ? action.spec.id : action.run
  const wakeAt = timeoutMs === null ? undefined : draft.now + timeoutMs
  draft.update(ref, {
    status: 'waiting',
    child,
    attempts: attempts + 1,
    wakeAt,
    isChildStopped: undefined,
    isChildRejected: undefined,
  })
}

function newChild(draft: Draft, ref: TaskRef<ChildWorkflowAction>, inputs: unknown): NewRun {
  return withInheritedMasking(draft, ref, draft.ports.prepareChild(ref.action.workflow, inputs), inputs)
}

export function startChildRollback(draft: Draft, ref: TaskRef): void {
  const { child = '', error } = draft.get(taskKey(ref.path, ref.item))
  // The child's own failed compensation is repeated only when an operator retries this run.
  const isRetry = draft.tasks.has(ref.key)
  if (isRetry || error?.code !== 'child-compensation-failed')
    draft.addChild({ run: child, request: draft.ports.reopenChild(child, 'rollback') })
  draft.update(ref, { status: 'waiting', child, startedAt: draft.now })
}

/** Finishes or retries the task after its child run has ended. A null outcome means that there is no such run. */
export function recordChildOutcome(draft: Draft, ref: TaskRef, outcome: ChildOutcome): void {
  if (outcome === null) return delay(draft, ref, 100, { child: undefined })
  const { child, isChildStopped } = draft.get(ref.key)
  const { status, outputs, maskedBy } = outcome
  const cause = outcome.error === undefined ? '' : `: ${outcome.error.message}`
  const error = { code: `child-${status}`, message: `child run ${child} ended as ${status}${cause}` }
  // A cancelled child would be replaced by a new one, which starts from its first step.
  const isUnrepeatable = outcome.hasUnrepeatableTask || status === 'cancelled'
  if (isUnrepeatable) draft.update(ref, { isUnrepeatable })
  if (outcome.isInDoubt && !ref.isCompensation) draft.update(ref, { isInDoubt: true })
  if (outcome.isRejected) draft.update(ref, { isChildRejected: true })
  if (status === 'compensation-failed') draft.fail(ref, error)
  else if (ref.isCompensation) draft.finish(ref, status === 'failed' ? 'skipped' : 'succeeded')
  else if (status === 'succeeded')
    draft.finish(ref, 'succeeded', {
      result: draft.ports.store(draft.read(outputs)),
      ...(maskedBy && { maskedBy }),
    })
  else if (draft.isStopping) draft.finish(ref, 'cancelled', { error })
  else if (!isUnrepeatable) retryChild(draft, ref, error)
  else if (isChildStopped)
    draft.fail(ref, { ...error, message: `child run ${child} timed out after ${ref.action.timeoutMs} ms` })
  else draft.fail(ref, error)
}

function retryChild(draft: Draft, ref: TaskRef, { code, message }: Failure): void {
  const maxAttempts = ref.action.retry.maxAttempts ?? 1
  const server = maxAttempts > 1 ? draft.ports.endedSessionOf?.(draft.get(ref.key).child ?? '') : undefined
  const isNews = server !== undefined && !message.includes(lostStatePhrase)
  const loss = isNews ? `; server ${server} ${lostStatePhrase} when the child ended` : ''
  retryOrFail(draft, ref, { code, message: message + loss }, maxAttempts)
}
