/** Sizes a test for the tier that runs it. `test/tiers.ts` decides which files a tier runs. */
const isSoak = process.env['QUORATE_SOAK'] === '1'
const isCi = process.env['QUORATE_CI'] === '1'

/** Chooses `soak` under `npm run test:soak`, and `quick` otherwise. */
export function bySuite<T>(quick: T, soak: T): T {
  return isSoak ? soak : quick
}

/**
 * Chooses `quick` under `npm test`, `ci` in the slower suites of `.ci/run` (`QUORATE_CI=1`), and `soak` in the soak
 * suite. Call it in the test file itself: `.ci/run` repeats the files of `npm test` that do, at their larger size.
 */
export function byTier<T>(quick: T, ci: T, soak: T): T {
  return bySuite(isCi ? ci : quick, soak)
}

/**
 * The items that this part of the soak suite plays. With `QUORATE_SHARD=2/5`, those are the second and every fifth
 * after it.
 */
export function shard<T>(items: readonly T[]): T[] {
  const text = process.env['QUORATE_SHARD'] ?? '1/1'
  const [index = 0, count = 0] = /^\d+\/\d+$/.test(text) ? text.split('/').map(Number) : []
  if (index < 1 || index > count) throw new Error(`QUORATE_SHARD is "${text}", but must be like 2/5`)
  return items.filter((_, at) => at % count === index - 1)
}
