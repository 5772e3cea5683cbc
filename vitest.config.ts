import { defineConfig } from 'vitest/config'
import { bySuite } from './test/suite.ts'

const soakFiles = bySuite(['**/*.soak.test.ts'], [])
const tags = [{ name: 'soak', description: 'A long test that only npm run test:soak runs.' }]

// The projects run one after the other. `core` uses every CPU; `process` starts real clusters, two files at a time.
export default defineConfig({
  test: {
    tags,
    projects: [
      {
        test: {
          name: 'core',
          tags,
          include: ['test/**/*.test.ts'],
          exclude: ['test/e2e/**', 'test/demo/**', 'test/browser/**', 'test/sandbox/**', ...soakFiles],
          maxWorkers: '100%',
          testTimeout: 60_000,
          hookTimeout: 60_000,
        },
      },
      {
        test: {
          name: 'process',
          tags,
          include: ['test/e2e/**/*.test.ts', 'test/demo/**/*.test.ts'],
          exclude: soakFiles,
          maxWorkers: 2,
          sequence: { groupOrder: 1 },
          testTimeout: 180_000,
          hookTimeout: 180_000,
        },
      },
    ],
  },
})
