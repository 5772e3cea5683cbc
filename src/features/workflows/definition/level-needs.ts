/**
 * The feature levels that a definition needs. Functions declare theirs in `define`, keys in key-levels.ts, and
 * variables here. The compiler notes each use, and the cluster accepts the definition once it has reached the highest.
 */
import type { SyntaxLevel } from '../../../expressions/functions/definition.ts'

/** By a description of the use, such as `the function "sum"`. */
export type LevelNeeds = Map<string, SyntaxLevel>

export function noteNeed(needs: LevelNeeds, use: string, level: SyntaxLevel): void {
  if (level > (needs.get(use) ?? 0)) needs.set(use, level)
}

/** The first use of the highest level. Null if every release that has workflows can compile the definition. */
export function highestNeed(needs: ReadonlyMap<string, SyntaxLevel>): { use: string; level: SyntaxLevel } | null {
  let highest: ReturnType<typeof highestNeed> = null
  for (const [use, level] of needs) if (level > (highest?.level ?? firstLevel)) highest = { use, level }
  return highest
}

const firstLevel = 2

/** The variables of a run. Those that name an item come with the keys `forEach` and `as`. */
export const variableLevels = {
  inputs: 2,
  steps: 2,
  run: 2,
  output: 2,
  result: 2,
  error: 3,
  attempt: 3,
  step: 3,
  text: 7,
  page: 7,
  memory: 8,
} as const satisfies Record<string, SyntaxLevel>

export type Variable = keyof typeof variableLevels

/** The fields of `steps.NAME`. */
export const stepFieldLevels: ReadonlyMap<string, SyntaxLevel> = new Map([
  ['output', 2],
  ['result', 2],
  ['status', 2],
  ['error', 2],
  ['items', 3],
  ['files', 3],
  ['text', 7],
])
