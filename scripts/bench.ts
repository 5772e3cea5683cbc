/** Runs one benchmark: `npm run bench -- NAME [ARGUMENTS]`. Each file in scripts/bench/ is one, and opens with its use. */
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import path from 'node:path'

const folder = path.join(import.meta.dirname, 'bench')
const names = readdirSync(folder).flatMap((file) => (file.endsWith('.ts') ? file.slice(0, -3) : []))
/** It simulates many nodes in one process, which allocates fast. */
const nodeArgs: Readonly<Record<string, string[]>> = { scale: ['--max-semi-space-size=128'] }

const [name = '', ...args] = process.argv.slice(2)
if (!names.includes(name)) {
  console.error(`Choose a benchmark: npm run bench -- NAME\n\n${names.join('\n')}`)
  process.exit(2)
}
// The benchmark gets the terminal's interrupt too, and must have time to stop its nodes.
process.on('SIGINT', () => undefined)
const script = path.join(folder, `${name}.ts`)
const { status } = spawnSync(process.execPath, [...process.execArgv, ...(nodeArgs[name] ?? []), script, ...args], {
  stdio: 'inherit',
})
process.exit(status ?? 1)
