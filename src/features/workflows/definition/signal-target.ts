/** Finds the signal step that a name such as `paid` or `paid[2]` addresses. */
import { ValueError } from '../../../expressions/budget.ts'
import { limits } from '../limits.ts'
import type { InputAction } from './compile-step.ts'
import type { CompiledWorkflow } from './compile.ts'
import type { StepDefinition } from './schema.ts'

/** Throws ValueError. */
export function signalTarget({ steps }: Pick<CompiledWorkflow, 'steps'>, key: string): InputAction {
  const [, name = '', item] = /^([\w-]+)(?:\[(0|[1-9]\d*)\])?$/.exec(key) ?? []
  const step = steps.get(name)
  if (step?.action.kind !== 'signal') {
    const names = [...steps.values()].filter(({ action }) => action.kind === 'signal').map((each) => each.name)
    const hint = names.length === 0 ? 'the workflow has none' : `use one of ${names.slice(0, 20).join(', ')}`
    throw new ValueError(`${JSON.stringify(key.slice(0, 100))} is not a signal step; ${hint}`)
  }
  if (step.forEach === null && item !== undefined) throw new ValueError(`step "${name}" has no items; use "${name}"`)
  if (step.forEach !== null && !(Number(item) < limits.items))
    throw new ValueError(`step "${name}" takes one signal per item; name the item, as in "${name}[0]"`)
  return step.action
}

/** The signal steps whose URL a step hands out, as far as their names are constants. */
export function signalsIssuedBy(source: StepDefinition): string[] {
  const calls = JSON.stringify({ ...source, compensate: null }).matchAll(
    /signalUrl\(\s*(?:\\"|')([\w-]+)(?:\[|(?:\\"|')\s*[,)])/g,
  )
  return [...new Set(Array.from(calls, ([, name = '']) => name))]
}
