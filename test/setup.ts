/** Runs before each in-process test file. */
import { configureGlobal } from 'fast-check'
import { afterAll, vi } from 'vitest'
import { seedOr } from './seeds.ts'

// A commit passes or fails the same way each time. fast-check prints the seed of a failure.
configureGlobal({ seed: seedOr(1) })

// The next file may run in the same worker.
afterAll(() => {
  vi.useRealTimers().restoreAllMocks().unstubAllEnvs().unstubAllGlobals()
})
