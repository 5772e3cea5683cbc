/** Runs the built CLI in a process of its own. An `env` in the options replaces the whole environment. */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { promisify } from 'node:util'
import { builtCli } from '../../scripts/lib/node-process.ts'

export type CliResult = { code: unknown; stdout: string; stderr: string }

/** Rejects unless the command exits with 0. The promise's `child` is the process. */
export const execCli = (args: readonly string[], options = {}) =>
  promisify(execFile)(process.execPath, [builtCli, ...args], options)

/** Resolves with any exit code, or with the signal that ended the command. */
export const tryCli = (args: readonly string[], options = {}): Promise<CliResult> =>
  execCli(args, options).then(
    ({ stdout, stderr }) => ({ code: 0, stdout, stderr }),
    ({ code, signal, stdout, stderr }) => ({ code: code ?? signal, stdout, stderr }),
  )

export const execCliSync = (args: readonly string[], options = {}) =>
  execFileSync(process.execPath, [builtCli, ...args], options)

/** For a command that keeps running. */
export const spawnCli = (args: readonly string[], options = {}) => spawn(process.execPath, [builtCli, ...args], options)
