/**
 * Finds the writes that a retry would make a second time. It resets the tasks as the state machine will, so the list
 * cannot differ from what then happens.
 */
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { toolsOf, type ToolAction } from '../definition/step.ts'
import { sourceOf } from '../definition/uses.ts'
import { isGroup, type Task } from '../state/records.ts'
import { resetCompensation, resetSteps } from '../state/reset.ts'
import { enclosingOf, lineageOf, parseTaskKey, stepNameOf } from '../base/task-key.ts'
import { effectOf, mayBeInPlace } from '../state/effect.ts'
import type { PlannedRetry, RetrySetup } from './retry-plan.ts'

export type RepeatedWrite = {
  /** The step in the retried run's definition. For a call in a child run, the step that started the child. */
  readonly step: string
  /** Its key, after those of the child runs around it: `order[2]/notify`. */
  readonly task: string
  readonly tool: string
  readonly effect: 'possible' | 'certain'
}

type PastRun = Pick<RetrySetup, 'tasks' | 'before'>

export type WritePorts = {
  isReadOnly(tool: string): boolean
  isIdempotent(tool: string): boolean
  /** Undefined unless the tool's server has `isolation: session`. */
  readonly sessionServerOf: (tool: string) => string | undefined
  child(id: string): PastRun | null
  /** How the child would be retried in place. Null: it would not. */
  retryOfChild(id: string): { readonly setup: RetrySetup; readonly plan: PlannedRetry } | null
}

/**
 * Lists the writes of the tasks that the plan resets. An idempotent call that keeps its idempotency key is left out.
 */
export function repeatedWrites(setup: RetrySetup, plan: PlannedRetry, ports: WritePorts): RepeatedWrite[] {
  const addedTargets = targetsOfAddedSteps(setup)
  const tasksAfterReset = new Map([...unreachedTasks(setup, plan), ...resetTasks(setup, plan)])
  return [...tasksAfterReset].flatMap(([key, afterReset]) => {
    const isRemoved = afterReset === null
    if (isRemoved) return isRenamed(setup, key, addedTargets) ? writesOf(setup, key, ports) : []

    const task = setup.tasks.get(key) as Task
    const reset = { key, task, afterReset }
    if (task.child !== undefined) return repeatedByChild(setup, plan, reset, task.child, ports)
    return repeatedByCall(setup, plan, reset, ports)
  })
}

/** A task as it is now, and as the retry will leave it. */
type Reset = { readonly key: string; readonly task: Task; readonly afterReset: Task }

/** The tasks that an earlier retry has reset, but did not reach before it ended. */
function unreachedTasks({ tasks }: RetrySetup, plan: PlannedRetry): [string, Task][] {
  return [...tasks].filter(([key, { status }]) => status === 'pending' && plan.running.has(stepNameOf(key)))
}

function targetsOfAddedSteps({ before, after }: RetrySetup): Set<string> {
  const added = [...after.steps.values()].filter(({ name }) => !before.steps.has(name))
  return new Set(added.flatMap(({ name }) => targetsOf(after, name)))
}

/** A step that was renamed, or moved into a block, looks like a removed step and an added one with the same target. */
function isRenamed({ tasks, before }: RetrySetup, key: string, addedTargets: ReadonlySet<string>): boolean {
  if (parseTaskKey(key).isCompensation) return false
  const { tool } = tasks.get(key) as Task
  const targets = tool === undefined ? targetsOf(before, stepNameOf(key)) : [tool]
  return targets.some((target) => addedTargets.has(target))
}

function repeatedByChild(
  setup: RetrySetup,
  plan: PlannedRetry,
  { key, afterReset }: Reset,
  child: string,
  ports: WritePorts,
): RepeatedWrite[] {
  // A kept step starts a new child if its inputs turn out to differ.
  const mayGetOtherInputs = lineageOf(key).some((each) => plan.keptOutdated.has(parseTaskKey(each).step))
  const mayStartNewChild = afterReset.child === undefined || mayGetOtherInputs
  if (mayStartNewChild) return writesOf(setup, key, ports)

  const retry = ports.retryOfChild(child)
  return retry === null ? [] : withinChild(key, repeatedWrites(retry.setup, retry.plan, ports))
}

function repeatedByCall(setup: RetrySetup, plan: PlannedRetry, reset: Reset, ports: WritePorts): RepeatedWrite[] {
  const { key, afterReset } = reset
  const call = callOf(setup, key)
  if (call === null) return []
  // `failWhen` could not be evaluated, so the retry checks the stored result again instead of calling.
  if (afterReset.isUnjudged) return []

  const isPolled = call.until !== null
  const isRepeatable = isPolled || (call.idempotent ?? ports.isIdempotent(call.tool))
  if (isRepeatable && keepsIdempotencyKey(plan, reset)) return []

  const mayHaveWritten = failedByOldCondition(setup, key) && !ports.isReadOnly(call.tool)
  if (mayHaveWritten) return [{ step: stepNameOf(key), task: key, tool: call.tool, effect: 'possible' }]
  return writesOf(setup, key, ports)
}

function keepsIdempotencyKey(plan: PlannedRetry, { key, task, afterReset }: Reset): boolean {
  const getsNewKey = afterReset.round !== task.round
  const gotNewKeyEarlier = task.status === 'pending' && task.keyUses === undefined
  const { step } = parseTaskKey(key)
  const mayChangeArguments = plan.stale.includes(step) || plan.altered.has(step)
  return !getsNewKey && !gotNewKeyEarlier && !mayChangeArguments
}

/** Whether the call has failed only by a `failWhen` that has changed since. */
function failedByOldCondition({ tasks, before, after }: RetrySetup, key: string): boolean {
  const { result, error } = tasks.get(key) as Task
  const countsAsToolError = error?.code === 'tool-error' && result !== undefined && effectOf(tasks, key) === 'none'
  if (!countsAsToolError) return false
  const isErrorOfServer = typeof result === 'string' && jsonScalarAt(result, 'isError') === true
  if (isErrorOfServer) return false

  const oldCondition = failWhenOf(before, key)
  return oldCondition !== undefined && oldCondition !== failWhenOf(after, key)
}

function failWhenOf({ definition }: CompiledWorkflow, key: string): unknown {
  const step = sourceOf(definition, stepNameOf(key))
  const action = parseTaskKey(key).isCompensation ? step?.compensate : step
  return action?.failWhen
}

/** The tasks that the retry changes, each as it will be afterwards. Null: the task is removed. */
export function resetTasks({ progress, tasks, before }: RetrySetup, plan: PlannedRetry): Map<string, Task | null> {
  if (progress.status === 'compensation-failed')
    return new Map(plan.rerun.map((key) => [key, resetCompensation(key, tasks.get(key) as Task, plan)]))
  const repeatedFinally = progress.stop === undefined ? [] : [...before.edges.finally.keys()]
  return new Map([...resetSteps(tasks, repeatedFinally, plan)].filter(([key]) => tasks.has(key)))
}

/** The writes of one task, or of its child run, that may still be in place. */
export function writesOf(run: PastRun, key: string, ports: WritePorts): RepeatedWrite[] {
  const step = run.before.steps.get(stepNameOf(key))
  // The compensation of a model step, or of a child run, stands for all of its calls.
  const definedKey = step?.isGenerated ? enclosingOf(key) : key
  const definedStep = stepNameOf(definedKey)
  const hasCompensation = run.before.steps.get(definedStep)?.compensate !== null
  const isUndone = hasCompensation && effectOf(run.tasks, definedKey) === 'undone'
  if (isUndone) return []

  const childId = run.tasks.get(key)?.child
  const child = childId === undefined ? null : ports.child(childId)
  if (child !== null) {
    const keys = [...child.tasks.keys()].filter((each) => !parseTaskKey(each).isCompensation)
    const writes = keys.flatMap((each) => writesOf(child, each, ports))
    return withinChild(key, writes)
  }
  const call = callOf(run, key)
  const effect = effectOf(run.tasks, key)
  if (call === null || !mayBeInPlace(effect) || ports.isReadOnly(call.tool)) return []
  return [{ step: definedStep, task: key, tool: call.tool, effect }]
}

/** Null if the task itself calls no tool. */
function callOf({ tasks, before }: PastRun, key: string): ToolAction | null {
  const task = tasks.get(key) as Task
  const step = before.steps.get(stepNameOf(key))
  const action = parseTaskKey(key).isCompensation ? step?.compensate : step?.action
  if (action?.kind !== 'tool' || action.model !== undefined || isGroup(task)) return null
  return task.tool === undefined ? action : { ...action, tool: task.tool }
}

/** The tools and the workflow that a step names. */
function targetsOf({ steps }: CompiledWorkflow, name: string): readonly string[] {
  const action = steps.get(name)?.action
  if (action === undefined) return []
  if ('workflow' in action) return [`workflow ${action.workflow}`]
  return toolsOf(action)
}

function withinChild(key: string, writes: readonly RepeatedWrite[]): RepeatedWrite[] {
  return writes.map((write) => ({ ...write, step: stepNameOf(key), task: `${key}/${write.task}` }))
}
