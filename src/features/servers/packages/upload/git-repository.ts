/** Asks Git what, besides the `.gitignore` files, decides whether it ignores a file. */
import { spawnSync } from 'node:child_process'
import { homedir } from 'node:os'
import path from 'node:path'

export type Repository = {
  /** The repository's `info/exclude`, and then the user's own list. They need not exist. */
  readonly excludeFiles: readonly string[]
  readonly ignoresCase: boolean
  /** The tracked files and submodules in the directory, relative to it. */
  readonly tracked: readonly string[]
}

const outputBytesMax = 256 * 2 ** 20

/** `top` holds `.git`, and `directory` is at or below it. If Git does not answer, its defaults apply. */
export function repositoryAt(top: string, directory: string): Repository {
  const gitDirectory = path.join(top, '.git')
  // The checkout may belong to another user, and `core.fsmonitor` is the one program that these commands would run.
  const options = [`--git-dir=${gitDirectory}`, `--work-tree=${top}`, '-c', 'core.fsmonitor=false']
  const git = (cwd: string, ...args: string[]): string => {
    const { status, stdout } = spawnSync('git', [...options, ...args], { cwd, maxBuffer: outputBytesMax })
    return status === 0 ? stdout.toString().replace(/\r?\n$/, '') : ''
  }
  const userSettings = process.env['XDG_CONFIG_HOME'] || path.join(homedir(), '.config')
  const excludeFiles = [
    git(top, 'rev-parse', '--git-path', 'info/exclude') || path.join(gitDirectory, 'info/exclude'),
    git(top, 'config', '--path', 'core.excludesFile') || path.join(userSettings, 'git/ignore'),
  ]
  return {
    excludeFiles: excludeFiles.map((file) => path.resolve(top, file)),
    ignoresCase: git(top, 'config', '--bool', 'core.ignoreCase') === 'true',
    tracked: git(directory, 'ls-files', '-z').split('\0').filter(Boolean),
  }
}
