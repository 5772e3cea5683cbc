/** The keys of a definition that a node of feature level 2 cannot compile. */
import { isObject } from '../../../std/is-object.ts'
import type { Definition } from './schema.ts'

/** A dot names a nested key. */
const workflowKeys: readonly string[] = ['concurrency']
const stepKeys: readonly string[] = [
  'continueOnError',
  'retry.when',
  'compensate.retry.when',
  'files',
  'signal',
  'value',
  'approval.schema',
]

export function level3KeysOf(definition: Definition): string[] {
  const steps = [...Object.values(definition.steps), ...Object.values(definition.finally ?? {})]
  return [
    ...workflowKeys.filter((key) => has(definition, key)),
    ...stepKeys.filter((key) => steps.some((step) => has(step, key))),
  ].map((key) => `the key "${key}"`)
}

function has(root: unknown, key: string): boolean {
  return key.split('.').reduce((value, name) => (isObject(value) ? value[name] : undefined), root) !== undefined
}
