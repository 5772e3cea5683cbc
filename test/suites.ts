/** A test file's folder below `test/` decides its suite, and the suite decides when it runs. */
import { globSync, readFileSync } from 'node:fs'
import path from 'node:path'

/** `.ci/run` includes `npm test`, and the release check includes `.ci/run`. */
export type Command = 'npm test' | '.ci/run' | 'npm run release:check'

/** Every other folder belongs to `unit`, so a new file always runs. */
export const commandOf = {
  unit: 'npm test',
  smoke: 'npm test',
  'cluster-simulation': '.ci/run',
  'consensus-simulation': '.ci/run',
  integration: '.ci/run',
  e2e: '.ci/run',
  browser: '.ci/run',
  sandbox: '.ci/run',
  faults: 'npm run release:check',
  package: 'npm run release:check',
  upgrades: 'npm run release:check',
  programs: 'npm run release:check',
  deploy: 'npm run release:check',
  hosts: 'npm run release:check',
  published: 'npm run release:check',
  interop: 'npm run release:check',
} as const satisfies Record<string, Command>

export type Suite = keyof typeof commandOf

export const suites = Object.keys(commandOf) as Suite[]

const root = path.resolve(import.meta.dirname, '..')

/** All test files, as paths from the repository's root. */
export const testFiles = globSync('test/**/*.test.ts', { cwd: root, exclude: ['**/node_modules'] })
  .map((file) => file.replaceAll(path.sep, '/'))
  .sort()

export function sourceOf(file: string): string {
  return readFileSync(path.join(root, file), 'utf8')
}

export function suiteOf(file: string): Suite {
  return suites.find((suite) => file.startsWith(`test/${suite}/`)) ?? 'unit'
}

export function filesOf(suite: Suite): string[] {
  return testFiles.filter((file) => suiteOf(file) === suite)
}
