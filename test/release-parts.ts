/** The parts of `npm run release:check`. Together they take about three hours on two cores. */
import type { Part } from '../scripts/lib/parts.ts'
import { featureSeedFiles } from './soak-parts.ts'

/** The soak files that every release runs. Keep them within 25 minutes. */
export const releaseSoakFiles = [
  // Who is let in
  'cluster/join-refusals',
  'cluster/strangers',
  'security/access-restart',
  'security/secret-rotation',
  'security/server-login',
  'servers/isolation',
  // Nothing is lost, and nothing runs twice
  'cluster/copies',
  'cluster/old-copy',
  'cluster/silent-node',
  'servers/nodejs-change',
  'servers/rollout',
  'servers/user-volumes',
  'workflows/run-control',
  'workflows/workflows',
  // What a new user meets first
  'clients/everything',
  'clients/official-conformance',
  'package/package',
  'package/tutorial',
].map((name) => `test/e2e/${name}.soak.test.ts`)

const vitest = ['npx', 'vitest', 'run']
const soak = { QUORATE_SOAK: '1', QUORATE_SHARD: '1/1', TEST_SEED: '' }
const script = (name: string, ...args: string[]): string[] => ['node', `scripts/${name}.ts`, ...args]

/** A seed takes more than a second, so no run repeats the seeds of an earlier one. */
const freshSeed = Math.floor(Date.now() / 1000) % 1e9
const featureShards = 40

export const releaseParts: readonly Part[] = [
  { name: 'ci', command: ['bash', '.ci/run'] },
  {
    name: 'seeds',
    command: script(
      'simulate',
      '--cluster',
      `--from=${freshSeed}`,
      '--minutes=25',
      '--keep-going',
      '--safety-and-status',
    ),
  },
  {
    name: 'features',
    command: [...vitest, '--tags-filter=not soak', ...featureSeedFiles],
    env: { ...soak, QUORATE_SHARD: `${(freshSeed % featureShards) + 1}/${featureShards}` },
  },
  { name: 'soak', command: [...vitest, ...releaseSoakFiles], env: { ...soak, USERS: '8' } },
  { name: 'sample', command: script('soak-sample', `--seed=${freshSeed}`, '--minutes=20') },
  {
    name: 'upgrades',
    command: [
      ...vitest,
      'test/upgrades/release-upgrade.test.ts',
      'test/upgrades/mixed-releases.test.ts',
    ],
    env: soak,
  },
  { name: 'install', command: ['bash', 'test/hosts/run.sh', 'test/hosts/install.test.ts'] },
  { name: 'life-cycle', command: [...vitest, 'test/e2e/life-cycle/life-cycle.test.ts'], env: soak },
  { name: 'partition', command: script('partition', '--all') },
  { name: 'kill-leader', command: script('kill-leader') },
]
