/**
 * Runs the built CLI in a process of its own. An `env` in the options replaces the whole environment, and
 * `via` is a command that runs the CLI, such as `nsenter`. `cli` names another build.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { promisify } from 'node:util'
import { builtCli } from '../../scripts/lib/node-process.ts'

export type CliResult = { code: unknown; stdout: string; stderr: string }

/** Rejects unless the command exits with 0. The promise's `child` is the process. */
export const execCli = (args: readonly string[], options = {}) =>
  promisify(execFile)(...commandOf(args, options), options)

/** Resolves with any exit code, or with the signal that ended the command. */
export const tryCli = (args: readonly string[], options = {}): Promise<CliResult> =>
  execCli(args, options).then(
    ({ stdout, stderr }) => ({ code: 0, stdout, stderr }),
    ({ code, signal, stdout, stderr }) => ({ code: code ?? signal, stdout, stderr }),
  )

export const execCliSync = (args: readonly string[], options = {}) =>
  execFileSync(process.execPath, [builtCli, ...args], options)

/** For a command that keeps running. */
export const spawnCli = (args: readonly string[], options = {}) => spawn(...commandOf(args, options), options)

function commandOf(
  args: readonly string[],
  { via = [], cli = builtCli }: { via?: readonly string[]; cli?: string },
): [string, string[]] {
  const [command, ...rest] = [...via, process.execPath, cli, ...args]
  return [command, rest]
}
