import { accessSync, constants, existsSync, statSync } from 'node:fs'
import path from 'node:path'
import { describeError } from '../../model/operating-error.ts'
import { openFiles } from '../../std/os/open-files.ts'
import { noexecProblem } from '../machine-check.ts'
import { SandboxRefusal } from '../sandbox/host.ts'
import { findOnPath } from '../sandbox/support.ts'

/**
 * Explains why a stdio server could not be spawned. The system reports a missing command, working directory and script
 * interpreter with the same code. The error's own message is not used, because it may quote secret arguments.
 */
export function describeSpawnFailure(error: unknown, link: Spawned): string {
  const code = codeOf(error)
  const cause = directoryProblem(link.cwd) ?? commandProblem(code, link)
  return `cannot be started${cause === null ? '' : `: ${cause}`} (${code})`
}

/** Explains why a server did not get as far as its spawn. */
export function describeStartFailure(error: unknown): string {
  return `cannot be started${error instanceof SandboxRefusal ? ' in its sandbox' : ''}: ${describeError(error)}`
}

/** Explains why a spawn would fail, as far as the node's files show it without one. Null if they show nothing. */
export function foreseeSpawnFailure(link: Spawned & { readonly args: readonly string[] }): string | null {
  const { command, args, cwd, env } = link
  const searchPath = env['PATH'] ?? process.env['PATH'] ?? ''
  if (`${command}${searchPath}${cwd}`.includes('${')) return null
  const isFound = findOnPath(command, searchPath, cwd ?? process.cwd()) !== null
  const cause =
    directoryProblem(cwd) ??
    (isFound ? scriptProblem(command, args[0] ?? '', cwd) : commandProblem(codeOfMissing(link), link))
  return cause === null ? null : `cannot be started: ${cause}`
}

function codeOfMissing({ command, cwd }: Spawned): string {
  return command.includes('/') && existsSync(path.resolve(cwd ?? '', command)) ? 'EACCES' : 'ENOENT'
}

/** Only for interpreters that take their first argument as an exact path. */
function scriptProblem(command: string, script: string, cwd: string | null): string | null {
  if (!/^(?:node|nodejs|python[\d.]*)$/.test(path.basename(command))) return null
  if (!/^[^-][^$]*\.(?:[cm]?[jt]s|py)$/.test(script) || existsSync(path.resolve(cwd ?? '', script))) return null
  return `script ${JSON.stringify(script)} does not exist`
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

/** Whether a spawn failed because its command does not exist, as opposed to its directory or its interpreter. */
export function isMissingCommand(error: unknown, link: Spawned): boolean {
  return missingCodes.has(codeOf(error)) && directoryProblem(link.cwd) === null && !commandExists(link)
}

const missingCodes: ReadonlySet<string> = new Set(['ENOENT', 'ENOTDIR'])

function codeOf(error: unknown): string {
  return error instanceof Error && 'code' in error ? String(error.code) : 'unknown error'
}

function commandExists({ command, cwd, env }: Spawned): boolean {
  const folders = command.includes('/') ? [''] : (env['PATH'] ?? process.env['PATH'] ?? '').split(path.delimiter)
  return folders.some((folder) => existsSync(path.resolve(cwd ?? '', folder, command)))
}

function commandProblem(code: string, link: Spawned): string | null {
  const { command } = link
  // A whole command line pasted into `command` may contain secrets after the first word.
  const shown = command.replace(/\s.*/s, ' ...')
  const subject = `command ${JSON.stringify(shown)}`
  if (code === 'EMFILE') return `the node is short of file descriptors; ${openFiles().advice}`
  if (code === 'EACCES') {
    const noexec = command.includes('/') ? noexecProblem(path.resolve(link.cwd ?? '', command)) : null
    return `${subject} is not an executable file${noexec === null ? '' : `: ${noexec}`}`
  }
  if (!missingCodes.has(code)) return null
  const isPath = command.includes('/')
  if (commandExists(link)) return `the interpreter of ${subject} was not found; check its #! line and its line endings`
  return `${subject} not found${isPath ? '' : ' in PATH'}${shown === command ? '' : '; put arguments in "args"'}`
}
