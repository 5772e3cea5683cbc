import { defineConfig } from 'vitest/config'
import { filesOf, tags } from '../tiers.ts'

export default defineConfig({
  test: {
    include: filesOf(['interop'], true),
    tags,
    fileParallelism: false,
    testTimeout: 1_800_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 300_000 } },
  },
})
