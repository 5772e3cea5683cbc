import { accessSync, constants, existsSync, statSync } from 'node:fs'
import path from 'node:path'
import { describeError } from '../../../model/operating-error.ts'
import { SandboxRefusal } from '../sandbox/host.ts'

/**
 * Explains why a stdio server could not be spawned. The system reports a missing command, working directory and script
 * interpreter with the same code. The error's own message is not used, because it may quote secret arguments.
 */
export function describeSpawnFailure(error: unknown, link: Spawned): string {
  const code = error instanceof Error && 'code' in error ? String(error.code) : 'unknown error'
  const cause = directoryProblem(link.cwd) ?? commandProblem(code, link)
  return `cannot be started${cause === null ? '' : `: ${cause}`} (${code})`
}

/** Explains why a server did not get as far as its spawn. */
export function describeStartFailure(error: unknown): string {
  return `cannot be started${error instanceof SandboxRefusal ? ' in its sandbox' : ''}: ${describeError(error)}`
}

type Spawned = { readonly command: string; readonly cwd: string | null; readonly env: Readonly<Record<string, string>> }

function directoryProblem(cwd: string | null): string | null {
  if (cwd === null) return null
  const subject = `working directory (cwd) ${JSON.stringify(cwd)}`
  try {
    if (!statSync(cwd).isDirectory()) return `${subject} is not a directory`
    accessSync(cwd, constants.X_OK)
    return null
  } catch (error) {
    return `${subject} ${(error as NodeJS.ErrnoException).code === 'EACCES' ? 'is not accessible' : 'does not exist'}`
  }
}

function commandProblem(code: string, { command, cwd, env }: Spawned): string | null {
  // A whole command line pasted into `command` may contain secrets after the first word.
  const shown = command.replace(/\s.*/s, ' ...')
  const subject = `command ${JSON.stringify(shown)}`
  if (code === 'EACCES') return `${subject} is not an executable file`
  if (code !== 'ENOENT' && code !== 'ENOTDIR') return null
  const isPath = command.includes('/')
  const folders = isPath ? [''] : (env['PATH'] ?? process.env['PATH'] ?? '').split(path.delimiter)
  if (folders.some((folder) => existsSync(path.resolve(cwd ?? '', folder, command))))
    return `the interpreter of ${subject} was not found; check its #! line and its line endings`
  return `${subject} not found${isPath ? '' : ' in PATH'}${shown === command ? '' : '; put arguments in "args"'}`
}
