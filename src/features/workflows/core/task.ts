/** Moves one task as far as it can go now. Calling this again without news changes nothing. */
import { DeliberateFailure, ValueError } from '../../../expressions/budget.ts'
import { isObject } from '../../../std/is-object.ts'
import { durationHint, durationOfText } from '../definition/duration.ts'
import { evaluateFileRequest, evaluateLocatedArguments, hasOtherInputs } from '../files/core/request.ts'
import { limits, quota } from '../limits.ts'
import { isGroup, type Failure, type FileRequest, type Payload } from '../state/records.ts'
import { partKey, taskKey } from '../state/task-key.ts'
import { ExactNumber, stringifyExact } from '../../../std/exact-json.ts'
import { advanceChild, startChildRollback } from './child-task.ts'
import { compensationObstacle, needsCompensation } from './compensation.ts'
import type { Draft, TaskRef } from './draft.ts'
import { evaluate, evaluateCondition, unexpected } from './evaluate.ts'
import { advanceTool, judgeAgain } from './tool-task.ts'

/** `succeeded` includes tasks that were skipped or had nothing to do. */
export type Verdict = 'succeeded' | 'failed' | 'cancelled'

/** Returns null while the task is open. */
export function advanceTask(draft: Draft, ref: TaskRef): Verdict | null {
  const { key, action } = ref
  if (draft.get(key).status === 'pending') {
    if (draft.isStopping) return 'cancelled'
    if (ref.isCompensation && !needsCompensation(draft, ref, ref.item)) return 'succeeded'
    if (draft.hold(key)) return null
    failOnBadValue(draft, ref, () => (ref.isCompensation ? startCompensation(draft, ref) : start(draft, ref)))
  }
  if (verdictOf(draft, key) === null && !isGroup(draft.get(key))) {
    if (action.kind === 'tool') advanceTool(draft, { ...ref, action })
    else if (action.kind === 'workflow') failOnBadValue(draft, ref, () => advanceChild(draft, { ...ref, action }))
    else advanceWait(draft, ref)
  }
  return verdictOf(draft, key)
}

export function failOnBadValue(draft: Draft, ref: TaskRef, work: () => void): void {
  try {
    work()
  } catch (error) {
    if (!(error instanceof ValueError)) throw error
    draft.fail(ref, failureOf(error))
  }
}

export function failureOf(error: ValueError): Failure {
  return { code: error instanceof DeliberateFailure ? 'failed' : 'bad-value', message: error.message }
}

export function verdictOf(draft: Draft, key: string): Verdict | null {
  const { status } = draft.get(key)
  if (status === 'skipped') return 'succeeded'
  return status === 'succeeded' || status === 'failed' || status === 'cancelled' ? status : null
}

function startCompensation(draft: Draft, ref: TaskRef): void {
  const { items } = draft.get(taskKey(ref.path, ref.item))
  if (items !== undefined) return draft.update(ref, { status: 'running', items, startedAt: draft.now })
  if (ref.action.kind === 'block') return startAction(draft, ref)
  if (ref.action.kind === 'workflow') return startChildRollback(draft, ref)
  const obstacle = compensationObstacle(draft, ref)
  if (obstacle === null) startAction(draft, ref)
  else draft.fail(ref, obstacle)
}

function start(draft: Draft, ref: TaskRef): void {
  const { step, item } = ref
  const condition = item === null ? step.when : step.whenItem
  if (condition !== null && !evaluateCondition(draft, condition, ref)) return draft.finish(ref, 'skipped')
  if (step.forEach === null || item !== null) return startAction(draft, ref)

  const list = evaluate(draft, step.forEach, ref)
  if (!Array.isArray(list)) throw unexpected(draft, 'forEach', 'a list', list)
  if (list.length > limits.items) throw new ValueError(`forEach has ${list.length} items; the limit is ${limits.items}`)
  const { itemsPerRun } = draft.spec.quota === undefined ? limits : quota
  if (draft.counts.items + list.length > itemsPerRun)
    throw new ValueError(`the run would exceed the limit of ${itemsPerRun} forEach items`)
  checkFinishedItems(draft, ref, list)
  draft.update(ref, { status: 'running', items: list.length, input: draft.ports.store(list), startedAt: draft.now })
}

/** A retry of the run keeps finished items by position, which is wrong if the list has changed under them. */
function checkFinishedItems(draft: Draft, { key, step }: TaskRef, list: readonly unknown[]): void {
  const earlier = draft.read(draft.get(key).input ?? '[]')
  // The step had no `forEach` in the run's earlier definition.
  if (!Array.isArray(earlier)) return
  // An unfinished item keeps its finished parts.
  const isKept = (item: string): boolean =>
    step.parts.length > 0 ? draft.tasks.has(item) : verdictOf(draft, item) === 'succeeded'
  const changed = earlier.findIndex(
    (item, index) => isKept(taskKey(key, index)) && stringifyExact(item) !== stringifyExact(list[index]),
  )
  if (changed !== -1)
    throw new ValueError(`item ${changed} finished before the retry and has changed since; start a new run`)
}

function startAction(draft: Draft, ref: TaskRef): void {
  const { now: startedAt } = draft
  const { kind, timeoutMs } = ref.action
  if (kind === 'block') return draft.update(ref, { status: 'running', hasParts: true, startedAt, attempts: 1 })
  const files = ref.action.kind === 'tool' ? ref.action.files : null
  const fileRequest = files === null ? undefined : evaluateFileRequest(draft, ref, files)
  const given = files === null ? evaluate(draft, ref.action.input, ref) : evaluateLocatedArguments(draft, ref)
  const value = kind === 'sleep' ? sleepMsOf(given) : given
  if ((kind === 'tool' || kind === 'pages') && !isObject(value)) throw unexpected(draft, 'arguments', 'a map', value)
  if (kind === 'sleep' && !(typeof value === 'number' && value >= 0 && value <= limits.durationMs))
    throw unexpected(draft, 'sleepMs', `${durationHint}, from 0 to ${limits.durationMs}`, value)
  const input = draft.ports.store(value)
  if (kind === 'pages' || kind === 'model') {
    // A retry of the run continues with the pages or the conversation that it has, and so with their input.
    const { input: earlier = input, attempts = 0 } = draft.get(ref.key)
    const isContinued = draft.get(partKey(ref.key, kind === 'pages' ? 'page' : 'turn', 0)).status === 'succeeded'
    const tried = isContinued ? { input: earlier, attempts: attempts + 1 } : { input, attempts: 1 }
    return draft.update(ref, { status: 'running', hasParts: true, startedAt, ...tried })
  }
  if (kind === 'value') return draft.finish(ref, 'succeeded', { result: input, startedAt, attempts: 1 })
  const { signal } = draft.get(ref.key)
  if (kind === 'signal' && signal !== undefined)
    return draft.finish(ref, 'succeeded', { input, result: signal, signal: undefined, startedAt, attempts: 1 })
  if (kind === 'sleep' || kind === 'approval' || kind === 'signal') {
    const waitMs = Math.min(typeof value === 'number' ? value : Infinity, timeoutMs ?? Infinity)
    const wakeAt = waitMs === Infinity ? undefined : startedAt + Math.ceil(waitMs)
    return draft.update(ref, { status: 'waiting', input, startedAt, wakeAt, attempts: 1 })
  }
  queueRequest(draft, ref, input, fileRequest)
}

/** Readies a task for its first attempt. */
export function queueRequest(draft: Draft, ref: TaskRef, input: Payload, fileRequest?: FileRequest): void {
  // After a retry of the run the arguments may differ. That is another request, with its own idempotency key or child.
  const { input: earlier, round = 0, fileRequest: earlierFiles, isUnjudged, result } = draft.get(ref.key)
  const isOtherRequest =
    earlier !== undefined && (identityOf(earlier) !== identityOf(input) || hasOtherInputs(earlierFiles, fileRequest))
  if (isOtherRequest) draft.update(ref, { round: round + 1, child: undefined })
  draft.update(ref, { status: 'delayed', input, startedAt: draft.now, fileRequest })
  if (!isUnjudged) return
  const { action } = ref
  const kept = isOtherRequest ? undefined : result
  draft.update(ref, { isUnjudged: undefined, result: kept })
  if (kept !== undefined && action.kind === 'tool')
    failOnBadValue(draft, ref, () => judgeAgain(draft, { ...ref, action }, kept))
}

function sleepMsOf(given: unknown): unknown {
  if (given instanceof ExactNumber) return given.approximation
  return typeof given === 'string' ? (durationOfText(given) ?? given) : given
}

const identityOf = (payload: Payload): string => (typeof payload === 'string' ? payload : payload.hash)

function advanceWait(draft: Draft, ref: TaskRef): void {
  const { kind, timeoutMs } = ref.action
  const { wakeAt = Infinity, input = '0' } = draft.get(ref.key)
  if (draft.isStopping) return draft.finish(ref, 'cancelled')
  if (!draft.isDue(ref.key, wakeAt)) return
  if (kind === 'sleep' && Number(draft.read(input)) <= (timeoutMs ?? Infinity)) draft.finish(ref, 'succeeded')
  else draft.fail(ref, { code: 'timeout', message: `the ${kind} timed out after ${timeoutMs} ms` })
}
