/** Finds out whether this machine can run sandboxes. The rest of this folder loads when the first sandbox starts. */
import { spawnSync } from 'node:child_process'
import { accessSync, constants, realpathSync, statSync } from 'node:fs'
import { constants as os } from 'node:os'
import path from 'node:path'
import { readRestrictions, remedyFor, type Restrictions } from './obstacles.ts'

export type Bubblewrap = {
  readonly file: string
  /** The namespace and privilege options that every sandbox gets. */
  readonly isolation: readonly string[]
  readonly canSizeTmpfs: boolean
  /** Whether ports below 1024 can be opened in a sandbox's own network. */
  readonly canOpenLowPorts: boolean
  /** Whether the id of a sandbox's first process can be chosen. */
  readonly canChoosePid: boolean
  /** What its sandboxes do not enforce or offer, each with its remedy. */
  readonly limitations: readonly string[]
}

export type SandboxSupport =
  | { readonly bubblewrap: Bubblewrap; readonly problem: null }
  | { readonly bubblewrap: null; readonly problem: string }

/** Each network namespace has its own value. */
export const lowPortsSetting = '/proc/sys/net/ipv4/ip_unprivileged_port_start'

/** Each pid namespace has its own value. Its next process gets the id after that. */
export const lastPidSetting = '/proc/sys/kernel/ns_last_pid'

const probeTimeoutMs = 5000

/** Starts an empty sandbox, because an installed bubblewrap may still be denied its namespaces. */
export function probeSandbox(
  searchPath = process.env['PATH'] ?? '',
  platform = process.platform,
  restrictions: () => Restrictions = readRestrictions,
): SandboxSupport {
  if (platform !== 'linux') return unsupported('a sandbox needs Linux')
  const found = findOnPath('bwrap', searchPath, '/')
  if (found === null) return unsupported('bwrap is not in PATH; install the package bubblewrap')
  const file = realpathSync(found)
  const help = runBriefly(file, ['--help'])
  const blocked = (failure: string): SandboxSupport =>
    unsupported(`bubblewrap is installed but fails (${failure}); ${remedyFor(failure, restrictions())}`)
  if (help.failure !== null) return blocked(help.failure)
  const offers = (option: string): boolean => help.output.includes(option)
  if (!offers('--bind-fd')) return unsupported('bwrap lacks --bind-fd; update the package bubblewrap')
  const isolation = ['--unshare-all', '--unshare-user', '--die-with-parent', '--cap-drop', 'ALL']
  if (offers('--disable-userns')) isolation.push('--disable-userns')
  const trial = (...options: string[]): string | null =>
    runBriefly(
      file,
      [...isolation, '--ro-bind', '/', '/', '--proc', '/proc', '--dev', '/dev', ...options, '/bin/sh', '-c', ':'],
      '0',
    ).failure
  const lowPortsFailure = trial('--file', '0', lowPortsSetting)
  const failure = lowPortsFailure === null ? null : trial()
  if (failure !== null) return blocked(failure)
  const limitations = limitationsOf(runBriefly(file, ['--version']).output, offers)
  if (lowPortsFailure !== null)
    limitations.push(
      `programs that ignore HTTP_PROXY cannot resolve names (${lowPortsFailure}); let bwrap write ${lowPortsSetting} in its own network`,
    )
  const abilities = {
    canSizeTmpfs: offers('--size'),
    canOpenLowPorts: lowPortsFailure === null,
    canChoosePid: trial('--file', '0', lastPidSetting) === null,
  }
  return { bubblewrap: { file, isolation, ...abilities, limitations }, problem: null }
}

/** Distributions backport options, so only what has no option is inferred from the version. */
function limitationsOf(versionText: string, offers: (option: string) => boolean): string[] {
  const [version = 'of an unknown version', major = '0', minor = '0'] = /(\d+)\.(\d+)[\d.]*/.exec(versionText) ?? []
  const gaps = [
    !offers('--size') &&
      'cannot limit /tmp and /dev/shm, so a server can fill memory beyond sandbox.memory (needs 0.7)',
    !offers('--disable-userns') &&
      'cannot keep a server from creating user namespaces, which expose more of the kernel (needs 0.8)',
    Number(major) === 0 &&
      Number(minor) < 12 &&
      'may follow a link out of the sandbox when it creates a mount point, unless your distribution has patched CVE-2026-87766 (needs 0.12)',
  ]
  const remedy = 'install bubblewrap 0.12 or newer and restart the node'
  return gaps.filter((gap) => gap !== false).map((gap) => `bubblewrap ${version} ${gap}; ${remedy}`)
}

/** `failure` is the first line of the error, or null. */
export function runBriefly(
  file: string,
  args: readonly string[],
  input = '',
): { output: string; failure: string | null } {
  const options = { encoding: 'utf8', env: {}, input, timeout: probeTimeoutMs, killSignal: 'SIGKILL' } as const
  const { status, signal, error, stdout, stderr } = spawnSync(file, args, options)
  if (status === 0) return { output: stdout, failure: null }
  // Both are null if the program did not start.
  const line = (stderr as string | null)?.trim().split('\n')[0]?.slice(0, 120)
  const ending = signal ?? (status === 128 + os.signals.SIGSYS ? 'SIGSYS' : `exit code ${status}`)
  return { output: '', failure: line || (error?.message ?? ending) }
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
