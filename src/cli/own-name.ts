import path from 'node:path'
import type { Environment } from '../std/os/platform.ts'
import { shellWord } from './printers/terminal.ts'

/** The command by which the user runs this program, for messages that say what to run next. */
export function ownName(script: string | undefined, env: Environment): string {
  const isFile = script?.endsWith('.js') === true
  // npx and `npm start` may start the file itself, which the user has never typed.
  const isFromNpx = env['npm_command'] === 'exec' && (!isFile || env['npm_lifecycle_script'] === 'quorate')
  const isFromNpmStart = env['npm_lifecycle_event'] === 'start' && env['npm_package_name'] === 'quorate'
  if (isFromNpx || isFromNpmStart) return 'npx quorate'
  if (script === undefined || !isFile) return 'quorate'
  const short = path.relative(process.cwd(), script)
  return `node ${shellWord(short.startsWith('..') ? script : short)}`
}
