/** The parts of the soak suite, each sized for less than an hour on two cores. `scripts/soak.ts` runs them. */
import { filesOf, isAt, isOnNodes, sourceOf, type Suite } from './tiers.ts'

export type SoakPart = {
  readonly name: string
  readonly command: readonly string[]
  /** The test files that the command runs. */
  readonly files: readonly string[]
  /** For `shard` in `test/suite.ts`. */
  readonly shard?: string
}

const vitest = ['npx', 'vitest', 'run']
const all = filesOf(['quick', 'integration', 'e2e'], true)
const onNodes = all.filter(isOnNodes)
const inProcess = all.filter((file) => !isOnNodes(file))
const playsShards = (file: string): boolean => isAt(file, 'cluster-simulation') && /\bseedsOf\(/.test(sourceOf(file))
const isSeeds = (file: string): boolean => isAt(file, 'cluster-simulation/seeds')

/** The files that test one feature with many seeds. */
export const featureSeedFiles = inProcess.filter((file) => !isSeeds(file) && playsShards(file))

const tests = (name: string, files: readonly string[]): SoakPart => ({ name, command: [...vitest, ...files], files })
const suite = (name: Suite, command: readonly string[]): SoakPart => ({ name, command, files: filesOf([name], true) })
const script = (name: string, ...args: string[]): SoakPart => ({
  name,
  command: ['node', `scripts/${name}.ts`, ...args],
  files: [],
})
/** Without files there are no shards, because Vitest would then run everything. */
const shards = (name: string, count: number, files: readonly string[]): SoakPart[] =>
  Array.from({ length: files.length === 0 ? 0 : count }, (_, at) => ({
    ...tests(`${name}-${at + 1}`, files),
    shard: `${at + 1}/${count}`,
  }))

/** One part for each folder of `test/e2e`, and one for `test/e2e/demo`. */
const folderOf = (file: string): string => file.replace('test/', '').split('/').slice(0, -1).slice(0, 2).join('-')

/** At the size that a newcomer runs. */
const onMacos = ['env', 'QUORATE_SOAK=', 'sh', '-c', 'npm test && npm run test:integration']

export const soakParts: readonly SoakPart[] = [
  tests(
    'in-process',
    inProcess.filter((file) => !isSeeds(file) && !playsShards(file)),
  ),
  ...shards('features', 4, featureSeedFiles),
  ...shards('seeds', 8, inProcess.filter(isSeeds)),
  ...[...new Set(onNodes.map(folderOf))].map((name) =>
    tests(
      name,
      onNodes.filter((file) => folderOf(file) === name),
    ),
  ),
  suite('browser', [...vitest, '--config', 'test/browser/vitest.config.ts']),
  suite('sandbox', [...vitest, '--config', 'test/sandbox/vitest.config.ts']),
  suite('deploy', ['bash', 'test/deploy/run.sh']),
  suite('hosts', ['bash', 'test/hosts/run.sh']),
  suite('published', ['bash', 'test/published/run.sh']),
  suite('interop', ['bash', 'test/interop/run.sh']),
  { name: 'macos', command: ['bash', 'scripts/as-macos.sh', ...onMacos], files: [] },
  script('kill-leader'),
  script('availability'),
  script('partition', '--all'),
  script('mutants'),
]
