/**
 * The scratch directory of one install, and the processes that run in it. They are confined as the server would be, but
 * have a home of their own that is deleted afterwards, so no install inherits anything. Once a package's code has run,
 * the directory's content is untrusted: the node reads it only through `read`, which follows no link out of it.
 */
import { mkdirSync, readFileSync, realpathSync, renameSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { makeMask, type Mask } from '../../../../mcp/upstream/mask.ts'
import { homeOf } from '../../../../process/sandbox/homes.ts'
import type { Sandbox } from '../../../../process/sandbox/sandbox.ts'
import type { SandboxHost } from '../../../../process/sandbox/host.ts'
import { Child, type ChildOptions } from '../../../../process/child/child-process.ts'
import { lastWordsOf } from '../../../../process/child/last-words.ts'
import {
  describeSpawnFailure,
  describeStartFailure,
  isMissingCommand,
} from '../../../../process/child/spawn-failure.ts'
import { urlTokensIn } from '../../../../model/secrets.ts'
import type { SiteSettings } from '../../../../process/site/settings.ts'
import { toolOf } from '../../../../process/site/tools.ts'
import type { ConfiguredServer } from '../../../../model/server/configured-server.ts'
import { isInstallSetting, sourceHostsOf, type LauncherCommand } from '../../../../model/server/launcher-command.ts'
import { isBuildSetting, type ProjectCommand } from '../../../../model/server/project-command.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import { isWithin } from '../../../../model/server/sandbox.ts'
import { removeNoFollow } from '../../../../std/os/no-follow.ts'
import { sandboxCache } from '../origin.ts'
import { isReal } from '../safe-paths.ts'
import { installerProgramOf } from './installer.ts'

export type ProcessPorts = Pick<ChildOptions, 'records' | 'resources' | 'limits' | 'clock' | 'log'> & {
  readonly sandboxHost: SandboxHost
}

/** `server` has the values of its shared credentials filled in. */
export type InstallSubject = {
  readonly server: ConfiguredServer
  readonly link: ChildOptions['link']
  readonly command: LauncherCommand | ProjectCommand
}

type Variables = Readonly<Record<string, string>>

const outputLinesMax = 20
const lineLengthMax = 300
const readBytesMax = 64 * 2 ** 20
/** An installer needs more memory than many servers do. */
const memoryMin = 2 ** 31

export class Workspace {
  readonly subject: InstallSubject
  readonly home: string
  /** Where npm gets its settings, and where an upload is unpacked. */
  readonly project: string
  /** The working directory of every process: `project`, or a directory in it. */
  directory: string
  /** The launcher's cache, in which it installs, and the path at which its processes see that. */
  readonly cache: string
  readonly cacheAsSeen: string
  /** What becomes the package. It exists after `adopt`, and no sandbox sees it. */
  readonly code: string
  /** npm or uv. */
  readonly installer: string
  /** The entry's variables that every step gets. */
  readonly settings: Variables
  /** The credentials that the install was given. None may appear in its result. */
  readonly tokens = new Set<string>()
  readonly output: string[] = []
  /** As `HOST:PORT`. */
  readonly refusedHosts = new Set<string>()
  /** The node's settings of the installer, once it has been asked, and those that do not apply. */
  site: SiteSettings | undefined
  readonly warnings = new Set<string>()
  readonly #root: string
  readonly #ports: ProcessPorts

  constructor(root: string, subject: InstallSubject, ports: ProcessPorts) {
    mkdirSync(root, { recursive: true, mode: 0o700 })
    this.subject = subject
    this.#root = realpathSync(root)
    this.#ports = ports
    this.home = homeOf(this.#root, { name: subject.server.name })
    this.project = path.join(this.home, 'project')
    this.directory = this.project
    this.cache = path.join(this.#root, 'cache')
    this.cacheAsSeen = subject.server.sandbox ? sandboxCache : this.cache
    this.code = path.join(this.#root, 'package')
    this.installer = installerProgramOf(subject.link.command, subject.command)
    for (const directory of [this.project, this.cache]) mkdirSync(directory, { recursive: true, mode: 0o700 })
    const isUpload = 'form' in subject.command
    const secrets = Object.values(subject.server.secrets ?? {})
    const isForBuild = (name: string, value: string): boolean =>
      isUpload && isBuildSetting(name) && !secrets.some((secret) => value.includes(secret))
    const isShared = ([name, value]: [string, string]): boolean =>
      (isInstallSetting(name) || isForBuild(name, value)) && !/\$\{(?:personal:|QUORATE_VOLUME)/.test(value)
    this.settings = Object.fromEntries(Object.entries(subject.link.env).filter(isShared))
  }

  /** Hides the server's secrets and the registry's. */
  get mask(): Mask {
    const { server, link } = this.subject
    // Settings such as the registry's URL are what a reader needs in order to understand an error.
    const env = Object.fromEntries(Object.entries(link.env).filter(([name]) => !(name in this.settings)))
    const inOwnUrls = urlTokensIn(Object.values(this.settings).join(' '), { ...process.env, ...link.env })
    const credentials = [...Object.values(server.secrets ?? {}), ...this.tokens, ...inOwnUrls]
    return makeMask({ ...link, env }, process.env, { credentials })
  }

  /** Takes the directory in which the launcher has installed as the package. */
  adopt(directory: string): void {
    const real = realpathSync(directory)
    if (real === this.cache || !isWithin(real, this.cache))
      throw failure('the launcher has not installed the package in its cache')
    renameSync(real, this.code)
  }

  /** The text of a file below `root`, or null if there is none. */
  read(relative: string, root = this.code): string | null {
    try {
      const file = realpathSync(path.join(root, relative))
      const stats = statSync(file)
      return isWithin(file, root) && stats.isFile() && stats.size <= readBytesMax ? readFileSync(file, 'utf8') : null
    } catch {
      return null
    }
  }

  /** Replaces a file below `root`, without following a link. */
  async write(relative: string, text: string, root = this.project): Promise<void> {
    const file = path.join(realpathSync(path.dirname(path.join(root, relative))), path.basename(relative))
    if (!isReal(root) || !isWithin(file, root)) throw failure(`the install has replaced the directory of ${relative}`)
    await removeNoFollow(Buffer.from(file))
    writeFileSync(file, text, { flag: 'wx', mode: 0o600 })
  }

  /** Returns the program's stdout. Rejects with its last words, or with the signal's reason. */
  async run(
    program: string,
    args: readonly string[],
    env: Variables,
    signal: AbortSignal,
    onLine?: (line: string) => void,
  ): Promise<string> {
    const options = this.#childOptions(program, args, env)
    const confinement = await this.#confinement(options)
    signal.throwIfAborted()
    const lines: string[] = []
    const onStderr = (text: string): void => {
      if (this.#record(text)) lines.push(text)
      if (lines.length > 200) lines.shift()
      onLine?.(text)
    }
    const stdout: Buffer[] = []
    let bytes = 0
    const output = (chunk: Buffer): void => {
      if ((bytes += chunk.length) <= readBytesMax) stdout.push(chunk)
    }
    const ended = Promise.withResolvers<string>()
    const sandbox = confinement?.(onStderr)
    let child: Child
    try {
      child = new Child(
        { ...options, installsIn: this.#root, onStderr },
        { output, drained: () => undefined, ended: ended.resolve },
        sandbox,
      )
    } catch (error) {
      const isSpawn = error instanceof Error && 'code' in error
      const message = `${program} ${isSpawn ? describeSpawnFailure(error, options.link) : describeStartFailure(error)}`
      throw isMissingCommand(error, options.link) ? new MissingProgram(message) : failure(message)
    }
    for (const warning of sandbox?.settingWarnings ?? []) this.warnings.add(warning)
    // A script that asks a question must not wait for the answer.
    child.closeInput()
    const abort = (): void => ended.resolve('was stopped')
    signal.addEventListener('abort', abort)
    const reason = await ended.promise
    signal.removeEventListener('abort', abort)
    await child.end(0)
    signal.throwIfAborted()
    if (/^exited with code 0\b/.test(reason)) return Buffer.concat(stdout).toString()
    const words = causeIn(lines.map(options.mask))
    const message = `${path.basename(program)} ${reason.replace(/ in its sandbox$/, '')}${words && `: ${words}`}`
    throw isMissingCommand(child.spawnError, options.link) ? new MissingProgram(message) : failure(message)
  }

  /** Returns false for the sandbox's own lines, whose advice is meant for a running server. */
  #record(line: string): boolean {
    const [, host] = /^quorate: the sandbox refused (\S+): /.exec(line) ?? []
    if (host !== undefined && this.refusedHosts.size < outputLinesMax) this.refusedHosts.add(host)
    if (line.startsWith('quorate: ')) return false
    if (line.startsWith('npm info ')) return true
    const text = this.mask(stripVTControlCharacters(line))
      .replaceAll(/\p{Cc}/gu, ' ')
      .trimEnd()
    if (text !== '' && !text.includes('Log files were not written')) this.output.push(text.slice(0, lineLengthMax))
    if (this.output.length > outputLinesMax) this.output.shift()
    return true
  }

  #childOptions(command: string, args: readonly string[], env: Variables): ChildOptions {
    const { server, link: given } = this.subject
    const { records, resources, limits, clock, log } = this.#ports
    const place = { directory: this.cache, shownAt: this.cacheAsSeen, programs: [] }
    const link = { ...given, command, args, env, cwd: this.directory, package: place }
    const { trustDomain: _domain, ...rest } = server
    const site = toolOf(command) === null ? undefined : this.site
    return {
      server: { ...rest, volume: null, listen: null, link },
      link,
      site,
      mask: this.mask,
      records,
      resources,
      limits,
      clock,
      log,
    }
  }

  async #confinement(options: ChildOptions): Promise<((onStderr: (text: string) => void) => Sandbox) | undefined> {
    const { sandbox, package: settings } = this.subject.server
    if (!sandbox) return undefined
    const loaded = await import('../../../../process/sandbox/sandbox.ts')
    const node = this.#ports.sandboxHost
    const host: SandboxHost = {
      dataDir: this.#root,
      support: () => node.support(),
      privatePaths: () => [node.dataDir, ...node.privatePaths()],
      listeners: () => node.listeners(),
    }
    const confined = {
      ...sandbox,
      write: [],
      allowHosts: [...sandbox.allowHosts, ...(settings?.installHosts ?? []), ...sourceHostsOf(this.subject.command)],
      memory: sandbox.memory && Math.max(sandbox.memory, memoryMin),
    }
    return (onStderr) => new loaded.Sandbox({ ...options, onStderr }, confined, host)
  }
}

/** uv prints what has failed, then a chain of causes, and then hints. Null for any other output. */
function uvCauseIn(lines: readonly string[]): string | null {
  const error = lines.findLast((line) => line.startsWith('error: '))
  const cause = lines.findLast((line) => /^\s*cause: (?:.*\(os error \d+\)|HTTP status .*|Because .*)$/.test(line))
  if (cause === undefined && error?.startsWith('error: Failed to build ')) {
    const output = lines.slice(lines.lastIndexOf(error) + 1).filter((line) => !/^\s*(?:hint|cause): /.test(line))
    const words = lastWordsOf(output)
    return `${error.replace(/ @ file:[^`]*/, '').slice(0, lineLengthMax)}: ${words}`
  }
  return error && cause ? `${error}: ${cause.replace(/^\s*cause: /, '')}`.slice(0, 2 * lineLengthMax) : null
}

/** npx says nothing when a script has failed, apart from the line that follows the script's own output. */
function causeIn(lines: readonly string[]): string {
  const wordsIn = (some: readonly string[]): string =>
    lastWordsOf(some.filter((line) => !/^npm (?:http|info|warn) |^ \+ |Log files were not written/.test(line)))
  const end = lines.findLastIndex((line) => line.startsWith('npm info run '))
  const [, name] = /^npm info run (\S+)@\S+ \w+ \{ code: (?!0,)/.exec(lines[end] ?? '') ?? []
  if (name === undefined) return uvCauseIn(lines) ?? wordsIn(lines)
  const words = wordsIn(
    lines.slice(lines.findLastIndex((line, at) => at < end && line.startsWith('npm info run ')) + 1, end),
  )
  return `the install script of ${name} failed${words && `: ${words}`}`
}

export const failure = (message: string): OperatingError => new OperatingError('server-failed', message)

/** The command would fail in the same way without an install, so that is no way out. */
export class LauncherFailsToo extends OperatingError {
  constructor(message: string) {
    super('server-failed', message)
  }
}

/** The node lacks a program that the install needs. */
export class MissingProgram extends OperatingError {
  constructor(message: string) {
    super('server-failed', message)
  }
}
