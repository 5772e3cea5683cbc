/** Finds the signal step that a name such as `paid`, `paid[2]` or `each[2].paid` addresses. */
import { ValueError } from '../../../expressions/budget.ts'
import { limits } from '../base/limits.ts'
import { lineageOf, parseTaskKey, stepNameOf } from '../base/task-key.ts'
import type { InputAction } from './step.ts'
import type { CompiledWorkflow } from './compile.ts'
import type { StepDefinition } from './schema.ts'

/** Throws ValueError. */
export function signalTarget({ steps }: Pick<CompiledWorkflow, 'steps'>, key: string): InputAction {
  const isWellFormed = key.split('.').every((part) => /^[\w-]+(?:\[(?:0|[1-9]\d*)\])?$/.test(part))
  const step = isWellFormed ? steps.get(stepNameOf(key)) : undefined
  if (step?.action.kind !== 'signal') {
    const names = [...steps.values()].filter(({ action }) => action.kind === 'signal').map((each) => each.name)
    const hint = names.length === 0 ? 'the workflow has none' : `use one of ${names.slice(0, 20).join(', ')}`
    throw new ValueError(`${JSON.stringify(key.slice(0, 100))} is not a signal step; ${hint}`)
  }
  for (const each of lineageOf(key)) {
    const { step: name, item } = parseTaskKey(each)
    const hasItems = steps.get(stepNameOf(each))?.forEach !== null
    const rest = key.slice(each.length)
    if (!hasItems && item !== null) throw new ValueError(`step "${name}" has no items; use "${name}${rest}"`)
    if (hasItems && (item ?? Infinity) >= limits.items)
      throw new ValueError(`step "${name}" takes one signal per item; name the item, as in "${name}[0]${rest}"`)
  }
  return step.action
}

/** The signal steps whose URL a step hands out, as far as their names are constants. */
export function signalsIssuedBy(source: StepDefinition): string[] {
  const calls = JSON.stringify({ ...source, compensate: null, steps: null }).matchAll(
    /signalUrl\(\s*(?:\\"|')([\w-]+)(?:\[|(?:\\"|')\s*[,)])/g,
  )
  return [...new Set(Array.from(calls, ([, name = '']) => name))]
}
