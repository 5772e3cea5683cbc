import { availableParallelism } from 'node:os'
import { defineConfig, type TestProjectInlineConfiguration, type TestUserConfig } from 'vitest/config'
import { bundledCluster, measuredBundle, shortRunFlags, simulatorFlags } from './scripts/lib/bundle-simulator.ts'
import { scaled } from './test/scale.ts'
import { seedOr } from './test/seeds.ts'
import { commandOf, filesOf, sourceOf, suites, type Suite } from './test/suites.ts'

type Project = TestProjectInlineConfiguration

/** Tests wait for sockets, timers and child processes for part of their time. */
const maxWorkers = availableParallelism() + 1

const common = {
  // The default of one second is too short for a busy machine.
  expect: { poll: { timeout: 30_000 } },
  setupFiles: ['test/environment.ts'],
  testTimeout: scaled(300_000),
  hookTimeout: 300_000,
}

const plugins = [bundledCluster()]

/** Tests share their worker's modules unless they are isolated, which saves most of a run's imports. */
function inProcess(name: string, include: string[], { isolate }: { isolate: boolean }): Project {
  const test = {
    ...common,
    name,
    include,
    isolate,
    execArgv: isolate ? [] : simulatorFlags,
    setupFiles: [...common.setupFiles, 'test/setup.ts'],
    // Node.js must load the bundle as it is, or V8's offsets would not fit its source map.
    server: { deps: { external: [measuredBundle] } },
    // A cached test file would skip the plugin that builds the simulator, and so run an old bundle.
    fsModuleCache: false,
  }
  return { plugins, test }
}

/** A file gets a worker of its own if it replaces modules or measures its process. */
function mostlyShared(suite: Suite): Project[] {
  const { own = [], shared = [] } = Object.groupBy(filesOf(suite), (file) =>
    file.endsWith('.isolated.test.ts') ||
    /\bvi\.(?:mock|doMock|resetModules)\(|collectGarbage|--expose-gc|memoryUsage|getActiveResourcesInfo/.test(
      sourceOf(file),
    )
      ? 'own'
      : 'shared',
  )
  return [inProcess(suite, shared, { isolate: false }), inProcess(`${suite}-isolated`, own, { isolate: true })]
}

/**
 * Real nodes hold elections in real time, so these suites run after the others, and one at a time. The tests of a file
 * share a cluster, so `.ci/run` shuffles them to show that none depends on another.
 */
function onNodes(suite: Suite, options: TestUserConfig = {}): Project {
  const shuffle = { files: false, tests: commandOf[suite] !== 'npm run release:check' }
  const sequence = { groupOrder: suites.indexOf(suite), shuffle }
  return { test: { ...common, name: suite, include: filesOf(suite), execArgv: shortRunFlags, sequence, ...options } }
}

/** These change their machine's network, so they exist only in the namespace that their `run.sh` makes. */
const inOwnNetwork = (): Project[] => [
  // Each file that starts pods makes the same bridge.
  onNodes('deploy', { maxWorkers: 1, testTimeout: 600_000 }),
  onNodes('hosts', {
    maxWorkers: 1,
    globalSetup: ['test/hosts/mirror.ts'],
    expect: { poll: { timeout: 120_000, interval: 1000 } },
    testTimeout: 1_200_000,
    hookTimeout: 1_200_000,
  }),
  onNodes('published', { maxWorkers: 1, setupFiles: [], testTimeout: 600_000 }),
  onNodes('interop', { maxWorkers: 1, setupFiles: [], testTimeout: 1_800_000, expect: { poll: { timeout: 300_000 } } }),
]

export default defineConfig({
  test: {
    maxWorkers,
    sequence: { seed: seedOr(1) },
    reporters: ['default', './scripts/lib/slowest-reporter.ts'],
    coverage: {
      provider: 'custom',
      customProviderModule: 'scripts/lib/coverage/module.ts',
      include: ['src/**/*.ts'],
      exclude: ['src/dashboard/**'],
      reporter: ['text-summary', 'json', 'html'],
      reportOnFailure: true,
    },
    projects: [
      ...mostlyShared('unit'),
      ...mostlyShared('cluster-simulation'),
      inProcess('consensus-simulation', filesOf('consensus-simulation'), { isolate: true }),
      // Their sockets, threads and large buffers must not meet later files.
      inProcess('integration', filesOf('integration'), { isolate: true }),
      onNodes('smoke'),
      onNodes('e2e'),
      onNodes('browser', { maxWorkers: 2, expect: { poll: { timeout: 30_000, interval: 200 } } }),
      onNodes('sandbox', { maxWorkers: 2 }),
      onNodes('faults', { maxWorkers: 2 }),
      onNodes('package', { maxWorkers: 2, hookTimeout: 900_000 }),
      onNodes('upgrades', { maxWorkers: 2 }),
      onNodes('programs', { maxWorkers: 2 }),
      ...(process.env['QUORATE_OWN_NETWORK'] === '1' ? inOwnNetwork() : []),
    ],
  },
})
