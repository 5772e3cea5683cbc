import { defineConfig } from 'vitest/config'

export default defineConfig({
  test: {
    include: ['test/sandbox/**/*.test.ts'],
    fileParallelism: false,
    expect: { poll: { timeout: 30_000 } },
    testTimeout: 180_000,
    hookTimeout: 180_000,
  },
})
