/**
 * Builds, and runs the parts of the soak suite that the arguments name, or all of them. `seeds` also names `seeds-1`,
 * `seeds-2` and so on, and `--list` prints the names. A failed part does not stop the others, and makes the exit code
 * 1.
 */
import { spawnSync } from 'node:child_process'
import { soakParts, type SoakPart } from '../test/soak-parts.ts'
import { repositoryRoot } from './lib/node-process.ts'
import { printTable } from './lib/table.ts'

const wanted = process.argv.slice(2)
const names = soakParts.map(({ name }) => name)
const isNamed = (name: string, word: string): boolean => name === word || name.startsWith(`${word}-`)

if (wanted.includes('--list')) {
  console.log(names.join('\n'))
  process.exit(0)
}
const unknown = wanted.find((word) => !names.some((name) => isNamed(name, word)))
if (unknown !== undefined) {
  console.error(`There is no part "${unknown}". Choose from: ${names.join(' ')}`)
  process.exit(2)
}

if (spawnSync('npm', ['run', '--silent', 'build'], { cwd: repositoryRoot, stdio: 'inherit' }).status !== 0)
  process.exit(1)

function run({ name, command: [program = '', ...args], shard = '1/1' }: SoakPart): string[] {
  console.log(`Running ${name}`)
  const started = performance.now()
  const env = { ...process.env, QUORATE_SOAK: '1', QUORATE_SHARD: shard }
  const { status, error } = spawnSync(program, args, { cwd: repositoryRoot, env, stdio: 'inherit' })
  if (error !== undefined) console.error(error.message)
  if (status !== 0) process.exitCode = 1
  return [name, ((performance.now() - started) / 60_000).toFixed(1), status === 0 ? 'passed' : 'failed']
}

const chosen = soakParts.filter(({ name }) => wanted.length === 0 || wanted.some((word) => isNamed(name, word)))
printTable(['part', 'minutes', 'result'], chosen.map(run))
