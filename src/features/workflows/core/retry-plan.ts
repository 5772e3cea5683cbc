/**
 * Decides which steps a retry of a finished run repeats: whatever did not finish or was undone, and all that depends on
 * it.
 */
import { canonicalize } from 'json-canonicalize'
import { OperatingError } from '../../../model/operating-error.ts'
import { canUndo, isSameShape, withParts, type Step } from '../definition/step.ts'
import type { Template } from '../definition/template.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { sortTopologically, type Edges } from '../definition/graph.ts'
import { hasSameEffect } from '../definition/key-effects.ts'
import { suggest } from '../definition/problems.ts'
import type { Definition } from '../definition/schema.ts'
import { sourceOf } from '../definition/uses.ts'
import { doneTasks } from './memory/done-tasks.ts'
import { isGroup, type Progress, type Task } from '../state/records.ts'
import type { ResetPlan } from '../state/reset.ts'
import { lineageOf, lineageWithSteps, localNameOf, parseTaskKey, pathIn, stepNameOf } from '../base/task-key.ts'
import { isTolerable } from './draft.ts'
import { effectOf } from '../state/effect.ts'
import { traitsOf } from '../base/step-kinds.ts'
import { checkKeptApprovals } from './kept-approvals.ts'
import { goesBackToModel } from './model-task.ts'

export type RetrySetup = {
  readonly progress: Progress
  readonly tasks: ReadonlyMap<string, Task>
  /** The definition that the run has used. */
  readonly before: CompiledWorkflow
  /** The definition that it continues on. */
  readonly after: CompiledWorkflow
  readonly keep: readonly string[]
  /** The current definition of a workflow, and those that the run's descendants have used. */
  readonly definitionsOf: (workflow: string) => readonly Definition[]
}

export type PlannedRetry = ResetPlan & {
  /** The steps, or the compensations, that had started and now run again. */
  readonly rerun: readonly string[]
  /** The paths of the steps that would run afresh if they were not kept. */
  readonly keptOutdated: ReadonlySet<string>
  /** The paths of the steps whose arguments may differ this time. Their calls would then get a new idempotency key. */
  readonly altered: ReadonlySet<string>
  /** The names of the steps that run, again or for the first time. */
  readonly running: ReadonlySet<string>
}

const ofWholeRun = new Set(['inputs', 'memory'])

/**
 * Visits the steps in the order of their dependencies, and decides for each whether it runs again. state/reset.ts
 * describes the plan's fields, and applies them. Throws `bad-request` or `conflict`.
 */
export function planRetry(setup: RetrySetup): PlannedRetry {
  const { progress, tasks, before, after } = setup
  if (progress.status === 'compensation-failed') return planRollback(setup)
  const keep = new Set(setup.keep)
  const withResults = stepsWithResults(setup)
  const plan = { stale: [] as string[], settled: [] as string[], rerun: [] as string[] }
  /** Steps that run again, or depend on one that does. Keeping an affected step does not shield those after it. */
  const affected = new Set<string>()

  /** The part of `affected` that follows from a result being replaced, not from a failed call being repeated. */
  const renewed = new Set<string>()

  /** The part of `affected` that follows from a step that really runs, and not from a change that is kept. */
  const downstream = new Set<string>()
  const kept = { outdated: new Set<string>(), running: new Set<string>() }
  const keptOutdated = new Set<string>()
  const altered = new Set<string>()
  const continued: string[] = []
  const reopened = new Set<string>()
  const instances = instancesByPath(tasks)

  /** `enclosing` is the key of a block, or empty. Returns whether any of the steps is affected. */
  function visitAll(edges: Edges, enclosing: string, around: Around): boolean {
    const pathOf = (name: string): string => pathIn(enclosing, name)
    const names = sortTopologically(edges)
    for (const name of names) visit(pathOf(name), (edges.get(name) ?? []).map(pathOf), around)
    return names.some((name) => affected.has(pathOf(name)))
  }

  function visit(path: string, dependencies: readonly string[], around: Around): void {
    const step = after.steps.get(stepNameOf(path)) as Step
    const task = tasks.get(path)
    const isKept = keep.has(step.name)
    const hasParts = step.parts.length > 0 && task !== undefined
    const isUndone = effectOf(tasks, path) === 'undone'
    const isEdited = hasParts && !isKept && task.status !== 'skipped' && isEditedInside(setup, step)
    const isFinished = isSettled(setup, path) && !isUndone && !isEdited
    const isOutdated =
      around.isRepeated || hasChanged(setup, step.name) || dependencies.some((other) => affected.has(other))
    if (isOutdated || !isFinished) affected.add(path)
    const isUpstreamRenewed = around.isRenewed || dependencies.some((other) => renewed.has(other))
    if (isUpstreamRenewed || isUndone || ((isOutdated || isEdited) && withResults.has(path))) renewed.add(path)
    // A signal that was sent early, or is still on its way, is about the earlier result.
    const hasOutdatedState =
      (isOutdated && (withResults.has(path) || hasParts)) ||
      (isUpstreamRenewed && withParts(step).some(({ action }) => action.kind === 'signal'))
    // Every retry repeats these `finally` steps (state/reset.ts), so the plan need not name them.
    const isRepeatedAnyway = step.isFinally && progress.stop !== undefined && before === after
    if (hasOutdatedState && !isKept && !isRepeatedAnyway) plan.stale.push(path)
    const isDownstream = around.isDownstream || dependencies.some((other) => downstream.has(other))
    if (isDownstream) downstream.add(path)
    if (isDownstream && isKept) kept.outdated.add(path)
    if (hasChanged(setup, step.name) || mayGetOtherValues(step, path, around)) altered.add(path)
    if (isOutdated && isKept) keptOutdated.add(path)
    if (isFinished && (isKept || !isOutdated)) {
      if (task?.status === 'failed' || step.isFinally || hasParts || (isKept && path.includes('.')))
        plan.settled.push(path)
      return
    }
    downstream.add(path)
    // The steps of a block that has not started are not visited.
    for (const { name } of hasParts ? [step] : withParts(step)) kept.running.add(name)
    if (isKept && around.isRepeated && path.includes('.')) continued.push(path)
    if (task !== undefined && task.status !== 'pending') plan.rerun.push(path)
    if (isEdited) reopened.add(path)
    const inside = {
      isRepeated: isOutdated && !isKept,
      isRenewed: isUpstreamRenewed && !isKept,
      // A changed list or condition gives the steps of a block other items.
      isDownstream: isDownstream || (isOutdated && !isKept),
    }
    for (const key of hasParts ? (instances.get(path) ?? []) : [])
      if ((key === path) === (step.forEach === null)) visitParts(step, key, inside, isEdited)
  }

  /** A step that only waits for one that runs again gets the same arguments as before. */
  function mayGetOtherValues({ action, forEach }: Step, path: string, around: Around): boolean {
    const templates = forEach === null ? [action.input] : [action.input, forEach]
    const scopes = [...lineageOf(path).slice(1), '']
    const runsAgain = (name: string): boolean => scopes.some((scope) => downstream.has(pathIn(scope, name)))
    const mayReadItem = ({ variables }: Template): boolean => [...variables].some((name) => !ofWholeRun.has(name))
    const hasFiles = action.kind === 'tool' && action.files !== null
    return (
      templates.some(({ readsClock, steps }) => readsClock || [...steps].some(runsAgain)) ||
      (around.isDownstream && templates.some(mayReadItem)) ||
      (hasFiles && downstream.has(path))
    )
  }

  /** `key` is a block, a step with pages or a model step that goes on, or one item of such a step. */
  function visitParts(step: Step, key: string, around: Around, isEdited: boolean): void {
    const edges = after.blocks.get(step.name)
    const { status } = tasks.get(key) ?? {}
    if (status === 'skipped') return
    if (edges !== undefined) {
      if ((visitAll(edges, key, around) || isEdited) && status === 'succeeded') reopened.add(key)
    } else if (effectOf(tasks, key) === 'undone') {
      plan.stale.push(...step.parts.map(({ name }) => pathIn(key, localNameOf(name))))
    } else if (!around.isRepeated) {
      // An error that the model has been told of is part of its conversation.
      for (const call of instances.get(pathIn(key, 'call')) ?? []) {
        const task = tasks.get(call)
        if (task?.status !== 'failed') continue
        // Up to 0.7.0, the model was told of more kinds of failure.
        const turns = instances.get(pathIn(key, 'turn')) ?? []
        const wasTold = turns.some((turn) => (tasks.get(turn)?.startedAt ?? 0) >= (task.finishedAt ?? Infinity))
        if (wasTold || goesBackToModel(task)) plan.settled.push(call)
      }
    }
  }

  for (const name of keep) checkKept(setup, name, withResults)
  for (const section of ['steps', 'finally'] as const) {
    const isRepeated = section === 'finally' && (progress.stop !== undefined || affected.size > 0)
    visitAll(after.edges[section], '', { isRepeated, isRenewed: false, isDownstream: isRepeated })
  }
  checkKeptApprovals(setup, kept)
  const removed = [...before.steps.keys()].filter((name) => !after.steps.has(name))
  // Without a rollback these effects are still in place, and repeating or dropping the step would lose track of them.
  const inEffect = [...plan.stale, ...removed].find(
    (name) => withResults.has(name) && canUndo(before.steps.get(stepNameOf(name)) as Step),
  )
  if (progress.stop === undefined && inEffect !== undefined)
    throw conflict(`step "${inEffect}" is still in effect and has changed or is gone; keep it, or start a new run`)
  const planned = {
    ...plan,
    removed,
    keptOutdated,
    altered,
    running: kept.running,
    ...(continued.length > 0 && { continued }),
    ...(reopened.size > 0 && { reopened: [...reopened] }),
  }
  const done = doneTasks(setup, planned, { affected, running: kept.running })
  if (done.size === 0) return planned
  const rerun = plan.rerun.filter((path) => !lineageWithSteps(path).some((key) => done.has(key)))
  return { ...planned, rerun, done: [...done] }
}

/** What a step inherits from its section or its block. */
type Around = { readonly isRepeated: boolean; readonly isRenewed: boolean; readonly isDownstream: boolean }

/** The keys of each step and its items. */
function instancesByPath(tasks: ReadonlyMap<string, Task>): Map<string, string[]> {
  const instances = new Map<string, string[]>()
  for (const key of tasks.keys()) {
    const { step, isCompensation } = parseTaskKey(key)
    if (!instances.has(step)) instances.set(step, [])
    if (!isCompensation) instances.get(step)?.push(key)
  }
  return instances
}

/** The rollback goes on where it failed, so every step that has run must keep its shape and its compensation. */
function planRollback({ tasks, before, after, keep }: RetrySetup): PlannedRetry {
  if (keep.length > 0) throw conflict('this retry only repeats the failed compensations, so there is no step to keep')
  const rerun: string[] = []
  for (const [key, task] of tasks) {
    const name = stepNameOf(key)
    const old = before.steps.get(name)
    const step = after.steps.get(name)
    if (!isSameShape(old, step) || (old?.compensate === null) !== (step?.compensate === null))
      throw conflict(
        `the latest version removes step "${name}", changes its kind, or adds or removes its compensation; restore it, or terminate the run`,
      )
    if (parseTaskKey(key).isCompensation && task.status === 'failed' && !isGroup(task)) rerun.push(key)
  }
  // If a compensation's call has changed, its stored result must not be checked again in place of a new call.
  const stale = rerun.filter((key) => {
    const [old, latest] = [before, after].map(({ definition }) => sourceOf(definition, stepNameOf(key))?.compensate)
    return tasks.get(key)?.isUnjudged === true && !hasSameEffect(old, latest)
  })
  return { stale, settled: [], removed: [], rerun, keptOutdated: new Set(), altered: new Set(), running: new Set() }
}

/**
 * Whether the run could continue past this task. A failed task counts only if both definitions have `continueOnError`.
 */
function isSettled({ tasks, before, after }: RetrySetup, key: string): boolean {
  const { status, error } = tasks.get(key) ?? {}
  if (status !== 'failed') return status === 'succeeded' || status === 'skipped'
  const name = stepNameOf(key)
  return [before.steps.get(name), after.steps.get(name)].every((step) => step?.continueOnError && isTolerable(error))
}

/**
 * The paths and names of the steps of which something would survive the retry: a result that was not undone, or a child
 * run.
 */
function stepsWithResults(setup: RetrySetup): Set<string> {
  const steps = new Set<string>()
  for (const [key, { child, isUnjudged }] of setup.tasks) {
    const { isCompensation } = parseTaskKey(key)
    const isUndone = effectOf(setup.tasks, key) === 'undone'
    if (!isCompensation && (child !== undefined || ((isUnjudged ?? isSettled(setup, key)) && !isUndone)))
      for (const each of lineageOf(key)) steps.add(parseTaskKey(each).step).add(stepNameOf(each))
  }
  return steps
}

function checkKept({ before, after }: RetrySetup, name: string, withResults: ReadonlySet<string>): void {
  if (!after.steps.has(name))
    throw new OperatingError(
      'bad-request',
      `cannot keep unknown step "${name}"${suggest(name, new Set(after.steps.keys()))}`,
    )
  if (!withResults.has(name)) throw conflict(`cannot keep step "${name}": it did not finish, or was undone`)
  if (!isSameShape(before.steps.get(name), after.steps.get(name)))
    throw conflict(`cannot keep step "${name}": it is another kind of step in the latest version`)
}

function hasChanged({ before, after }: RetrySetup, name: string): boolean {
  if (before === after) return false
  return (
    !isSameShape(before.steps.get(name), after.steps.get(name)) ||
    !hasSameEffect(sourceOf(before.definition, name), sourceOf(after.definition, name))
  )
}

/** A change of a block's steps or outputs repeats only what it affects. */
function isEditedInside(setup: RetrySetup, { name, parts, action }: Step): boolean {
  const { before, after } = setup
  if (before === after || !traitsOf(action).isBlock) return false
  const outputsOf = ({ definition }: CompiledWorkflow): string =>
    canonicalize(sourceOf(definition, name)?.outputs ?? null)
  return (
    outputsOf(before) !== outputsOf(after) ||
    parts.some((part) => hasChanged(setup, part.name) || isEditedInside(setup, part))
  )
}

const conflict = (message: string): OperatingError => new OperatingError('conflict', message)
