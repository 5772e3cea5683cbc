import { defineConfig } from 'vitest/config'
import { filesOf } from '../tiers.ts'

export default defineConfig({
  test: {
    include: filesOf(['hosts'], true),
    setupFiles: ['test/environment.ts'],
    globalSetup: ['test/hosts/mirror.ts'],
    reporters: ['verbose'],
    maxWorkers: 1,
    expect: { poll: { timeout: 120_000, interval: 1000 } },
    testTimeout: 1_200_000,
    hookTimeout: 1_200_000,
  },
})
