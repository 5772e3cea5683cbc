/**
 * The engine (engine.ts) advances a run in iterations. During one, it changes only a `Draft`: the working copy of the
 * run on its _owner_, the node that drives it. The draft collects the changed records, which are committed together,
 * and the effects that follow the commit, such as calls to send. base/task-key.ts says what a task is.
 */
import { assert } from '../../../std/assert.ts'
import type { Action, Step } from '../definition/step.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { filesWeight } from './files/values.ts'
import { limits } from '../base/limits.ts'
import type { ChildAction, Failure, Payload, Progress, Run, RunSpec, RunStatus, Task } from '../state/records.ts'
import { parseTaskKey, stepNameOf } from '../base/task-key.ts'
import { ItemQueues } from './item-queues.ts'
import type { Effect, EnginePorts } from './ports.ts'
import { noteMasking } from './redacted-data/sources.ts'
import { ServerWaits } from './server-waits.ts'
import type { KeyChange, OnceKey } from '../state/memory/tables.ts'

/** A task's place in the definition. */
export type TaskRef<Kind extends Action = Action> = {
  readonly key: string
  readonly step: Step
  /** The key without its own item and `:compensate`. */
  readonly path: string
  readonly item: number | null
  readonly isCompensation: boolean
  readonly action: Kind
}

export type RunSetup = {
  readonly spec: RunSpec
  readonly run: Run
  readonly tasks: Map<string, Task>
  readonly workflow: CompiledWorkflow
  readonly ports: EnginePorts
  readonly now: number
}

const notStarted: Task = { status: 'pending' }
/** Keeps an update well below the size limit of a Raft entry, even if JSON escapes double it. */
const updateWeightMax = 128 * 1024

export class Draft {
  readonly spec: RunSpec
  readonly workflow: CompiledWorkflow
  readonly ports: EnginePorts
  readonly tasks: Map<string, Task>
  /** When this owner took the run over. */
  readonly adoptedAt: number
  /** The committed record, as of the start of the iteration. */
  run: Run
  now: number
  progress: Progress
  /** Tasks that could go on if the run were not paused or queued. */
  readonly held = new Set<string>()
  /** Tasks whose attempt or child the driver is watching. */
  readonly watched = new Set<string>()
  /** Tasks that a cancellation gave up on: their outcome is unknown, or their stopped child may be paused. */
  readonly abandoned = new Set<string>()
  readonly itemQueues = new ItemQueues()
  readonly serverWaits: ServerWaits
  /**
   * Tasks that continue in the next iteration. They wait to learn whether their claim of a deduplication key (`once`)
   * has won, or have more keys to renew than fit into this iteration.
   */
  readonly deferred = new Set<string>()
  /** The deduplication keys of a run that has no stored memory, such as a one-off run. No other run sees them. */
  readonly unsharedKeys = new Map<string, OnceKey>()
  /** For the `maskedBy` of each task, the names of the steps that have it. */
  readonly maskedBy = new Map<string, Set<string>>()
  /** For each deduplication key with a placeholder, the first task that has met it under this owner. */
  readonly maskedKeys = new Map<string, { readonly task: string; readonly maskedBy: readonly string[] }>()
  readonly counts = {
    running: 0,
    delayed: 0,
    unknown: 0,
    approvals: 0,
    items: 0,
    compensated: 0,
    failedCompensations: 0,
  }
  changed = new Map<string, Task>()
  effects: Effect[] = []
  children: ChildAction[] = []
  keys: KeyChange[] = []
  /** The approximate size of the update in characters, plus the cost of the iteration's expressions. */
  weight = 0

  constructor({ spec, run, tasks, workflow, ports, now }: RunSetup) {
    this.spec = spec
    this.run = run
    this.tasks = tasks
    this.workflow = workflow
    this.ports = ports
    this.now = now
    this.adoptedAt = now
    this.serverWaits = new ServerWaits(tasks)
    this.progress = run.progress
    for (const [key, task] of tasks) this.#count(this.ref(key), task, 1)
  }

  beginTurn(now: number, run: Run): void {
    this.now = now
    this.run = run
    this.progress = run.progress
    this.changed = new Map()
    this.effects = []
    this.children = []
    this.keys = []
    this.weight = 200
  }

  get isFull(): boolean {
    return this.weight > updateWeightMax
  }

  /** The steps are winding down before a rollback. */
  get isStopping(): boolean {
    return this.progress.phase === 'steps' && this.progress.stop !== undefined
  }

  get isPaused(): boolean {
    return this.progress.isPaused === true || this.counts.unknown > 0
  }

  /** A workflow may limit how many of its runs work at once; each of those has a _slot_. Cleaning up needs no slot. */
  get mayStart(): boolean {
    return !this.isPaused && (this.run.hasSlot || this.progress.phase !== 'steps' || this.isStopping)
  }

  /** The status that the run would have if it ended now. */
  get outcome(): RunStatus {
    const { stop, error } = this.progress
    if (this.counts.failedCompensations > 0) return 'compensation-failed'
    if (stop === 'cancelled') return 'cancelled'
    if (this.counts.compensated > 0) return 'compensated'
    return stop === undefined && error === undefined ? 'succeeded' : 'failed'
  }

  ref(key: string): TaskRef {
    const { step: path, item, isCompensation } = parseTaskKey(key)
    const step = this.workflow.steps.get(stepNameOf(path))
    assert(step !== undefined, 'every task belongs to a step of the definition')
    const written = (isCompensation ? step.compensate : null) ?? step.action
    const tool = step.isGenerated ? this.get(key).tool : undefined
    const action = tool !== undefined && written.kind === 'tool' ? { ...written, tool } : written
    return { key, step, path, item, isCompensation, action }
  }

  get(key: string): Task {
    return this.tasks.get(key) ?? notStarted
  }

  read(payload: Payload): unknown {
    return this.ports.read(payload)
  }

  output(result: Payload): unknown {
    return this.ports.output(result)
  }

  update(ref: TaskRef, changes: Partial<Task>): void {
    const before = this.get(ref.key)
    const after = { ...before, ...changes }
    this.#count(ref, before, -1)
    this.#count(ref, after, 1)
    this.tasks.set(ref.key, after)
    this.changed.set(ref.key, after)
    this.weight +=
      200 +
      weightOf(after.input) +
      weightOf(after.result) +
      weightOf(after.signal) +
      weightOf(after.error?.message) +
      namesWeight(after.maskedBy) +
      weightOf(after.maskedFrom) +
      weightOf(after.secretFrom) +
      filesWeight(after)
  }

  addChild(action: ChildAction): void {
    this.children.push(action)
    this.weight += JSON.stringify(action).length
  }

  changeKey(change: KeyChange): void {
    this.keys.push(change)
    // A claim has the id in its task too.
    this.weight += 100 + 2 * change.id.length + (change.kind === 'claim' ? namesWeight(change.maskedBy) : 0)
  }

  finish(ref: TaskRef, status: 'succeeded' | 'failed' | 'skipped' | 'cancelled', changes?: Partial<Task>): void {
    this.watched.delete(ref.key)
    this.update(ref, {
      status,
      finishedAt: this.now,
      attempt: undefined,
      wakeAt: undefined,
      error: undefined,
      ...changes,
    })
  }

  fail(ref: TaskRef, { code, message }: Failure, changes?: Partial<Task>): void {
    const error = { code, message: message.slice(0, limits.errorLength) }
    this.finish(ref, 'failed', { error, ...changes })
    if (ref.isCompensation || !(ref.step.isTolerated && isTolerable(error)))
      this.stop('failed', { ...error, step: ref.key })
  }

  /** The deadline of the run, or of an ancestor, has stopped it. */
  get hasTimedOut(): boolean {
    const { error } = this.progress
    return error?.code === 'timeout' && error.step === undefined
  }

  /** The first error is the run's. A failure during cleanup stops nothing. */
  stop(reason: 'failed' | 'cancelled', error?: Progress['error']): void {
    const { phase, stop } = this.progress
    const next = phase === 'steps' && stop !== 'cancelled' ? reason : stop
    this.progress = { ...this.progress, stop: next, error: this.progress.error ?? error }
  }

  /** Returns true if the task has to wait for a slot or the end of a pause. */
  hold(key: string): boolean {
    if (!this.mayStart) this.held.add(key)
    return !this.mayStart
  }

  /** Sets a timer unless the time has come. */
  isDue(task: string, at: number): boolean {
    if (at > this.now && at !== Infinity) this.effects.push({ kind: 'timer', task, at })
    return at <= this.now
  }

  watch(effect: Effect): void {
    if (!this.watched.has(effect.task)) this.effects.push(effect)
    this.watched.add(effect.task)
  }

  #count(
    { key, action, isCompensation }: TaskRef,
    { status, items, hasParts, onceKey, maskedBy }: Task,
    change: 1 | -1,
  ): void {
    if (onceKey !== undefined && this.spec.memory === undefined)
      this.unsharedKeys.set(onceKey, { run: this.spec.id, task: key, keepMs: 0 })
    noteMasking(this.maskedBy, key, maskedBy)
    if (hasParts) return
    const { counts } = this
    if (items !== undefined) counts.items += isCompensation ? 0 : items * change
    else if (status === 'running' || status === 'delayed' || status === 'unknown') counts[status] += change
    else if (status === 'waiting' && action.kind === 'approval') counts.approvals += change
    else if (isCompensation && status === 'succeeded') counts.compensated += change
    else if (isCompensation && status === 'failed') counts.failedCompensations += change
  }
}

/**
 * Whether a step that tolerates failures may go on after this error. It may not after a child's incomplete rollback,
 * because an operator can reach that child only through a parent that has failed.
 */
export function isTolerable(error: Failure | undefined): boolean {
  return error?.code !== 'child-compensation-failed'
}

/** A blob takes no space in the update, but its text stays in memory until the iteration is committed. */
export function weightOf(payload: Payload | undefined): number {
  return typeof payload === 'object' ? payload.bytes / 64 : (payload?.length ?? 0)
}

const namesWeight = (names?: readonly string[]): number => (names === undefined ? 0 : JSON.stringify(names).length)
