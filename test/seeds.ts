/**
 * Chooses the seeds of every seeded test. `TEST_SEED=7` replays a seed, and `TEST_SEED=1-50,72` plays several.
 * `TEST_SEED=+5000` adds 5000 to each test's usual seeds.
 */
import { scaled } from './scale.ts'

const range = (first: number, count: number): number[] => Array.from({ length: count }, (_, at) => first + at)

export function parseSeeds(text: string): number[] {
  return text.split(',').flatMap((part) => {
    const [first = 0, last = first] = part.split('-').map(Number)
    if (!/^\d+(?:-\d+)?$/.test(part) || last < first)
      throw new Error(`TEST_SEED is "${text}", but must be like 7, 1-50,72 or +5000`)
    return range(first, last - first + 1)
  })
}

const given = process.env['TEST_SEED'] ?? ''
const isOffset = /^\+\d+$/.test(given)
const offset = isOffset ? Number(given) : 0

/** Only the usual seeds are known to reach every case that a test looks for. */
export const areSeedsUsual = given === ''

/** The seeds that `TEST_SEED` names one by one. */
export const replayedSeeds = areSeedsUsual || isOffset ? undefined : parseSeeds(given)

/** That many consecutive seeds, or more with `TEST_SCALE`. */
export function seedsOf(count: number, first = 1): number[] {
  return replayedSeeds ?? range(first + offset, scaled(count))
}

/** For a test that plays a single seed. */
export function seedOr(usual: number): number {
  return replayedSeeds?.[0] ?? usual + offset
}
