import { defineConfig } from 'vitest/config'
import { bySuite } from '../suite.ts'

export default defineConfig({
  test: {
    include: ['test/deploy/**/*.test.ts'],
    exclude: bySuite(['**/*.soak.test.ts'], []),
    fileParallelism: false,
    expect: { poll: { timeout: 30_000 } },
    testTimeout: 600_000,
    hookTimeout: 180_000,
  },
})
