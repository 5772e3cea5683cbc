import { defineConfig } from 'vitest/config'
import { filesOf, tags } from '../tiers.ts'

export default defineConfig({
  test: {
    include: filesOf(['deploy']),
    tags,
    fileParallelism: false,
    expect: { poll: { timeout: 30_000 } },
    testTimeout: 600_000,
    hookTimeout: 180_000,
  },
})
