import { defineConfig } from 'vitest/config'
import { filesOf, tags } from '../tiers.ts'

export default defineConfig({
  test: {
    include: filesOf(['published'], true),
    tags,
    fileParallelism: false,
    testTimeout: 600_000,
    hookTimeout: 300_000,
  },
})
