/** Chooses the seeds of every seeded test. `TEST_SEED=7` replays a seed, and `TEST_SEED=1-50,72` plays several. */
import { shard } from './suite.ts'

const range = (first: number, count: number): number[] => Array.from({ length: count }, (_, at) => first + at)

export function parseSeeds(text: string): number[] {
  return text.split(',').flatMap((part) => {
    const [first = 0, last = first] = part.split('-').map(Number)
    if (!/^\d+(?:-\d+)?$/.test(part) || last < first)
      throw new Error(`TEST_SEED is "${text}", but must be like 7 or 1-50,72`)
    return range(first, last - first + 1)
  })
}

const given = process.env['TEST_SEED']

/** The seeds that `TEST_SEED` names, if it is set. */
export const replayedSeeds = given ? parseSeeds(given) : undefined

/** That many consecutive seeds, or this soak part's share of them. */
export function seedsOf(count: number, first = 1): number[] {
  return replayedSeeds ?? shard(range(first, count))
}

/** For a test that plays a single seed. */
export function seedOr(usual: number): number {
  return replayedSeeds?.[0] ?? usual
}
