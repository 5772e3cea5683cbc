/** Runs a long check whose parts can run apart. */
import { spawnSync } from 'node:child_process'
import { repositoryRoot } from './node-process.ts'
import { printTable } from './table.ts'

export type Part = {
  readonly name: string
  readonly command: readonly string[]
  readonly env?: Readonly<Record<string, string>>
}

/**
 * Builds, runs the parts that `wanted` names or else all of them, and returns the exit code. `ci` also names `ci-1`,
 * `ci-2` and so on, and `--list` prints the names. A failed part does not stop the others.
 */
export function runParts(parts: readonly Part[], wanted: readonly string[]): number {
  const names = parts.map(({ name }) => name)
  if (wanted.includes('--list')) {
    console.log(names.join('\n'))
    return 0
  }
  const unknown = wanted.find((word) => !names.some((name) => isNamed(name, word)))
  if (unknown !== undefined) {
    console.error(`There is no part "${unknown}". Choose from: ${names.join(' ')}`)
    return 2
  }
  if (run({ name: 'build', command: ['npm', 'run', '--silent', 'build'] }) === 'failed') return 1

  const chosen = parts.filter(({ name }) => wanted.length === 0 || wanted.some((word) => isNamed(name, word)))
  const rows: string[][] = []
  for (const part of chosen) {
    const started = performance.now()
    const result = run(part)
    rows.push([part.name, ((performance.now() - started) / 60_000).toFixed(1), result])
  }
  printTable(['part', 'minutes', 'result'], rows)
  return rows.some((row) => row.at(-1) === 'failed') ? 1 : 0
}

function isNamed(name: string, word: string): boolean {
  return name === word || name.startsWith(`${word}-`)
}

function run({ name, command: [program = '', ...args], env }: Part): 'passed' | 'failed' {
  console.log(`Running ${name}`)
  const { status, error } = spawnSync(program, args, {
    cwd: repositoryRoot,
    env: { ...process.env, ...env },
    stdio: 'inherit',
  })
  if (error !== undefined) console.error(error.message)
  return status === 0 ? 'passed' : 'failed'
}
