/** Decides which steps a retry of a finished run repeats: whatever did not finish or was undone, and all that depends on it. */
import { canonicalize } from 'json-canonicalize'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Step } from '../definition/compile-step.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { sortTopologically } from '../definition/graph.ts'
import { suggest } from '../definition/problems.ts'
import type { Progress, RetryPlan, Task } from '../state/records.ts'
import { parseTaskKey, taskKey } from '../state/task-key.ts'
import { toleratesError } from './draft.ts'

export type RetrySetup = {
  readonly progress: Progress
  readonly tasks: ReadonlyMap<string, Task>
  /** The definition that the run has used. */
  readonly before: CompiledWorkflow
  /** The definition that it continues on. */
  readonly after: CompiledWorkflow
  readonly keep: readonly string[]
}

/** `rerun` lists the steps, or the compensations, that had started and now run again. */
export type PlannedRetry = Pick<RetryPlan, 'stale' | 'settled' | 'removed'> & { readonly rerun: readonly string[] }

/** Options that cannot change the result of a step that has finished. */
const neutralOptions = new Set(
  'description retry timeoutMs concurrencyMax continueOnError compensate resources idempotent onUnknown'.split(' '),
)

/** Throws `bad-request` or `conflict`. */
export function planRetry(setup: RetrySetup): PlannedRetry {
  const { progress, tasks, before, after } = setup
  if (progress.status === 'compensation-failed') return planRollback(setup)
  const keep = new Set(setup.keep)
  const withResults = stepsWithResults(setup)
  const plan = { stale: [] as string[], settled: [] as string[], rerun: [] as string[] }
  /** Steps that run again or are downstream of one that does. A kept step passes that on. */
  const affected = new Set<string>()

  /** The part of `affected` that follows from a result being replaced, not from a failed call being repeated. */
  const renewed = new Set<string>()

  function visit(step: Step, dependencies: readonly string[], isRepeated: boolean): void {
    const { name } = step
    const task = tasks.get(name)
    const isFinished = isSettled(setup, name) && !tasks.has(taskKey(name, null, true))
    const isOutdated = isRepeated || hasChanged(setup, name) || dependencies.some((other) => affected.has(other))
    if (isOutdated || !isFinished) affected.add(name)
    const isUpstreamRenewed = dependencies.some((other) => renewed.has(other))
    if (isUpstreamRenewed || tasks.has(taskKey(name, null, true)) || (isOutdated && withResults.has(name)))
      renewed.add(name)
    // A signal that was sent early, or is still on its way, is about the earlier result.
    const hasOutdatedState =
      (isOutdated && withResults.has(name)) || (isUpstreamRenewed && step.action.kind === 'signal')
    // A retry at feature level 2 repeats these `finally` steps too, so the plan need not name them.
    const isRepeatedAnyway = step.isFinally && progress.stop !== undefined && before === after
    if (hasOutdatedState && !keep.has(name) && !isRepeatedAnyway) plan.stale.push(name)
    if (isFinished && (keep.has(name) || !isOutdated)) {
      if (task?.status === 'failed' || step.isFinally) plan.settled.push(name)
    } else if (task !== undefined && task.status !== 'pending') plan.rerun.push(name)
  }

  for (const name of keep) checkKept(setup, name, withResults)
  for (const section of ['steps', 'finally'] as const) {
    const isRepeated = section === 'finally' && (progress.stop !== undefined || affected.size > 0)
    const edges = after.edges[section]
    for (const name of sortTopologically(edges)) visit(after.steps.get(name) as Step, edges.get(name) ?? [], isRepeated)
  }
  const removed = [...before.steps.keys()].filter((name) => !after.steps.has(name))
  // Without a rollback these effects are still in place, and repeating or dropping the step would lose track of them.
  const inEffect = [...plan.stale, ...removed].find((name) => withResults.has(name) && canUndo(before.steps.get(name)))
  if (progress.stop === undefined && inEffect !== undefined)
    throw conflict(`step "${inEffect}" is still in effect and has changed or is gone; keep it, or start a new run`)
  return { ...plan, removed }
}

/** The rollback goes on where it failed, so every step that has run must keep its shape and its compensation. */
function planRollback({ tasks, before, after, keep }: RetrySetup): PlannedRetry {
  if (keep.length > 0) throw conflict('this retry only repeats the failed compensations, so there is no step to keep')
  const rerun: string[] = []
  for (const [key, { status, items }] of tasks) {
    const { step: name, isCompensation } = parseTaskKey(key)
    const [old, step] = [before.steps.get(name), after.steps.get(name)]
    if (!isSameShape(old, step) || (old?.compensate === null) !== (step?.compensate === null))
      throw conflict(
        `the latest version removes step "${name}", changes its kind, or adds or removes its compensation; restore it, or terminate the run`,
      )
    if (isCompensation && status === 'failed' && items === undefined) rerun.push(key)
  }
  return { stale: [], settled: [], removed: [], rerun }
}

/** The run went on after it. A failure counts only if both definitions continue on it. */
function isSettled({ tasks, before, after }: RetrySetup, key: string): boolean {
  const { status, error } = tasks.get(key) ?? {}
  if (status !== 'failed') return status === 'succeeded' || status === 'skipped'
  const { step: name } = parseTaskKey(key)
  return [before.steps.get(name), after.steps.get(name)].every((step) => step && toleratesError(step, error))
}

/** The steps of which something would survive the retry: a result that was not undone, or a child run. */
function stepsWithResults(setup: RetrySetup): Set<string> {
  const steps = new Set<string>()
  for (const [key, { child }] of setup.tasks) {
    const { step, item, isCompensation } = parseTaskKey(key)
    const isUndone = setup.tasks.has(taskKey(step, item, true))
    if (!isCompensation && (child !== undefined || (isSettled(setup, key) && !isUndone))) steps.add(step)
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
  const textOf = ({ definition }: CompiledWorkflow): string => {
    const options = Object.entries(definition.steps[name] ?? definition.finally?.[name] ?? {})
    return canonicalize(Object.fromEntries(options.filter(([key]) => !neutralOptions.has(key))))
  }
  return !isSameShape(before.steps.get(name), after.steps.get(name)) || textOf(before) !== textOf(after)
}

function isSameShape(left: Step | undefined, right: Step | undefined): boolean {
  if (left === undefined || right === undefined) return false
  const isSameKind = left.action.kind === right.action.kind && left.isFinally === right.isFinally
  return isSameKind && (left.forEach === null) === (right.forEach === null)
}

const canUndo = (step: Step | undefined): boolean =>
  step !== undefined && !step.isFinally && (step.compensate !== null || step.action.kind === 'workflow')

const conflict = (message: string): OperatingError => new OperatingError('conflict', message)
