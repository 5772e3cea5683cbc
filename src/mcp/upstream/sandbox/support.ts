/** Finds out whether this machine can run sandboxes. The rest of this folder loads when the first sandbox starts. */
import { spawnSync } from 'node:child_process'
import { accessSync, constants, realpathSync, statSync } from 'node:fs'
import path from 'node:path'

export type Bubblewrap = {
  readonly file: string
  /** The namespace and privilege options that every sandbox gets. */
  readonly isolation: readonly string[]
  readonly canSizeTmpfs: boolean
}

export type SandboxSupport =
  | { readonly bubblewrap: Bubblewrap; readonly problem: null }
  | { readonly bubblewrap: null; readonly problem: string }

const probeTimeoutMs = 5000

/** Starts an empty sandbox, because an installed bubblewrap may still be denied its namespaces. */
export function probeSandbox(searchPath = process.env['PATH'] ?? '', platform = process.platform): SandboxSupport {
  if (platform !== 'linux') return unsupported('a sandbox needs Linux')
  const found = findOnPath('bwrap', searchPath, '/')
  if (found === null) return unsupported('bwrap is not in PATH; install the package bubblewrap')
  const file = realpathSync(found)
  const options = { encoding: 'utf8', env: {}, timeout: probeTimeoutMs, killSignal: 'SIGKILL' } as const
  const help = spawnSync(file, ['--help'], options)
  if (help.status === 0 && !help.stdout.includes('--bind-fd'))
    return unsupported('bwrap lacks --bind-fd; update the package bubblewrap')
  const offers = (option: string): boolean => help.status === 0 && help.stdout.includes(option)
  const isolation = ['--unshare-all', '--unshare-user', '--die-with-parent', '--cap-drop', 'ALL']
  if (offers('--disable-userns')) isolation.push('--disable-userns')
  const mounts = ['--ro-bind', '/', '/', '--proc', '/proc', '--dev', '/dev']
  const trial = help.status === 0 ? spawnSync(file, [...isolation, ...mounts, '/bin/sh', '-c', ':'], options) : help
  if (trial.status === 0) return { bubblewrap: { file, isolation, canSizeTmpfs: offers('--size') }, problem: null }
  const cause = trial.error?.message ?? trial.stderr.trim().split('\n')[0]?.slice(0, 200)
  return unsupported(`bubblewrap is installed but fails (${cause}); allow it to create user namespaces`)
}

function unsupported(problem: string): SandboxSupport {
  return { bubblewrap: null, problem }
}

/** The absolute path at which a shell would find the command, or null. */
export function findOnPath(command: string, searchPath: string, cwd: string): string | null {
  const directories = command.includes('/') ? [''] : searchPath.split(':')
  return directories.map((directory) => path.resolve(cwd, directory, command)).find(isExecutable) ?? null
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK)
    return statSync(file).isFile()
  } catch {
    return false
  }
}
