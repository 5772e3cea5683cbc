/**
 * What differs between Linux, macOS and Windows for the CLI and the bridge. Other code asks this module, and does not
 * test the platform itself. A node never runs on Windows.
 */
import { renameSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { shellWord } from '../text/shell-word.ts'

export type Environment = Readonly<Record<string, string | undefined>>

export type Machine = {
  readonly platform: NodeJS.Platform
  readonly home: string
  readonly env: Environment
}

const isWindows = (): boolean => process.platform === 'win32'

/** A node needs to sync directories, and POSIX process groups. */
export const canRunNode = (): boolean => !isWindows()
/** Windows refuses to sync a directory. NTFS journals a rename by itself. */
export const canSyncFolders = (): boolean => !isWindows()
export const hasExecuteBits = (): boolean => !isWindows()
export const hasPosixShell = (): boolean => !isWindows()

export function machineOf(env: Environment): Machine {
  return { platform: process.platform, env, home: env[isWindows() ? 'USERPROFILE' : 'HOME'] || homedir() }
}

/** Use it instead of spreading. Windows ignores the case of names, as in `Path`, and a plain copy would not. */
export function changedEnvironment(env: Environment, changes: Environment): Environment {
  const entries = Object.entries(env).map(([name, value]) => [isWindows() ? name.toUpperCase() : name, value] as const)
  return { ...Object.fromEntries(entries), ...changes }
}

/**
 * Where the CLI keeps a user's files. Undefined if the environment names no home. A client on Windows may start the
 * bridge without `APPDATA`, or with the `HOME` of Git Bash.
 */
export function userConfigFolder(env: Environment): string | undefined {
  const named = env['XDG_CONFIG_HOME'] || env['APPDATA']
  if (named) return named
  if (isWindows() && env['USERPROFILE']) return appData(machineOf(env))
  return env['HOME'] ? path.join(env['HOME'], '.config') : undefined
}

/** The variables that a program with a bare environment needs to find the same `userConfigFolder`. */
export function userConfigVariables(env: Environment): Record<string, string> {
  const name = ['XDG_CONFIG_HOME', 'APPDATA'].find((each) => env[each])
  return name === undefined ? {} : { [name]: path.resolve(env[name] ?? '') }
}

export function xdgConfig({ home, env }: Machine): string {
  return env['XDG_CONFIG_HOME'] || path.join(home, '.config')
}

/** Where desktop applications keep their settings. */
export function appData(machine: Machine): string {
  const { platform, home, env } = machine
  if (platform === 'darwin') return path.join(home, 'Library', 'Application Support')
  return platform === 'win32' ? env['APPDATA'] || path.join(home, 'AppData', 'Roaming') : xdgConfig(machine)
}

/** The folders of the PATH that mean the same in every directory. */
export function pathFolders(env: Environment): string[] {
  return (env['PATH'] ?? '')
    .split(path.delimiter)
    .map((folder) => folder.replace(/^"(.*)"$/, '$1'))
    .filter((folder) => path.isAbsolute(folder))
}

/** The files that a command could be. */
export function programFiles({ platform, env }: Machine, command: string): string[] {
  const endings = platform === 'win32' ? ['.exe', '.cmd'] : ['']
  return pathFolders(env).flatMap((folder) => endings.map((ending) => path.join(folder, command + ending)))
}

/** The WSL distribution in which this process runs, if any. */
export const wslDistribution = (env: Environment): string | undefined => env['WSL_DISTRO_NAME'] || undefined

/** Whether a path in WSL lies on a drive of Windows. */
export const isOnWindowsDrive = (file: string): boolean => /^\/mnt\/[a-z]\//.test(path.resolve(file))

/**
 * The Windows side of a WSL machine. WSL appends the PATH of Windows to its own, which usually shows the user's folder.
 */
export function windowsHost(env: Environment): Machine {
  const homes = pathFolders(env).map((folder) => /^(\/mnt\/[a-z]\/.+?)\/AppData\//.exec(folder)?.[1])
  return { platform: 'win32', env: {}, home: homes.find(Boolean) ?? '/mnt/c/Users/YOU' }
}

/** The command that opens a URL in the user's browser. */
export function browserCommand(url: string): [command: string, args: string[]] {
  if (isWindows()) return ['rundll32', ['url.dll,FileProtocolHandler', url]]
  return [process.platform === 'darwin' ? 'open' : 'xdg-open', [url]]
}

/**
 * macOS 15 reports a missing permission as if there were no route. It belongs to the application that started this
 * process.
 */
export function localNetworkHint(code: unknown): string | undefined {
  if (process.platform !== 'darwin' || code !== 'EHOSTUNREACH') return undefined
  return 'macOS may deny this application the local network: turn it on in System Settings > Privacy & Security > Local Network, and restart it'
}

const renameWaitMs = 5000
const renamePauseMs = 50

/** Whether Windows has refused the change because another process, such as a virus scanner, has the file open. */
export function isFileInUse(error: unknown): boolean {
  return isWindows() && ['EPERM', 'EACCES', 'EBUSY'].includes(String((error as NodeJS.ErrnoException | null)?.code))
}

/** Renames a file over another, and waits up to five seconds while either is in use. */
export function replaceFile(from: string, to: string): void {
  for (let waitedMs = 0; ; waitedMs += renamePauseMs)
    try {
      return renameSync(from, to)
    } catch (error) {
      if (!isFileInUse(error) || waitedMs >= renameWaitMs) throw error
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, renamePauseMs)
    }
}

/** How to write commands that the user can paste. */
export type Shell = {
  /** Quotes an argument. */
  word(text: string): string
  /** What to type for `--`. */
  readonly separator: string
  set(variable: string, value: string): string
  setFromFile(variable: string, file: string): string
}

const posix: Shell = {
  word: shellWord,
  separator: '--',
  set: (variable, value) => `export ${variable}=${shellWord(value)}`,
  setFromFile: (variable, file) => `export ${variable}="$(cat ${shellWord(file)})"`,
}

const isPlainOnWindows = (text: string): boolean => /^[\w+:./\\-]+$/.test(text)
const powerShellText = (text: string): string => `'${text.replaceAll(/['\u2018-\u201B]/g, '$&$&')}'`

/**
 * npm installs a command as a PowerShell script, for which PowerShell takes a bare `--` itself, and reads `a,b` as an
 * array.
 */
const powerShell: Shell = {
  word: (text) => (isPlainOnWindows(text) ? text : powerShellText(text)),
  separator: "'--'",
  set: (variable, value) => `$env:${variable} = ${powerShellText(value)}`,
  setFromFile: (variable, file) => `$env:${variable} = Get-Content ${powerShellText(file)}`,
}

const cmd: Shell = {
  word: (text) => (isPlainOnWindows(text) ? text : `"${text.replaceAll('"', '""')}"`),
  separator: '--',
  set: (variable, value) => `set "${variable}=${value}"`,
  setFromFile: (variable, file) => `set /p ${variable}=<"${file}"`,
}

/**
 * Git Bash sets `MSYSTEM`, and cmd.exe `PROMPT`. PowerShell may start us through cmd.exe, but adds the user's own
 * modules to their path.
 */
export function userShell(env: Environment = process.env): Shell {
  if (!isWindows() || env['MSYSTEM']) return posix
  const hasOwnModules = (env['PSMODULEPATH'] ?? '').toLowerCase().includes(machineOf(env).home.toLowerCase())
  return env['PROMPT'] && !hasOwnModules ? cmd : powerShell
}
