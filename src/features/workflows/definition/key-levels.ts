/**
 * The keys of a definition that the previous release does not know, with the feature level that each needs.
 */
import type { SyntaxLevel } from '../../../expressions/functions/definition.ts'
import { isObject } from '../../../std/is-object.ts'
import { noteNeed, type LevelNeeds } from './level-needs.ts'
import type { Definition, StepDefinition } from './schema.ts'
import { stepsOf } from './uses.ts'

/** A dot names a nested key that is newer than its parent, as in `{ 'retry.when': 14 }`. */
type KeyLevels<Part> = { readonly [Key in keyof Part | `${string}.${string}`]?: SyntaxLevel }

const workflowKeys: KeyLevels<Definition> = {}
const stepKeys: KeyLevels<StepDefinition> = {}

export function needsOfKeys(definition: Definition): LevelNeeds {
  const needs: LevelNeeds = new Map()
  function noteUsed(keys: Partial<Record<string, SyntaxLevel>>, parts: readonly unknown[]): void {
    for (const [key, level] of Object.entries(keys))
      if (level !== undefined && parts.some((part) => has(part, key))) noteNeed(needs, `the key "${key}"`, level)
  }
  const steps = stepsOf(definition).map(({ call }) => call)
  noteUsed(workflowKeys, [definition])
  noteUsed(stepKeys, steps)
  return needs
}

function has(root: unknown, key: string): boolean {
  return key.split('.').reduce((value, name) => (isObject(value) ? value[name] : undefined), root) !== undefined
}
