/**
 * Advances a task that calls a tool. Each call is an attempt. When an attempt ends, this file decides what follows: the
 * task finishes, is retried after a delay, or polls again. If the call may have run but its outcome is unknown, it is
 * repeated only if the step or its tool is idempotent.
 */
import { questionLimit } from '../../../model/server/questions.ts'
import { DeliberateFailure, ValueError } from '../../../expressions/budget.ts'
import type { RetryPolicy, ToolAction } from '../definition/step.ts'
import { limits } from '../base/limits.ts'
import { sizeOf, type Failure, type Payload, type Task } from '../state/records.ts'
import { lineageOf, taskKey } from '../base/task-key.ts'
import type { Draft, TaskRef } from './draft.ts'
import { evaluateCondition } from './evaluate.ts'
import { losesEarlierWork, lostWorkAdvice } from './lost-work.ts'
import type { AttemptOutcome, AttemptReport, NotSent, StepCall, StoredFiles, Timing } from './ports.ts'
import { growingDelayMs, refusalDelayMs, type ServerWait } from './server-waits.ts'
import { resultField, textOf } from './values.ts'
import { effectAtSend, effectOfAttempt, settleEffect } from './record-effect.ts'

export type ToolRef = TaskRef<ToolAction>

/** How long a step without `timeoutMs` waits to be sent. */
const defaultWaitMs = { unavailable: 300_000, busy: 24 * 3_600_000 }
/** Servers need time to start after an outage, so a new owner waits at least this long for them. */
const adoptionGraceMs = 30_000
/** Attempts of an idempotent step without `retry` whose calls time out or crash their server. */
const defaultUnknownAttempts = 3
const lossesMax = 10
const approvalPollMs = 500
/** Each repetition costs two commits, however short a wait the server names. */
const requestedWaitMinMs = 100

export function advanceTool(draft: Draft, ref: ToolRef): void {
  const { key } = ref
  if (draft.isStopping) withdrawUnsent(draft, ref)
  const task = draft.get(key)
  if (task.attempt !== undefined) return followAttempt(draft, ref, task, task.attempt)

  const isNeededForRollback = task.isInDoubt && mayNeedUndoing(ref)
  if (draft.isStopping && !isNeededForRollback) return draft.finish(ref, 'cancelled')
  if (draft.isDue(key, task.wakeAt ?? 0) && !draft.hold(key)) sendAttempt(draft, ref, task)
}

/** Waits for the outcome of the open attempt, unless the run has given up on it. */
function followAttempt(draft: Draft, ref: ToolRef, task: Task, attempt: NonNullable<Task['attempt']>): void {
  const isRunCancelled = draft.isStopping && draft.progress.stop === 'cancelled'
  const isInterrupted = isRunCancelled && !mayNeedUndoing(ref)
  if (isInterrupted) draft.update(ref, { isInterrupted })

  const isGivenUp = isInterrupted || draft.abandoned.delete(ref.key)
  if (!isGivenUp) return draft.watch({ kind: 'attempt', task: ref.key, attempt, call: null })
  const isInDoubt = task.status === 'unknown' || task.isInDoubt
  draft.finish(ref, 'cancelled', { error: task.error, isInDoubt })
}

/** Such a call is followed to its end. Otherwise its effect could land after the rollback. */
function mayNeedUndoing({ step }: ToolRef): boolean {
  return step.compensate !== null
}

function isIdempotent({ ports }: Draft, { action }: ToolRef): boolean {
  return action.idempotent ?? ports.isIdempotent(action.tool)
}

/** An interrupted attempt counts as a possible write. One that never left the owner has done nothing. */
function withdrawUnsent(draft: Draft, ref: ToolRef): void {
  const { attempt, isInDoubt } = draft.get(ref.key)
  const outcome = attempt === undefined || isInDoubt ? null : draft.ports.withdraw?.(ref.key, attempt.id)
  if (outcome) recordOutcome(draft, ref, outcome)
}

function sendAttempt(draft: Draft, ref: ToolRef, task: Task): void {
  const { key, action } = ref
  const wasHeld = task.error?.code === 'approval-pending'
  // Checking again costs no commit. The approval's own deadline ends the wait.
  if (wasHeld && draft.ports.awaitsApproval?.(key)) return void draft.isDue(key, draft.now + approvalPollMs)
  const queue = draft.itemQueues.of(ref)
  const isQueued = queue !== null && draft.ports.queuesItems === true
  const mustWaitInQueue = isQueued && !isUnderWay(ref, task) && !queue.enter(key, task)
  if (mustWaitInQueue) {
    // A time in the past would make the step look overdue.
    if (task.wakeAt !== undefined) draft.update(ref, { wakeAt: undefined })
    return
  }

  const mayStay = task.node === undefined && draft.watched.size === 0
  // Polls return to the replica that knows the job.
  const preferredNode = task.polls === undefined ? undefined : task.node
  const route = draft.ports.route(action, preferredNode, mayStay)
  if (route.kind === 'not-sent') return waitForServer(draft, ref, route)
  const requestedWait = task.isCollecting ? null : draft.serverWaits.current(route.server, draft.now)
  if (requestedWait !== null) return obeyRequestedWait(draft, ref, requestedWait)

  const attempt = { id: `${draft.run.epoch}.${draft.run.sequence + 1}`, ...route.target }
  const attempts = (task.attempts ?? 0) + (task.isCollecting ? 0 : 1)
  const isPrivate = route.server !== undefined && draft.ports.marksPrivate?.(route.server) === true
  draft.update(ref, {
    status: 'running',
    attempt,
    attempts,
    node: attempt.node,
    server: route.server,
    ...(isPrivate && { isPrivate }),
    ...effectAtSend(draft, ref, task),
    wakeAt: undefined,
    error: keepsError(task) ? task.error : undefined,
  })
  const call: StepCall = {
    tool: action.tool,
    arguments: task.input ?? '{}',
    idempotencyKey: idempotencyKeyOf(draft, ref, task),
    timeoutMs: action.timeoutMs,
    resources: action.resources,
    isPolled: action.until !== null,
    isPaced: queue !== null || undefined,
    pace: isQueued ? queue.paceOn(attempt.node) : undefined,
    files: task.fileRequest && { ...task.fileRequest, server: route.server ?? '', isCollecting: task.isCollecting },
    toolTask: task.toolTask,
    model: action.model,
  }
  draft.watch({ kind: 'attempt', task: key, attempt, call })
}

/** All attempts of a call share the key. Each poll has its own, and so has a call that a retry starts afresh. */
function idempotencyKeyOf(draft: Draft, ref: ToolRef, { polls }: Task): string {
  const { round } = draft.get(taskKey(ref.path, ref.item))
  const roundPart = round ? `/round-${round}` : ''
  const pollPart = polls ? `/poll-${polls}` : ''
  return `${draft.spec.id}/${ref.key}${roundPart}${pollPart}`
}

/**
 * Whether a task that polls, has files or follows an MCP task has begun on a node. It skips the queue, because it may
 * hold resources or a directory that the items ahead need.
 */
function isUnderWay({ action }: ToolRef, { node, toolTask }: Task): boolean {
  return node !== undefined && (action.until !== null || action.files !== null || toolTask !== undefined)
}

/** A running task shows how its last call failed, but not why it had to wait. */
function keepsError({ error, blockedSince, isRefused, attempts = 0 }: Task): boolean {
  if (error?.code === 'approval-pending') return false
  const hasFailedCall = attempts > 0 && blockedSince === undefined
  return isRefused ?? hasFailedCall
}

/** Holds a call back because its server has asked the run to wait. */
function obeyRequestedWait(draft: Draft, ref: ToolRef, { until, task: refused, error }: ServerWait): void {
  const task = draft.get(ref.key)
  const { step, isCompensation } = draft.ref(refused)
  // The other items share the fate of the refused one. Another step, such as a compensation, gets its own chance.
  const isSibling = step === ref.step && isCompensation === ref.isCompensation && !task.attempts
  const limitMs = ref.action.timeoutMs ?? Infinity
  if (isSibling && error !== undefined && until - draft.now > limitMs)
    return draft.fail(ref, cannotWait(error, limitMs))
  if (task.wakeAt !== until) draft.update(ref, { wakeAt: until, error: task.error ?? error })
  draft.itemQueues.of(ref)?.stay(ref.key)
  draft.isDue(ref.key, until)
}

function cannotWait({ code, message }: Failure, limitMs: number): Failure {
  const advice = `the step cannot wait that long within ${limitMs} ms; raise its timeoutMs, or retry the run later`
  return { code, message: message.endsWith(advice) ? message : `${message}; ${advice}` }
}

/**
 * The call could not be sent. Schedules another try, or fails the task if the refusal is permanent or the wait too
 * long.
 */
function waitForServer(draft: Draft, ref: ToolRef, { error, cause, isRefused }: NotSent & Timing): void {
  const task = draft.get(ref.key)
  if (error.code === 'approval-pending') {
    const wakeAt = draft.now + approvalPollMs
    draft.update(ref, { status: 'delayed', blockedSince: undefined, blockedBy: undefined, error, wakeAt })
    return void draft.isDue(ref.key, wakeAt)
  }
  // The tool's task may still be at work, so a new call could duplicate its effect.
  const ifFailed = task.toolTask && ({ isUnrepeatable: true } as const)
  if (cause === 'permanent') return draft.fail(ref, error, ifFailed)
  // Time spent queueing for capacity does not count toward the shorter default wait for a server.
  const isNewWait = ref.action.timeoutMs === null && task.blockedBy !== cause
  const blockedSince = isNewWait ? draft.now : (task.blockedSince ?? draft.now)
  const waitMs = ref.action.timeoutMs ?? defaultWaitMs[cause]
  const graceEndsAt = draft.adoptedAt + Math.min(waitMs, adoptionGraceMs)
  const deadline = Math.max(blockedSince + waitMs, graceEndsAt)
  if (draft.now >= deadline)
    return draft.fail(ref, { ...error, message: `timed out after ${waitMs} ms: ${error.message}` }, ifFailed)
  const { serverWaitUntil = 0 } = task
  if (serverWaitUntil > deadline) return draft.fail(ref, cannotWait(error, waitMs), ifFailed)

  // Looking for a route is free, but each failed attempt costs commits and an entry in the history.
  const hasSpentAttempt = task.status === 'running' && cause === 'unavailable'
  const delayMaxMs = hasSpentAttempt ? refusalDelayMs.max : 1000
  const blockedMs = draft.now - blockedSince
  const delayMs = isRefused ? growingDelayMs(blockedMs) : Math.min(delayMaxMs, 50 + Math.round(blockedMs / 2))
  const wakeAt = serverWaitUntil > draft.now ? serverWaitUntil : Math.min(deadline, draft.now + delayMs)
  // Checking again costs no commit.
  const isRecorded = task.status === 'delayed' && task.blockedSince === blockedSince
  if (!isRecorded) draft.update(ref, { status: 'delayed', blockedSince, blockedBy: cause, isRefused, error, wakeAt })
  draft.isDue(ref.key, wakeAt)
}

/** Applies what the executing node has reported about an attempt (see `AttemptReport` in ports.ts). */
export function recordOutcome(draft: Draft, ref: ToolRef, outcome: AttemptReport): void {
  const task = draft.get(ref.key)
  if (outcome.kind === 'task') {
    if (task.status === 'running') draft.update(ref, { toolTask: outcome.toolTask })
    return
  }
  const queue = draft.itemQueues.of(ref)
  if (outcome.pace !== undefined && task.node !== undefined) queue?.setPace(task.node, outcome.pace)
  if (outcome.kind === 'pace') return

  queue?.leave(ref.key)
  recordRequestedWait(draft, ref, outcome)
  settleEffect(draft, ref, effectOfAttempt(ref, outcome))
  const leftKeyUnused = outcome.kind === 'not-sent' || outcome.isTurnedDown
  if (leftKeyUnused && task.keyUses !== undefined) draft.update(ref, { keyUses: task.keyUses - 1 })
  if (task.isCollecting) return recordCollection(draft, ref, outcome)

  switch (outcome.kind) {
    case 'lost':
    case 'unknown':
      if (task.status !== 'unknown') recordUnknown(draft, ref, outcome)
      return
    case 'not-sent':
      return recordNotSent(draft, ref, task, outcome)
    case 'error':
      recordAnswer(draft, ref, task, outcome)
      return recordError(draft, ref, outcome)
    case 'result':
      recordAnswer(draft, ref, task, outcome)
      return recordResult(draft, ref, task, outcome)
  }
}

type OutcomeOf<Kind extends AttemptOutcome['kind']> = AttemptOutcome & { kind: Kind }

/** The attempt was only to store the output files of a polled job. */
function recordCollection(draft: Draft, ref: ToolRef, outcome: AttemptOutcome): void {
  draft.update(ref, { isCollecting: undefined })
  if (outcome.kind === 'result') return finishCall(draft, ref, outcome.stored)
  // The files are gone with their node, so the polls go on.
  delay(draft, ref, ref.action.until?.intervalMs ?? 0)
}

function recordNotSent(draft: Draft, ref: ToolRef, before: Task, outcome: OutcomeOf<'not-sent'>): void {
  draft.watched.delete(ref.key)
  draft.update(ref, { attempt: undefined, attempts: (before.attempts ?? 1) - 1 })
  if (!outcome.isWithdrawn) return waitForServer(draft, ref, outcome)
  const blockedSince = before.isRefused ? before.blockedSince : undefined
  delay(draft, ref, outcome.withheldMs ?? 0, { blockedSince })
}

function recordAnswer(draft: Draft, ref: ToolRef, before: Task, outcome: OutcomeOf<'result' | 'error'>): void {
  // The compensation of a polled job needs the last good result.
  const isFailedPoll = outcome.kind === 'error' && before.polls !== undefined
  draft.watched.delete(ref.key)
  draft.update(ref, {
    blockedSince: undefined,
    isRefused: undefined,
    toolTask: undefined,
    result: isFailedPoll ? before.result : outcome.result,
    callMs: (before.callMs ?? 0) + outcome.ms,
    bytesReceived: (before.bytesReceived ?? 0) + sizeOf(outcome.result),
  })
}

function recordResult(draft: Draft, ref: ToolRef, before: Task, outcome: OutcomeOf<'result'>): void {
  const { hasMaskedSetting, maskedFrom } = outcome
  if (hasMaskedSetting && before.server !== undefined) draft.update(ref, { maskedBy: [before.server] })
  if (maskedFrom !== undefined) draft.update(ref, hasMaskedSetting ? { maskedFrom } : { secretFrom: maskedFrom })

  const error = errorInResult(draft, ref, outcome.result)
  if (error === null) return finishOrPoll(draft, ref, outcome.stored)
  if (before.polls !== undefined) draft.update(ref, { result: before.result })
  retryOrFail(draft, ref, error, ref.action.retry.maxAttempts ?? 1)
}

function recordError(draft: Draft, ref: ToolRef, outcome: OutcomeOf<'error'>): void {
  const { action } = ref
  const { error } = outcome
  const effect = effectOfAttempt(ref, outcome)
  if (error.code === 'too-large') return draft.fail(ref, error, { isUnrepeatable: true })
  // Only a person knows whether the session held anything that the run needs. A rollback goes on without it.
  if (outcome.isSessionLost && !ref.isCompensation)
    return action.onUnknown === 'pause' ? draft.update(ref, { status: 'unknown', error }) : draft.fail(ref, error)
  if (outcome.isSessionLost) return retryOrFail(draft, ref, error, Math.max(2, action.retry.maxAttempts ?? 1))
  // A person who repeats a paused step has often updated its server first. They decide again, instead of a rollback.
  const isRepeatedByPerson = draft.get(ref.key).isInDoubt && action.onUnknown === 'pause' && !isIdempotent(draft, ref)
  if (outcome.isProcessLost && isRepeatedByPerson && !ref.isCompensation)
    return draft.update(ref, { status: 'unknown', error })
  // The step is undone, and nothing reads the result of a compensation.
  if (ref.isCompensation && effect === 'certain') return draft.finish(ref, 'succeeded')
  if (effect !== 'none' && !mayRepeat(draft, ref)) return draft.fail(ref, error, { isUnrepeatable: true })
  const { retryAfterMs } = outcome
  if (retryAfterMs === undefined || action.model !== undefined)
    return retryOrFail(draft, ref, error, action.retry.maxAttempts ?? 1, retryAfterMs)
  // The API expects the same request to succeed later, as when it is still working on an earlier attempt.
  const limitMs = action.timeoutMs ?? Infinity
  if (retryAfterMs > limitMs) return draft.fail(ref, cannotWait(error, limitMs))
  const defaultAttempts = isIdempotent(draft, ref) ? defaultUnknownAttempts : 1
  retryOrFail(draft, ref, error, action.retry.maxAttempts ?? defaultAttempts, retryAfterMs)
}

/** Whether `retry` may repeat a call that has run. A model is told that its call has run, and decides what follows. */
function mayRepeat(draft: Draft, { key, action: { tool, idempotent, until } }: ToolRef): boolean {
  const isChosenByModel = draft.get(key).tool !== undefined
  if (until !== null || isChosenByModel) return true
  return idempotent ?? (draft.ports.isIdempotent(tool) || draft.ports.isReadOnly?.(tool) === true)
}

function recordRequestedWait(draft: Draft, ref: ToolRef, outcome: AttemptOutcome): void {
  const { serverWaits, now } = draft
  const { server } = draft.get(ref.key)
  if (outcome.kind === 'result') return serverWaits.answered(server)
  if (outcome.requestedWaitMs === undefined) return
  // A wait of our own choosing must leave the step time for another try.
  const waitMs =
    outcome.requestedWaitMs || Math.min(serverWaits.chooseMs(server, now), (ref.action.timeoutMs ?? Infinity) / 4)
  draft.update(ref, { serverWaitUntil: now + Math.max(requestedWaitMinMs, Math.ceil(waitMs)), error: outcome.error })
  serverWaits.add(ref.key, draft.get(ref.key))
}

/** Settles a task by the result that it had before the run was retried. Throws ValueError. */
export function checkResultAgain(draft: Draft, ref: ToolRef, result: Payload): void {
  const error = errorInResult(draft, ref, result)
  if (error === null) draft.finish(ref, 'succeeded')
  // The call did fail, so the retry repeats it.
  else draft.update(ref, { result: undefined })
}

/** The tool's error, if `failWhen` says that the result is one. Throws ValueError. */
function errorInResult(draft: Draft, ref: ToolRef, result: Payload): Failure | null {
  const { failWhen } = ref.action
  if (failWhen === null) return null
  function failAs(message: string): Failure {
    settleEffect(draft, ref, 'none')
    return { code: 'tool-error', message: message.slice(0, limits.errorLength) }
  }
  try {
    // In a compensation these names would otherwise mean the result of the step that it undoes.
    const fields = (['output', 'result', 'text'] as const).filter((field) => failWhen.variables.has(field))
    const own = Object.fromEntries(fields.map((field) => [field, resultField(field, draft, result)]))
    if (!evaluateCondition(draft, failWhen, ref, own)) return null
    return failAs(textOf(draft.read(result)) || 'the result meets the "failWhen" condition')
  } catch (error) {
    if (error instanceof DeliberateFailure) return failAs(error.message)
    // The call may well have taken effect, so a rollback must not pass over it.
    settleEffect(draft, ref, 'possible')
    draft.update(ref, { isInDoubt: true, isUnrepeatable: true })
    // A poll is meant to be repeated, and output files are stored only with a result that has passed.
    const mayCheckAgain = ref.action.until === null && ref.action.files === null
    if (mayCheckAgain && !isIdempotent(draft, ref)) draft.update(ref, { isUnjudged: true })
    throw error
  }
}

/**
 * The call may or may not have run. If its node was lost, another node follows its MCP task. Otherwise an idempotent
 * call is repeated within its limits, and any other pauses the run or fails the task.
 */
function recordUnknown(draft: Draft, ref: ToolRef, outcome: OutcomeOf<'lost' | 'unknown'>): void {
  const { action } = ref
  const { losses = 0, callMs = 0, toolTask, blockedSince, blockedBy } = draft.get(ref.key)
  const error = { code: 'outcome-unknown', message: outcome.error.message }
  draft.update(ref, { blockedSince: undefined, callMs: callMs + ('ms' in outcome ? outcome.ms : 0) })
  const mayReplaceLostAttempt = outcome.kind === 'lost' && losses < lossesMax
  // The task lives on its server, so another node follows it without a second call.
  if (toolTask !== undefined && mayReplaceLostAttempt)
    return delay(draft, ref, 0, { losses: losses + 1, isInDoubt: true })
  draft.update(ref, { toolTask: undefined })
  const isDismissed = outcome.kind === 'unknown' && outcome.limit === questionLimit
  if (isDismissed || !isIdempotent(draft, ref)) return pauseOrFail(draft, ref, error)

  draft.update(ref, { isInDoubt: true })
  // A compensation that is still owed would undo the write of a later run.
  if (outcome.isOverwrite && !mayNeedUndoing(ref)) draft.update(ref, { harmlessAs: 'overwrite' })
  if (outcome.isOutage && waitsOutOutage(draft, ref)) {
    const outageSince = blockedBy === 'unavailable' ? blockedSince : undefined
    return waitOutOutage(draft, ref, error, outageSince)
  }
  if (mayReplaceLostAttempt) return delay(draft, ref, 0, { losses: losses + 1, error })
  retryOrFail(draft, ref, error, action.retry.maxAttempts ?? defaultUnknownAttempts)
}

/** For a call that may have run, and must not run twice. */
function pauseOrFail(draft: Draft, ref: ToolRef, error: Failure): void {
  // The attempt stays open, so its node or an operator can still settle it.
  if (ref.action.onUnknown === 'pause') return draft.update(ref, { status: 'unknown', error })
  draft.update(ref, { isInDoubt: true })
  draft.fail(ref, error, { isUnrepeatable: true })
}

/**
 * Whether the step waits for a server's outage to end, instead of using up its attempts. That needs `idempotent: true`,
 * or a workflow with `once` or `remember`. A compensation then always waits. A step with `continueOnError` or a single
 * attempt does not wait, because it wants to learn of the outage, as a site monitor does. Under a deduplication key it
 * waits anyway, because a failure could leave an item partly done.
 */
function waitsOutOutage(draft: Draft, { step, action, isCompensation }: ToolRef): boolean {
  const { workflow, ports } = draft
  if (action.idempotent !== true && workflow.memory === null) return false
  const written = lineageOf(step.name)
    .flatMap((name) => workflow.steps.get(name) ?? [])
    .filter(({ isGenerated }) => !isGenerated)
  const expectsFailure = action.retry.maxAttempts === 1 || written.some(({ continueOnError }) => continueOnError)
  if (isCompensation || !expectsFailure) return true
  return written.some(({ once }) => once !== null) || ports.isUnderParentKey?.() === true
}

/** Waits as long as for a refused connection. Only the attempts after that count toward `retry`. */
function waitOutOutage(draft: Draft, ref: ToolRef, error: Failure, blockedSince = draft.now): void {
  const { timeoutMs, retry } = ref.action
  draft.update(ref, { blockedSince, blockedBy: 'unavailable', isRefused: true })
  const blockedMs = draft.now - blockedSince
  const leftMs = (timeoutMs ?? defaultWaitMs.unavailable) - blockedMs
  if (leftMs <= 0) return retryOrFail(draft, ref, error, retry.maxAttempts ?? defaultUnknownAttempts)
  const final = finalError(draft, ref, error, (draft.get(ref.key).failures ?? 0) + 1)
  if (final !== null) draft.fail(ref, final)
  else delay(draft, ref, Math.min(leftMs, growingDelayMs(blockedMs)), { error })
}

/** The call has had its effect, so a problem with its files is never retried. */
function finishCall(draft: Draft, ref: ToolRef, stored: StoredFiles | undefined): void {
  if (stored?.error === undefined) return draft.finish(ref, 'succeeded', stored && { files: stored.files })
  const isUnrepeatable = isIdempotent(draft, ref) ? undefined : true
  draft.fail(ref, stored.error, { files: stored.files, isUnrepeatable })
}

function finishOrPoll(draft: Draft, ref: ToolRef, stored: StoredFiles | undefined): void {
  const { until, timeoutMs } = ref.action
  if (until === null) return finishCall(draft, ref, stored)
  const { polls: earlier = 0, startedAt = draft.now, fileRequest } = draft.get(ref.key)
  const polls = earlier + 1
  draft.update(ref, { polls })
  if (evaluateCondition(draft, until.condition, ref))
    return fileRequest?.out.length ? delay(draft, ref, 0, { isCollecting: true }) : draft.finish(ref, 'succeeded')
  const leftMs = startedAt + (timeoutMs ?? Infinity) - draft.now
  // The count continues after a retry of the run, because it is part of the idempotency key.
  if (polls % until.maxPolls === 0 || leftMs <= 0)
    return draft.fail(ref, { code: 'timeout', message: `the "until" condition is still false after ${polls} polls` })
  const cleared = { failures: undefined, losses: undefined, isInDoubt: undefined, error: undefined }
  delay(draft, ref, Math.min(until.intervalMs, leftMs), cleared)
}

export function retryOrFail(draft: Draft, ref: TaskRef, error: Failure, maxAttempts: number, delayMinMs = 0): void {
  const failures = (draft.get(ref.key).failures ?? 0) + 1
  const final = failures >= maxAttempts ? error : finalError(draft, ref, error, failures)
  if (final !== null) draft.fail(ref, final)
  else delay(draft, ref, Math.max(delayMinMs, backoffMs(ref.action.retry, failures)), { failures, error })
}

/**
 * The error that ends the task, or null if `retry.when` allows another attempt. If the condition cannot be evaluated,
 * the call's error is still reported.
 */
function finalError(draft: Draft, ref: TaskRef, error: Failure, attempt: number): Failure | null {
  const { when } = ref.action.retry
  const allows = (failure: Failure): boolean =>
    when === null || evaluateCondition(draft, when, ref, { error: failure, attempt: BigInt(attempt) })
  try {
    if (!allows(error)) return error
    // The next attempt would get a new process (lost-work.ts). Allow that only if the condition asks for this very
    // message.
    if (!losesEarlierWork(draft, ref, error) || !allows({ ...error, message: '' })) return null
    return error.message.includes(lostWorkAdvice)
      ? error
      : { ...error, message: `${error.message} (${lostWorkAdvice})` }
  } catch (cause) {
    if (!(cause instanceof ValueError)) throw cause
    return { ...error, message: `${error.message.slice(0, 1000)} (not retried; retry.when: ${cause.message})` }
  }
}

function backoffMs({ delayMs, factor, delayMaxMs }: RetryPolicy, failures: number): number {
  return delayMs === 0 ? 0 : Math.round(Math.min(delayMaxMs, delayMs * factor ** (failures - 1)))
}

export function delay(draft: Draft, ref: TaskRef, ms: number, changes?: Partial<Task>): void {
  draft.watched.delete(ref.key)
  const delayMs = (draft.get(ref.key).delayMs ?? 0) + ms
  draft.update(ref, { status: 'delayed', attempt: undefined, wakeAt: draft.now + ms, delayMs, ...changes })
}
