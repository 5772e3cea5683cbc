/** Evaluates a template in a run. Only the values that it mentions are read. */
import { CostBudget, costMax, ValueError } from '../../../expressions/budget.ts'
import type { Variables } from '../../../expressions/expression.ts'
import { withinBudget } from '../../../expressions/value.ts'
import { checkValue } from '../../../std/json-budget.ts'
import type { Template } from '../definition/template.ts'
import { filesVariable } from '../files/core/values.ts'
import { taskKey } from '../state/task-key.ts'
import { stringifyExact } from '../../../std/exact-json.ts'
import type { Draft, TaskRef } from './draft.ts'
import { publicStatus, valueOf } from './values.ts'

/** Throws ValueError. */
export function evaluate(draft: Draft, template: Template, ref: TaskRef | null, given: Variables = {}): unknown {
  draft.weight += draft.ports.takeWork()
  const variables: Record<string, unknown> = {}
  for (const name of template.variables) variables[name] = name in given ? given[name] : variable(draft, name, ref)
  const steps = new Map<string, unknown>()
  // Within an item's `until` or `compensate`, the step's own name means that item.
  for (const name of template.steps)
    steps.set(name, stepVariable(draft, name, name === ref?.step.name ? ref.item : null))
  variables.steps = steps
  const budget = new CostBudget(costMax, draft.ports.host)
  try {
    const value = template.render(variables, budget)
    withinBudget(() => checkValue(value))
    return value
  } finally {
    // Costly expressions end the turn early, so a wide fan-out cannot block the event loop for long.
    draft.weight += budget.spent + draft.ports.takeWork()
  }
}

export function evaluateCondition(draft: Draft, template: Template, ref: TaskRef, given?: Variables): boolean {
  const value = evaluate(draft, template, ref, given)
  if (typeof value === 'boolean') return value
  throw unexpected('a condition', 'true or false', value)
}

export function unexpected(what: string, expected: string, value: unknown): ValueError {
  return new ValueError(`${what} must be ${expected}, but is ${stringifyExact(value).slice(0, 100)}`)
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
  if (ref === null) return null
  if (name === 'output' || name === 'result') return valueOf(name, draft, ref.step, ref.item)
  if (name === 'index') return BigInt(ref.item ?? 0)
  return (draft.read(draft.get(ref.step.name).input ?? '[]') as unknown[])[ref.item ?? 0]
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

function stepVariable(draft: Draft, name: string, item: number | null): unknown {
  const { key, step } = draft.ref(taskKey(name, item))
  const task = draft.get(key)
  const read = (field: 'output' | 'result'): unknown =>
    task.items === undefined
      ? valueOf(field, draft, step, item)
      : draft.ports.cached(`${key}.${field}`, (source) => valueOf(field, { ...source, tasks: draft.tasks }, step, item))
  const values: { output?: unknown; result?: unknown; items?: unknown; files?: unknown } = {}
  return {
    status: publicStatus(task, draft.tasks.get(taskKey(name, item, true))),
    error: task.error ?? null,
    get output() {
      return (values.output ??= read('output'))
    },
    get result() {
      return (values.result ??= read('result'))
    },
    get files() {
      draft.weight += task.items ?? 0
      return (values.files ??= filesVariable(draft.tasks, key))
    },
    get items() {
      return (values.items ??= itemsVariable(draft, key))
    },
  }
}
