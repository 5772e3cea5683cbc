/**
 * Assigns every test file to one suite, and every suite to a tier: `npm test`, `.ci/run` or the soak suite. The longest
 * path that matches a file decides, and a file that matches none is quick. So a new file always runs somewhere.
 */
import { readFileSync, readdirSync } from 'node:fs'
import path from 'node:path'

/** Folders and files below `test/`, without `.test.ts`. */
export const pathsOf = {
  // `npm test`. These are the exceptions within slower folders.
  quick: [
    'cluster-simulation/checks',
    'cluster-simulation/seeds',
    'cluster-simulation/world',
    'e2e/cluster/three-nodes',
  ],
  // `.ci/run`. Integration tests run in one process, but take seconds: they simulate clusters, or wait for sockets and
  // programs.
  integration: [
    'api/http/load-shedder',
    'blobs/copies',
    'cli/missing-code',
    'cli/raft-recover',
    'cli/snapshot',
    'cli/stdio',
    'cli/stdio-bridge',
    'cli/terminal',
    'cluster-simulation',
    'cluster/autopilot',
    'cluster/consensus/damage',
    'cluster/consensus/leadership',
    'cluster/consensus/loop',
    'cluster/consensus/snapshots',
    'cluster/consensus/thread',
    'cluster/gossip-driver',
    'cluster/gossip/churn',
    'cluster/gossip/sim',
    'cluster/raft/random',
    'cluster/storage',
    'consensus-simulation',
    'expressions/cost',
    'expressions/json-schema',
    'features/clients/sessions/client-sessions',
    'features/cluster/backup/bootstrap-files',
    'features/cluster/backup/replace',
    'features/security/policies/evaluate',
    'features/servers/packages/written-files',
    'features/servers/placement/drain',
    'features/servers/registry/incremental-catalog',
    'features/servers/registry/scale',
    'features/servers/volumes',
    'features/workflows',
    'library/standing-alone',
    'mcp/calls/held-memory',
    'mcp/forwarding/parts',
    'mcp/gateway/resume',
    'mcp/protocol/large-messages',
    'mcp/upstream',
    'net/http-client/direct-pool',
    'net/transport/relays',
    'net/transport/websocket-transport',
    'net/wire/fuzz',
    'node',
    'partition',
    'process/sandbox/launchers',
    'released/examples',
    'released/names',
    'replica/processes',
    'replica/sleep',
    'state/fuzz',
    'state/reads',
    'state/snapshots',
    'std/json/json-budget',
    'std/json/json-syntax',
    'std/json/json-text',
    'std/log/known-secrets',
    'std/parser-fuzz',
  ],
  e2e: ['e2e', 'demo'],
  browser: ['browser'],
  sandbox: ['sandbox'],
  deploy: ['deploy'],
  // The soak suite. It also runs the suites above at full size, with their `*.soak.test.ts` files.
  published: ['published'],
  interop: ['interop'],
  hosts: ['deploy/hosts'],
}

export type Suite = keyof typeof pathsOf

/** The suites that `.ci/run` runs. Each is one of its parts. */
export const ciSuites: readonly Suite[] = ['quick', 'integration', 'e2e', 'browser', 'sandbox', 'deploy']

const root = path.resolve(import.meta.dirname, '..')

/** All test files, as paths from the repository's root. */
export const testFiles = readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' })
  .map((file) => `test/${file.replaceAll(path.sep, '/')}`)
  .filter((file) => file.endsWith('.test.ts') && !file.includes('/node_modules/'))
  .sort()

export function sourceOf(file: string): string {
  return readFileSync(path.join(root, file), 'utf8')
}

/** Whether `file` is the test, or lies in the folder, that `name` gives as a path below `test/`. */
export function isAt(file: string, name: string): boolean {
  return file.startsWith(`test/${name}/`) || file.startsWith(`test/${name}.`)
}

export function isSoakFile(file: string): boolean {
  return file.endsWith('.soak.test.ts')
}

export function suiteOf(file: string): Suite {
  const matches = Object.entries(pathsOf).flatMap(([suite, names]) =>
    names.filter((name) => isAt(file, name)).map((name) => ({ suite: suite as Suite, length: name.length })),
  )
  return matches.sort((a, b) => b.length - a.length)[0]?.suite ?? 'quick'
}

/** The files of some suites. Only the soak suite gets the `*.soak.test.ts` files, so others pass `false`. */
export function filesOf(suites: readonly Suite[], withSoakFiles = process.env['QUORATE_SOAK'] === '1'): string[] {
  return testFiles.filter((file) => suites.includes(suiteOf(file)) && (withSoakFiles || !isSoakFile(file)))
}

/** Whether the file's tests start real nodes or servers from `dist/`. */
export function isOnNodes(file: string): boolean {
  return pathsOf.e2e.some((name) => isAt(file, name))
}

export const tags = [{ name: 'soak', description: 'A long test that only npm run test:soak runs.' }]
