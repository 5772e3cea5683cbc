import { defineConfig } from 'vitest/config'
import { bySuite } from '../suite.ts'
import { filesOf, tags } from '../tiers.ts'

export default defineConfig({
  test: {
    include: filesOf(['deploy']),
    tags,
    setupFiles: ['test/environment.ts'],
    // Each file that starts pods makes the same bridge, and only the soak suite has two of them.
    maxWorkers: bySuite(2, 1),
    expect: { poll: { timeout: 30_000 } },
    testTimeout: 600_000,
    hookTimeout: 180_000,
  },
})
