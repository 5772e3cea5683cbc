/**
 * The feature levels that a definition needs. Functions declare theirs in `define`, and keys in key-levels.ts.
 * The compiler notes each use, and the cluster accepts the definition once it has reached the highest.
 */
import type { SyntaxLevel } from '../../../expressions/functions/definition.ts'
import { lowestFeatureLevel } from '../../../model/cluster/feature-level.ts'

/** By a description of the use, such as `the function "sum"`. */
export type LevelNeeds = Map<string, SyntaxLevel>

export function noteNeed(needs: LevelNeeds, use: string, level: SyntaxLevel): void {
  if (level > (needs.get(use) ?? 0)) needs.set(use, level)
}

/** The first use of the highest level. Null if every node can compile the definition. */
export function highestNeed(needs: ReadonlyMap<string, SyntaxLevel>): { use: string; level: SyntaxLevel } | null {
  let highest: ReturnType<typeof highestNeed> = null
  for (const [use, level] of needs) if (level > (highest?.level ?? lowestFeatureLevel)) highest = { use, level }
  return highest
}
