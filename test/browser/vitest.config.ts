import { defineConfig } from 'vitest/config'
import { shortRunFlags } from '../../scripts/lib/bundle-simulator.ts'
import { filesOf, tags } from '../tiers.ts'

export default defineConfig({
  test: {
    include: filesOf(['browser']),
    tags,
    setupFiles: ['test/environment.ts'],
    maxWorkers: 2,
    execArgv: shortRunFlags,
    testTimeout: 300_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 30_000, interval: 200 } },
  },
})
