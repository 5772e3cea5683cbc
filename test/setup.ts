/** Runs before each in-process test file. */
import { configureGlobal } from 'fast-check'
import { afterAll, vi } from 'vitest'
import { bySuite } from './suite.ts'
import { seedOr } from './seeds.ts'

// A commit passes or fails the same way each time, and the soak suite draws new seeds. fast-check prints the seed of a
// failure.
configureGlobal({ seed: seedOr(bySuite(1, Date.now() % 2 ** 31)) })

// The next file may run in the same worker.
afterAll(() => {
  vi.useRealTimers().restoreAllMocks().unstubAllEnvs().unstubAllGlobals()
})
