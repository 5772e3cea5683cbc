/**
 * A workflow remembers deduplication keys by step, and values by name. Renaming a step or changing its key therefore
 * makes the workflow forget, and handle old items again. This file compares two versions, and warns of that.
 */
import type { Definition, StepDefinition } from '../../definition/schema.ts'
import { stepsOf } from '../../definition/uses.ts'
import type { WorkflowTables } from '../../state/records.ts'
import { keyPrefix } from '../../state/memory/tables.ts'

/** The expression of each step's key, and the names of the values. */
export type MemoryUse = { readonly keys: ReadonlyMap<string, string>; readonly names: readonly string[] }

export function memoryUseOf(definition: Pick<Definition, 'steps' | 'finally' | 'remember'>): MemoryUse {
  const keys = new Map<string, string>()
  for (const { path, call } of stepsOf(definition))
    if (call.once !== undefined) keys.set(path.filter((_, index) => index % 2 === 1).join('.'), expressionOf(call.once))
  return { keys, names: Object.keys(definition.remember ?? {}) }
}

/** The braces around an expression, and the spaces inside them, make no difference. */
export function expressionOf(once: NonNullable<StepDefinition['once']>): string {
  const source = (typeof once === 'string' ? once : once.key).trim()
  return (source.includes('${{') ? source : `\${{${source}}}`)
    .split(/\$\{\{|\}\}/)
    .map((part, index) => (index % 2 === 1 ? part.trim() : part))
    .join('\0')
}

/** The steps with `once`, and the remembered names, for which the workflow has stored something. Undefined if none. */
export function storedMemoryOf(tables: WorkflowTables, workflow: string): MemoryUse | undefined {
  const hasKeys = (step?: string): boolean =>
    tables.onceKeys.keys({ prefix: keyPrefix(workflow, step), limit: 1 }).length > 0
  const hasValues = tables.memories.get(workflow)?.run !== undefined
  const text = tables.definitions.get(tables.workflows.get(workflow)?.digest ?? '')
  if (text === undefined || !(hasValues || hasKeys())) return undefined
  const { keys, names } = memoryUseOf(JSON.parse(text) as Definition)
  return { keys: new Map([...keys].filter(([step]) => hasKeys(step))), names: hasValues ? names : [] }
}

const lead = (workflow: string): string => `workflow ${workflow} loses`

export const isOrphanWarning = (workflow: string, warning: string): boolean => warning.startsWith(lead(workflow))

const valueLead = (workflow: string): string => `${lead(workflow)} the remembered value`

export const isLostValueWarning = (workflow: string, warning: string): boolean =>
  warning.startsWith(valueLead(workflow))

/** Without `next`, the workflow is deleted. */
export function orphanWarnings(workflow: string, stored: MemoryUse | undefined, next: MemoryUse | undefined): string[] {
  if (stored === undefined) return []
  if (next === undefined)
    return [`${lead(workflow)} its memory, so a workflow that replaces it handles every item again`]
  const ofKeys = [...stored.keys].flatMap(([step, key]) => {
    if (next.keys.get(step) === key) return []
    const cause = next.keys.has(step) ? 'its "once" has another expression' : 'no step of that name has "once" any more'
    return `${lead(workflow)} track of the keys of step "${step}", because ${cause}; their items can be handled again`
  })
  const dropped = stored.names.filter((name) => !next.names.includes(name))
  return [...ofKeys, ...dropped.map((name) => `${valueLead(workflow)} "${name}"`)]
}
