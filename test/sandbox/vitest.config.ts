import { defineConfig } from 'vitest/config'
import { filesOf, tags } from '../tiers.ts'

export default defineConfig({
  test: {
    include: filesOf(['sandbox']),
    tags,
    setupFiles: ['test/environment.ts'],
    maxWorkers: 2,
    expect: { poll: { timeout: 30_000 } },
    testTimeout: 180_000,
    hookTimeout: 180_000,
  },
})
