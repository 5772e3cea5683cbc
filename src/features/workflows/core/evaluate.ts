/**
 * Evaluates the `${{ }}` expressions of a step, with the inputs and the results of its run as variables. Results can be
 * large, so only those that an expression mentions are read.
 */
import { CostBudget, costMax, ValueError, type Host } from '../../../expressions/budget.ts'
import type { Variables } from '../../../expressions/expression.ts'
import { describeValue } from '../../../expressions/met-values.ts'
import { withinBudget } from '../../../expressions/value.ts'
import { isObject } from '../../../std/is-object.ts'
import { checkValue } from '../../../std/json/json-budget.ts'
import type { Template } from '../definition/template.ts'
import { filesVariable } from './files/values.ts'
import { lineageOf, pathIn, stepNameOf, taskKey } from '../base/task-key.ts'
import { stringifyExact } from '../../../std/json/exact-json.ts'
import { lostMemoryText } from '../state/memory/tables.ts'
import { refuseBytesAsText } from './bytes-as-text.ts'
import type { Draft, TaskRef } from './draft.ts'
import { publicStatus, valueOf, type ResultField } from './values.ts'

/** Throws ValueError. */
export function evaluate(draft: Draft, template: Template, ref: TaskRef | null, given: Variables = {}): unknown {
  draft.weight += draft.ports.takeWork()
  const variables: Record<string, unknown> = {}
  for (const name of template.variables)
    variables[name] = Object.hasOwn(given, name) ? given[name] : variable(draft, name, ref)
  const steps = new Map<string, unknown>()
  for (const name of template.steps) {
    const path = pathOfStep(draft, name, ref)
    // Within an item's `until` or `compensate`, the step's own name means that item.
    steps.set(name, stepVariable(draft, path, path === ref?.path ? ref.item : null))
  }
  variables.steps = steps
  const budget = new CostBudget(costMax, { ...hostFor(draft, ref), refusesNull: draft.spec.refusesNull })
  try {
    const value = template.render(variables, budget)
    withinBudget(() => checkValue(value))
    if (budget.encodedBytes && template === ref?.action.input) refuseBytesAsText(draft, ref, value, budget.encodedBytes)
    return value
  } finally {
    // Costly expressions end the iteration early, so a wide fan-out cannot block the event loop for long.
    draft.weight += budget.spent + draft.ports.takeWork()
  }
}

export function evaluateCondition(draft: Draft, template: Template, ref: TaskRef, given?: Variables): boolean {
  const value = evaluate(draft, template, ref, given)
  if (typeof value === 'boolean') return value
  throw unexpected(draft, 'a condition', 'true or false', value)
}

/** Like an expression's own error, it names only the type where the run must not show values. */
export function unexpected(draft: Draft, what: string, expected: string, value: unknown): ValueError {
  const shown = draft.ports.host.reveal?.(stringifyExact(value).slice(0, 100)) ?? describeValue(value, {})
  return new ValueError(`${what} must be ${expected}, but is ${shown}`)
}

/** Finds a step by its local name: within the task, beside it, or around it. */
function pathOfStep({ workflow }: Draft, name: string, ref: TaskRef | null): string {
  if (ref === null || workflow.blocks.size === 0) return name
  const isWritten = (path: string): boolean => workflow.steps.get(stepNameOf(path))?.isGenerated === false
  return (
    lineageOf(taskKey(ref.path, ref.item))
      .map((key) => pathIn(key, name))
      .find(isWritten) ?? name
  )
}

/** In a block, `signalUrl` means the signal step of the same item. */
function hostFor(draft: Draft, ref: TaskRef | null): Host {
  const { host } = draft.ports
  const { signalUrl } = host
  if (signalUrl === undefined || draft.workflow.blocks.size === 0) return host
  return { ...host, signalUrl: (step) => signalUrl(pathOfStep(draft, step, ref)) }
}

function variable(draft: Draft, name: string, ref: TaskRef | null): unknown {
  const { spec, progress } = draft
  if (name === 'inputs') return draft.read(spec.inputs)
  if (name === 'run') {
    const { id, workflow, createdAt, scheduledAt = null } = spec
    const status =
      progress.phase === 'steps' ? 'running' : progress.phase === 'rollback' ? 'compensating' : draft.outcome
    return { id, workflow, createdAt, scheduledAt, status, error: progress.error ?? null }
  }
  if (name === 'memory' && draft.workflow.remember !== null) return memoryVariable(draft)
  if (ref === null) return null
  if (name === 'output' || name === 'result' || name === 'text')
    return valueOf(name, draft, ref.step, taskKey(ref.path, ref.item))
  if (name === 'page') return BigInt((ref.item ?? 0) + 1)
  const loop = loopOf(draft, name, ref)
  if (loop === undefined) return null
  return name === 'index' ? BigInt(loop.item) : listOf(draft, loop.path)[loop.item]
}

type ItemRef = TaskRef & { readonly item: number }

/** `item` and `index` belong to the nearest `forEach`, and any other name to the one with that `as`. */
function loopOf(draft: Draft, name: string, ref: TaskRef): ItemRef | undefined {
  for (const key of lineageOf(ref.key)) {
    const loop = draft.ref(key)
    const { item, step } = loop
    if (item === null || step.forEach === null) continue
    if (name === 'index' || name === 'item' || name === step.itemName) return loop as ItemRef
  }
  return undefined
}

/** The template's variables that stand for an item. Each has only the fields that the template reads. */
export function itemsReadBy(
  draft: Draft,
  template: Template,
  ref: TaskRef,
): { name: string; loop: ItemRef; item: unknown }[] {
  return [...template.variables].flatMap((name) => {
    const loop = name === 'index' ? undefined : loopOf(draft, name, ref)
    if (loop === undefined) return []
    return { name, loop, item: partAt(listOf(draft, loop.path)[loop.item], pathsWithin(name, template.paths)) }
  })
}

/**
 * Copies only the fields at `paths`. An outer item may hold the whole list of an inner loop. Examining all of it for
 * each inner item would take quadratic time.
 */
function partAt(value: unknown, paths: Template['paths']): unknown {
  if (!isObject(value) || paths.some(({ length }) => length === 0)) return value
  const names = [...new Set(paths.map(([name]) => name as string))].filter((name) => Object.hasOwn(value, name))
  return Object.fromEntries(names.map((name) => [name, partAt(value[name], pathsWithin(name, paths))]))
}

const pathsWithin = (name: string, paths: Template['paths']): Template['paths'] =>
  paths.filter(([first]) => first === name).map((path) => path.slice(1))

/** The list of a `forEach` step. Every item reads it, so it is cached here. `read` itself caches only blobs. */
export function listOf(draft: Draft, step: string): unknown[] {
  const { input = '[]' } = draft.get(step)
  if (typeof input !== 'string') return draft.read(input) as unknown[]
  return draft.ports.cached(`${step} list`, (values) => values.read(input)) as unknown[]
}

/** Each name of `remember` is null until a run has stored it. */
function memoryVariable(draft: Draft): unknown {
  const { recalled, hasLostMemory } = draft.run
  if (recalled === undefined && hasLostMemory) throw new ValueError(`${lostMemoryText}; start a new run`)
  const stored = new Map(Object.entries((recalled && draft.ports.memory.recall(recalled)) ?? {}))
  draft.weight += (recalled?.text.length ?? 0) / 64
  const names = Object.keys(draft.workflow.definition.remember ?? {})
  return Object.fromEntries(names.map((name) => [name, stored.get(name) ?? null]))
}

function itemsVariable(draft: Draft, step: string): unknown[] {
  const { items, input = '[]' } = draft.get(step)
  if (items === undefined) return []
  draft.weight += items
  return (draft.read(input) as unknown[]).map((item, index) => {
    const task = draft.get(taskKey(step, index))
    const status = publicStatus(task, draft.tasks.get(taskKey(step, index, true)))
    return { index, item, status, error: task.error ?? null }
  })
}

type LazyField = ResultField | 'files' | 'items'

const readField = Symbol('readField')

const lazyField = (field: LazyField, enumerable = true): PropertyDescriptor => ({
  enumerable,
  get(this: { [readField](field: LazyField): unknown }) {
    return this[readField](field)
  },
})

/** All steps share these getters. V8 would keep a step's own, with all that they refer to, until a full collection. */
const lazyFields: Record<LazyField, PropertyDescriptor> = {
  output: lazyField('output'),
  result: lazyField('result'),
  files: lazyField('files'),
  items: lazyField('items'),
  // It is not enumerable, so that `toJson(steps.NAME)` stays as it was before `text` existed.
  text: lazyField('text', false),
}

function stepVariable(draft: Draft, name: string, item: number | null): unknown {
  const { key, step } = draft.ref(taskKey(name, item))
  const task = draft.get(key)
  function compute(field: LazyField): unknown {
    if (field === 'files') return filesVariable(draft.tasks, key)
    if (field === 'items') return itemsVariable(draft, key)
    if (task.items === undefined) return valueOf(field, draft, step, key)
    return draft.ports.cached(`${key}.${field}`, (source) =>
      valueOf(field, { ...source, tasks: draft.tasks }, step, key),
    )
  }
  const values: Partial<Record<LazyField, unknown>> = {}
  const fields = {
    status: publicStatus(task, draft.tasks.get(taskKey(name, item, true))),
    error: task.error ?? null,
    [readField](field: LazyField): unknown {
      if (field === 'files') draft.weight += task.items ?? 0
      return (values[field] ??= compute(field))
    },
  }
  return Object.defineProperties(fields, lazyFields)
}
