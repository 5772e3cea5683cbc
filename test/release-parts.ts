/** The parts of `npm run release:check`. Together they run every test file and every mutant. */
import { existsSync } from 'node:fs'
import type { Part } from '../scripts/lib/parts.ts'
import { commandOf, filesOf, sourceOf, suites, type Suite } from './suites.ts'

const vitest = ['npx', 'vitest', 'run']
const script = (name: string, ...args: string[]): string[] => ['node', `scripts/${name}.ts`, ...args]
const ci = (...parts: string[]): string[] => ['bash', '.ci/run', ...parts]

/** A seed takes more than a second, so no run repeats the seeds of an earlier one. */
const freshSeed = Math.floor(Date.now() / 1000) % 1e9

/** A suite that needs other programs has a script, which checks for them and prepares them. */
function partOf(suite: Suite): Part {
  const hasScript = existsSync(new URL(`${suite}/run.sh`, import.meta.url))
  return { name: suite, command: hasScript ? ['bash', `test/${suite}/run.sh`] : [...vitest, `test/${suite}/`] }
}

const seededFiles = (['unit', 'cluster-simulation', 'integration'] as const)
  .flatMap(filesOf)
  .filter((file) => !file.includes('/seeds/') && /\b(?:seedsOf|seedOr|fc\.assert)\(/.test(sourceOf(file)))

export const releaseParts: readonly Part[] = [
  { name: 'ci-1', command: ci('quick', 'check', 'simulation', 'integration') },
  { name: 'ci-2', command: ci('e2e') },
  { name: 'ci-3', command: ci('browser', 'sandbox') },
  ...suites.filter((suite) => commandOf[suite] === 'npm run release:check').map(partOf),
  { name: 'macos', command: ['bash', 'scripts/as-macos.sh', 'npm', 'test'] },
  {
    name: 'seeds-cluster',
    command: script(
      'simulate',
      '--cluster',
      `--from=${freshSeed}`,
      '--seeds=150',
      '--keep-going',
      '--safety-and-status',
    ),
  },
  { name: 'seeds-consensus', command: script('simulate', `--from=${freshSeed}`, '--seeds=200') },
  { name: 'seeds-features', command: [...vitest, ...seededFiles], env: { TEST_SEED: `+${freshSeed}` } },
  { name: 'seeds-life-cycle', command: [...vitest, 'test/e2e/life-cycle/'], env: { LIFE_CYCLE_MINUTES: '10' } },
  { name: 'partition', command: script('partition', '--all') },
  { name: 'kill-leader', command: script('kill-leader') },
  { name: 'mutants', command: script('mutants') },
]
