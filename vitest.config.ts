import { defineConfig } from 'vitest/config'
import { bySuite } from './test/suite.ts'

const soakFiles = bySuite(['**/*.soak.test.ts'], [])
const tags = [{ name: 'soak', description: 'A long test that only npm run test:soak runs.' }]

/** Tests of single modules, which need no build and start no node. */
const unitFiles = [
  'test/*.test.ts',
  'test/{std,model,config,expressions,state,blobs,operations,features,dashboard}/**/*.test.ts',
  'test/cluster/{raft,autopilot}/**/*.test.ts',
  'test/mcp/{protocol,routing,calls}/**/*.test.ts',
  'test/net/{wire,identity}/**/*.test.ts',
]

// `unit` and `core` use every CPU. `process` runs after them and starts real clusters, two files at a time.
export default defineConfig({
  test: {
    tags,
    coverage: { include: ['src/**/*.ts'], exclude: ['src/dashboard/**'], reporter: ['text-summary', 'html'] },
    projects: [
      {
        test: {
          name: 'unit',
          tags,
          include: unitFiles,
          exclude: soakFiles,
          maxWorkers: '100%',
          testTimeout: 60_000,
          hookTimeout: 60_000,
        },
      },
      {
        test: {
          name: 'core',
          tags,
          include: ['test/**/*.test.ts'],
          exclude: ['test/e2e/**', 'test/demo/**', 'test/browser/**', 'test/sandbox/**', ...unitFiles, ...soakFiles],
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
