import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { bundledCluster, measuredBundle, shortRunFlags, simulatorFlags } from './scripts/lib/bundle-simulator.ts'
import { filesOf, isAt, isOnNodes, sourceOf, suiteOf, tags } from './test/tiers.ts'

/** `--mode` selects a suite of `test/tiers.ts`. Without it, any file can be named on the command line. */
function filesIn(mode: string): string[] {
  const quick = filesOf(['quick'])
  switch (mode) {
    case 'quick':
      return quick
    case 'unit':
      return quick.filter((file) => !isOnNodes(file))
    case 'integration':
      return [...filesOf(['integration']), ...quick.filter((file) => /\bbyTier\(/.test(sourceOf(file)))]
    case 'in-process':
      return filesOf(['quick', 'integration']).filter((file) => !isOnNodes(file))
    case 'e2e':
      return filesOf(['e2e'])
    default:
      return filesOf(['quick', 'integration', 'e2e'])
  }
}

/**
 * Tests share their worker's modules, which saves most of a run's imports. A file gets its own worker if it replaces modules, measures
 * its process, or is an integration test outside the simulator: its sockets, threads and large buffers must not meet later files.
 */
function needsOwnWorker(file: string): boolean {
  const isSimulated = isAt(file, 'cluster-simulation') || sourceOf(file).includes('/workflow-cluster.ts')
  return (
    file.endsWith('.isolated.test.ts') ||
    (suiteOf(file) === 'integration' && !isSimulated) ||
    /\bvi\.(?:mock|doMock|resetModules)\(|collectGarbage|--expose-gc|memoryUsage|getActiveResourcesInfo/.test(
      sourceOf(file),
    )
  )
}

const plugins = [bundledCluster()]
/** The default of one second is too short for a busy machine. */
const expect = { poll: { timeout: 30_000 } }
const common = { tags, expect, setupFiles: ['test/environment.ts'], testTimeout: 300_000, hookTimeout: 300_000 }

export default defineConfig(({ mode }) => {
  const files = filesIn(mode)
  const inProcess = files.filter((file) => !isOnNodes(file))
  // Node.js must load the bundle as it is, or V8's offsets would not fit its source map.
  const server = { deps: { external: [measuredBundle] } }
  // A cached test file would skip the plugin that builds the simulator, and so run an old bundle.
  const options = { ...common, server, fsModuleCache: false, setupFiles: [...common.setupFiles, 'test/setup.ts'] }
  return {
    test: {
      tags,
      // Tests wait for sockets, timers and child processes for part of their time.
      maxWorkers: availableParallelism() + 1,
      coverage: {
        provider: 'custom',
        customProviderModule: 'scripts/lib/coverage/module.ts',
        include: ['src/**/*.ts'],
        exclude: ['src/dashboard/**'],
        reporter: ['text-summary', 'json', 'html'],
        reportOnFailure: true,
      },
      projects: [
        { plugins, test: { ...options, name: 'isolated', include: inProcess.filter(needsOwnWorker) } },
        {
          plugins,
          test: {
            ...options,
            name: 'shared',
            include: inProcess.filter((file) => !needsOwnWorker(file)),
            isolate: false,
            execArgv: simulatorFlags,
          },
        },
        // Real nodes hold elections in real time, so they run after the other tests.
        {
          test: {
            ...common,
            name: 'nodes',
            include: files.filter(isOnNodes),
            maxWorkers: 2,
            execArgv: shortRunFlags,
            sequence: { groupOrder: 1 },
          },
        },
      ],
    },
  }
})
