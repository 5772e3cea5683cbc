/** Runs the parts of the soak suite that the arguments name, or all of them. `--list` prints their names. */
import { soakParts } from '../test/soak-parts.ts'
import { runParts } from './lib/parts.ts'

const parts = soakParts.map(({ name, command, shard = '1/1' }) => ({
  name,
  command,
  env: { QUORATE_SOAK: '1', QUORATE_SHARD: shard },
}))
process.exitCode = runParts(parts, process.argv.slice(2))
