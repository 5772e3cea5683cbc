/**
 * The pure engine of one run. It decides what happens next, and does no I/O.
 *
 * A node can die at any moment. If it called a tool first and recorded the call afterwards, its successor could not
 * know of the call, and might charge a card twice. So the engine works in _iterations_ (the method `turn`). Each takes
 * the committed run and the new events, and returns one update and a list of effects. The owner commits the update, and
 * only then performs the effects. With a step `b` that needs `a`:
 *
 *     event             update                             effect
 *     (the run starts)  a has an attempt                   call a's tool
 *     a's result        a has succeeded, b has an attempt  call b's tool
 *     b's result        b and the run have succeeded
 *
 * A result and the attempts that it unblocks share a commit, so a chain of steps costs one commit for each.
 *
 * To follow an iteration, read draft.ts (the working copy), walk.ts (which tasks to visit), task.ts (one task) and
 * tool-task.ts (its attempts). ports.ts has everything that the engine knows of the world.
 */
import { ValueError } from '../../../expressions/budget.ts'
import { limits } from '../base/limits.ts'
import { freeableKeys } from '../state/memory/freeable-keys.ts'
import { evaluateRemembered } from './memory/remember.ts'
import { awaitsAdmission } from '../state/concurrency.ts'
import type { Control, Progress, Run, RunStatus, RunUpdate, Signal, Task } from '../state/records.ts'
import { recordChildOutcome } from './child-task.ts'
import { Draft, weightOf, type RunSetup } from './draft.ts'
import { evaluate } from './evaluate.ts'
import type { Effect, RunEvent } from './ports.ts'
import { failOnBadValue, failureOf } from './task.ts'
import { delay, recordOutcome } from './tool-task.ts'
import { Walk } from './walk.ts'
import { withKnownFailure } from './record-effect.ts'

export type Turn = { readonly update: RunUpdate | null; readonly weight: number; readonly effects: readonly Effect[] }

/** The timer of the run's own `timeoutMs`. No step can have this name. */
const runTimer = ''
const freedKeysPerTurn = 500

const parentFailed = { code: 'parent-failed', message: 'the parent run failed' }
const parentTimedOut = { code: 'timeout', message: 'the parent run timed out' }
const callCancelled = {
  code: 'call-cancelled',
  message: 'the tool call that started the run was cancelled or timed out; with expose.waitMs, a run outlives its call',
}
const resolvedAsFailed = { code: 'resolved-failed', message: 'an operator resolved the unknown outcome as failed' }

function pausedMsOf({ progress: { isPaused, pausedMs = 0 }, updatedAt }: Run, now: number): number {
  return isPaused ? pausedMs + Math.max(0, now - updatedAt) : pausedMs
}

export class RunEngine {
  readonly #draft: Draft
  readonly #events: RunEvent[] = []
  #walk: Walk
  #knownStop: Progress['stop']
  /** The keys that are still to be freed, once all tasks have ended. */
  #keysToFree: string[] | undefined

  constructor(setup: RunSetup) {
    this.#draft = new Draft(setup)
    this.#walk = new Walk(this.#draft)
  }

  push(event: RunEvent): void {
    this.#events.push(event)
  }

  /** Whether an iteration could do anything, given the committed record. */
  hasWork(run: Run): boolean {
    const gotSlot = run.hasSlot && !this.#draft.run.hasSlot
    return this.#events.length > 0 || this.#canGoOn || run.controls.length > 0 || gotSlot
  }

  get #canGoOn(): boolean {
    const isFreeing = this.#keysToFree !== undefined && !this.#draft.isPaused
    return this.#walk.hasWork || this.#draft.deferred.size > 0 || isFreeing
  }

  /** The update of the previous iteration must have been committed. */
  turn(now: number, run: Run): Turn {
    const draft = this.#draft
    draft.beginTurn(now, run)
    for (const key of draft.deferred) this.#walk.revisit(key)
    draft.deferred.clear()
    const controlsHandled = this.#consume(run.controls, (control) => this.#control(control))
    const eventsHandled = this.#consume(this.#events, (event) => this.#record(event))
    this.#events.splice(0, eventsHandled)
    this.#checkTimeout()
    this.#checkQuota()
    this.#advance()
    return this.#endTurn(now, run, controlsHandled)
  }

  /** Collects what the iteration has changed in the draft into one update. */
  #endTurn(now: number, run: Run, controlsHandled: number): Turn {
    const draft = this.#draft
    const status = this.#status()
    const needsApproval = (status === 'waiting' && draft.counts.approvals > 0) || undefined
    const isWorking = status === 'running' || status === 'compensating' || draft.counts.running > 0
    const wantsSlot = status === 'queued' || (run.hasSlot && isWorking)
    const releasesSlot = run.hasSlot && !wantsSlot
    const changesRecords = draft.changed.size > 0 || draft.keys.length > 0 || controlsHandled > 0
    const changesProgress = draft.progress !== run.progress || status !== run.progress.status
    const isChanged = changesRecords || changesProgress || releasesSlot
    const { phase, isPaused, stop, error, outputs, remembered } = draft.progress
    const update = {
      run: draft.spec.id,
      epoch: run.epoch,
      sequence: run.sequence + 1,
      progress: {
        status,
        phase,
        isPaused,
        pausedMs: pausedMsOf(run, now) || undefined,
        needsApproval,
        stop,
        error,
        isChildRejected: error?.step === undefined ? undefined : draft.get(error.step).isChildRejected,
        outputs,
        remembered,
        finishedAt: phase === 'done' ? now : undefined,
      },
      wantsSlot,
      controlsHandled,
      tasks: [...draft.changed],
      children: draft.children,
      ...(draft.keys.length > 0 && { keys: draft.keys }),
    }
    if (remembered !== undefined && 'text' in remembered) draft.weight += remembered.text.length
    const weight = draft.weight + weightOf(draft.progress.outputs) + weightOf(draft.progress.error?.message)
    return { update: isChanged ? update : null, weight, effects: draft.effects }
  }

  /** Returns how many of the inputs fitted into this iteration. */
  #consume<Input>(inputs: readonly Input[], handle: (input: Input) => void): number {
    let count = 0
    for (const input of inputs) {
      if (this.#draft.isFull) break
      handle(input)
      count++
    }
    return count
  }

  /** Advances the tasks and moves through the phases (steps, rollback, finally), until the run must wait. */
  #advance(): void {
    const draft = this.#draft
    while (draft.progress.phase !== 'done') {
      const walk = this.#walk
      if (draft.progress.stop !== this.#knownStop) for (const key of walk.open.keys()) walk.revisit(key)
      this.#knownStop = draft.progress.stop
      if (draft.held.size > 0 && draft.mayStart) {
        for (const key of draft.held) walk.revisit(key)
        draft.held.clear()
      }
      if (walk.open.size === 0) {
        if (draft.isPaused) return
        this.#nextPhase()
        if (this.#keysToFree !== undefined) return
      } else if (walk.hasWork && !draft.isFull) walk.advance()
      else return
    }
  }

  #nextPhase(): void {
    const draft = this.#draft
    const { phase: ended, stop } = draft.progress
    if (ended === 'steps' && stop === undefined) this.#evaluateOutputs()
    // A run that its concurrency limit never admitted has nothing to clean up, and its `finally` steps could release
    // what another run holds.
    const isOutside = awaitsAdmission(draft.spec, draft.run) && draft.counts.compensated === 0
    const hasFinally = ended !== 'finally' && draft.workflow.edges.finally.size > 0 && !isOutside
    const phase = draft.isStopping ? 'rollback' : hasFinally ? 'finally' : 'done'
    if (phase === 'done' && !this.#freeKeys()) return
    this.#keysToFree = undefined
    draft.progress = { ...draft.progress, phase }
    if (phase !== 'done') this.#walk = new Walk(draft)
  }

  /**
   * Frees the deduplication keys that the run does not keep. Returns false if some must wait for the next iteration.
   */
  #freeKeys(): boolean {
    const { spec, tasks, ports } = this.#draft
    this.#keysToFree ??= freeableKeys(spec, tasks, ports.memory)
    for (const id of this.#keysToFree.splice(0, freedKeysPerTurn)) this.#draft.changeKey({ kind: 'free', id })
    return this.#keysToFree.length === 0
  }

  #evaluateOutputs(): void {
    const draft = this.#draft
    let field = 'outputs'
    try {
      const outputs = draft.ports.store(evaluate(draft, draft.workflow.outputs, null))
      field = 'remember'
      draft.progress = { ...draft.progress, outputs, remembered: evaluateRemembered(draft) }
    } catch (error) {
      if (!(error instanceof ValueError)) throw error
      draft.stop('failed', {
        code: failureOf(error).code,
        message: `${field}: ${error.message}`.slice(0, limits.errorLength),
      })
    }
  }

  #status(): RunStatus {
    const { progress, outcome, isPaused, held, counts } = this.#draft
    if (progress.phase === 'done') return outcome
    if (isPaused) return 'paused'
    if (progress.phase === 'rollback') return 'compensating'
    if (held.size > 0) return 'queued'
    return counts.running + counts.delayed > 0 || this.#canGoOn ? 'running' : 'waiting'
  }

  #checkTimeout(): void {
    const draft = this.#draft
    const { timeoutMs } = draft.workflow.definition
    if (draft.progress.phase !== 'steps' || draft.progress.isPaused) return
    const startedAt = (draft.run.retriedAt ?? draft.spec.createdAt) + pausedMsOf(draft.run, draft.now)
    const isOverdue = timeoutMs !== undefined && draft.isDue(runTimer, startedAt + timeoutMs)
    if (isOverdue && !draft.isStopping)
      draft.stop('failed', { code: 'timeout', message: `the run timed out after ${timeoutMs} ms` })
    if ((isOverdue || draft.hasTimedOut) && draft.counts.unknown > 0)
      this.#abandon(({ status }) => status === 'unknown')
  }

  /**
   * Stops a run that exceeds its quota during its steps. A rollback goes on, because compensations do not poll or fan
   * out.
   */
  #checkQuota(): void {
    const draft = this.#draft
    if (draft.progress.phase !== 'steps' || draft.isStopping) return
    const message = draft.ports.quotaExceeded?.(draft.run) ?? null
    if (message !== null) draft.stop('failed', { code: 'over-quota', message })
  }

  #abandon(isGivenUp: (task: Task) => boolean): void {
    const draft = this.#draft
    for (const [key, task] of draft.tasks) if (isGivenUp(task)) draft.abandoned.add(key)
    for (const key of draft.abandoned) this.#walk.revisit(key)
  }

  #record(event: RunEvent): void {
    const draft = this.#draft
    this.#walk.revisit(event.task)
    if (event.kind === 'timer') return
    const ref = draft.ref(event.task)
    const { action } = ref
    failOnBadValue(draft, ref, () => {
      if (event.kind === 'child') recordChildOutcome(draft, ref, event.outcome)
      else if (action.kind === 'tool' && draft.get(ref.key).attempt?.id === event.id)
        recordOutcome(draft, { ...ref, action }, event.outcome)
    })
  }

  /** Applies a request from outside the run, such as pause, cancel, approve or a signal. */
  #control(control: Control): void {
    const draft = this.#draft
    if (control.kind === 'signal') return this.#signal(control)
    if ('task' in control) return this.#decide(control)
    draft.progress = { ...draft.progress, isPaused: control.kind === 'pause' || undefined }
    if (draft.progress.phase !== 'steps') return
    if (control.kind === 'abort') draft.stop('failed', control.isOverdue ? parentTimedOut : parentFailed)
    if (control.kind === 'cancel') draft.stop('cancelled', control.isOfCall && callCancelled)
    // A cancellation or a deadline gives up on the outcomes that are unknown at this point.
    if (control.kind === 'cancel' || control.isOverdue)
      this.#abandon(({ status, isChildStopped }) => status === 'unknown' || isChildStopped === true)
  }

  /** A step that has not started keeps the signal until it does. */
  #signal({ task, result }: Signal): void {
    const draft = this.#draft
    const ref = draft.ref(task)
    const { status } = draft.get(task)
    if (status === 'pending') draft.update(ref, { signal: result })
    else if (status === 'waiting') draft.finish(ref, 'succeeded', { result })
    this.#walk.revisit(task)
  }

  #decide(control: Exclude<Extract<Control, { task: string }>, Signal>): void {
    const draft = this.#draft
    const ref = draft.ref(control.task)
    if (draft.get(ref.key).status !== (control.kind === 'resolve' ? 'unknown' : 'waiting')) return
    this.#walk.revisit(ref.key)
    if (control.kind === 'reject') draft.fail(ref, { code: 'rejected', message: control.message })
    else if (control.kind === 'approve' || control.outcome === 'succeeded')
      draft.finish(ref, 'succeeded', { result: control.result })
    else if (control.outcome === 'retry') delay(draft, ref, 0, { isInDoubt: true })
    else draft.fail(ref, resolvedAsFailed, withKnownFailure(draft.get(ref.key)))
  }
}
