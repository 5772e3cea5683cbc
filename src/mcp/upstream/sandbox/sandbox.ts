import type { ChildProcess } from 'node:child_process'
import { closeSync, constants, lstatSync, openSync, readlinkSync, watch } from 'node:fs'
import { Server } from 'node:net'
import path from 'node:path'
import type { SandboxSettings } from '../../../model/sandbox.ts'
import { stepsDirectory } from '../../../model/step-directory.ts'
import { volumeVariable } from '../../../model/volume.ts'
import { processTree } from '../../../std/process-tree.ts'
import { sharedLookup } from '../../../std/shared-lookup.ts'
import type { ChildOptions, Confinement } from '../stdio/child-process.ts'
import type { Environment } from '../../../net/http-client/proxy-settings.ts'
import { childEnvironment } from '../stdio/environment.ts'
import { launcherHome } from '../stdio/launcher-home.ts'
import { LogBudget } from '../stdio/log-budget.ts'
import { signalGroup } from '../stdio/process-group.ts'
import { spawnIsolated } from '../stdio/spawn-isolated.ts'
import { commandLine, proxyPort } from './command-line.ts'
import { denialIn } from './denials.ts'
import { EgressProxy } from './egress-proxy.ts'
import type { EgressPolicy } from './egress-rules.ts'
import { fileViewOf } from './file-view.ts'
import { homeOf } from './homes.ts'
import { SandboxRefusal, type SandboxHost } from './host.ts'
import { launcherNeeds, type LauncherNeeds } from './launchers.ts'
import { MemoryLimit } from './memory-limit.ts'
import { planMounts, type Mount } from './mount-plan.ts'
import { realPath } from './real-path.ts'
import { findOnPath } from './support.ts'

/** One run of a stdio server under bubblewrap, with its proxy and its memory limit. */
export class Sandbox implements Confinement {
  readonly #options: ChildOptions
  readonly #settings: SandboxSettings
  readonly #host: SandboxHost
  readonly #resources: { close(): void }[] = []
  #memory: MemoryLimit | null = null
  #pid: number | undefined
  #stopReason: string | null = null
  #refusedHost: string | null = null
  #isClosed = false

  constructor(options: ChildOptions, settings: SandboxSettings, host: SandboxHost) {
    this.#options = options
    this.#settings = settings
    this.#host = host
  }

  spawn(): ChildProcess {
    try {
      return this.#spawn()
    } catch (error) {
      this.close()
      if (error instanceof SandboxRefusal) throw error
      // A file system error names only a path, whereas a spawn error may quote secret arguments.
      const { code, path: file, message } = error as NodeJS.ErrnoException
      throw file === undefined || code === undefined ? error : new SandboxRefusal(message)
    }
  }

  get stopReason(): string | null {
    return this.#stopReason ?? (this.#memory?.wasKilledByKernel === true ? this.#memory.reason : null)
  }

  denialIn(lines: readonly string[]): string | null {
    const { dataDir } = this.#host
    const privatePaths = [dataDir, ...this.#host.privatePaths()].map((each) => path.resolve(each))
    const cwd = path.resolve(this.#options.link.cwd ?? '.')
    const isOffline = this.#settings.network !== 'host'
    return denialIn(lines, { cwd, privatePaths, isOffline, refusedHost: this.#refusedHost })
  }

  /** Spares bubblewrap, whose end would kill the server before it could clean up. */
  terminate(): void {
    for (const pid of this.#pid === undefined ? [] : processTree(this.#pid).slice(1))
      try {
        process.kill(pid, 'SIGTERM')
      } catch {
        // The process has already ended.
      }
  }

  close(): void {
    this.#isClosed = true
    for (const resource of this.#resources.splice(0)) resource.close()
  }

  #spawn(): ChildProcess {
    const { link, server, log, clock } = this.#options
    const { bubblewrap, problem } = this.#host.support()
    if (bubblewrap === null) throw new SandboxRefusal(problem)
    const { network, memory } = this.#settings
    const hasProxy = network === 'proxy'
    const cwd = realPath(link.cwd ?? '.').path
    const program = findOnPath(link.command, link.env['PATH'] ?? process.env['PATH'] ?? '', cwd)
    if (program === null) throw Object.assign(new Error('command not found'), { code: 'ENOENT' })
    const launcher = launcherNeeds(link, program, process.env, this.#settings.write)
    const home = homeOf(this.#host.dataDir, server)
    const mounts = this.#planMounts(home, launcher)
    const line = commandLine({
      bubblewrap,
      mounts,
      hasProxy,
      tmpBytes: memory ?? tmpBytesDefault,
      cwd,
      command: [link.command, ...link.args],
      env: {
        ...inheritedEnvironment(hasProxy),
        ...(server.volume?.home && launcherHome({ HOME: home })),
        HOME: home,
        TMPDIR: '/tmp',
        ...launcher.env,
        ...link.env,
      },
    })
    this.#watchMasks(mounts)
    const limit = (this.#memory = memory === null ? null : new MemoryLimit(memory))
    if (limit !== null) this.#resources.push(limit)
    const [file = '', ...args] = limit?.wrap(line.command) ?? line.command
    const child = withOpenPaths(line.sources, (descriptors) =>
      spawnIsolated(file, args, {
        cwd: '/',
        env: line.env,
        stdio: ['pipe', 'pipe', 'pipe', hasProxy ? 'ipc' : 'ignore', ...descriptors],
      }),
    )
    this.#pid = child.pid
    child.once('exit', () => (this.#pid = undefined))
    child.once('message', (_message, listener) => listener instanceof Server && this.#serveProxy(listener, launcher))
    if (child.pid !== undefined) limit?.watch(child.pid, clock, () => this.#stop(limit.reason))
    log.info('sandbox-started', { group: child.pid, network, memoryLimit: limit?.method ?? 'none' })
    return child
  }

  #planMounts(home: string, launcher: LauncherNeeds): Mount[] {
    const { link, server } = this.#options
    const dataDir = path.resolve(this.#host.dataDir)
    const nodeSearchPath = process.env['PATH'] ?? ''
    const volume = server.volume ? link.env[volumeVariable] : undefined
    const view = fileViewOf({
      ...link,
      settings: this.#settings,
      bounds: link.sandboxBounds,
      searchPath: link.env['PATH'] ?? nodeSearchPath,
      nodeSearchPath,
      ownDirectories: [
        home,
        stepsDirectory(dataDir, server.name, server.account),
        ...(volume === undefined ? [] : [volume]),
      ],
      privatePaths: [dataDir, ...this.#host.privatePaths()],
      helpers: [process.execPath, ...launcher.commands.flatMap((name) => findOnPath(name, nodeSearchPath, '/') ?? [])],
      helperFiles: [...launcher.files, ...certificateVariables.flatMap((name) => process.env[name] || [])],
    })
    const { denyRead, denyWrite } = this.#settings
    this.#host.reportMissing?.(
      server.name,
      [...denyRead, ...denyWrite].filter((each) => realPath(each).kind === 'missing'),
    )
    return planMounts(view)
  }

  #serveProxy(listener: Server, launcher: LauncherNeeds): void {
    if (this.#isClosed) return void listener.close()
    const { link, log, clock, mask, onStderr } = this.#options
    const named = [...this.#settings.allowHosts, ...launcher.entryHosts]
    const bounds = link.sandboxBounds
    const policy: EgressPolicy = {
      trusted: [...launcher.nodeHosts, ...(bounds === undefined ? named : [])],
      registered: bounds === undefined ? [] : named,
      bounds: bounds?.allowHosts ?? [],
      denied: this.#settings.denyHosts,
    }
    const budget = new LogBudget(clock, refusalsLoggedPerSecond)
    const onRefused = (host: string, reason: string): void => {
      this.#refusedHost = host
      const suppressed = budget.take()
      if (suppressed === null) return
      log.warn('sandbox-host-refused', {
        host: mask(host),
        reason: mask(reason),
        ...(suppressed > 0 && { suppressed }),
      })
      onStderr?.(`quorate: the sandbox refused ${host}: ${reason}`)
    }
    const listeners = (): readonly string[] => this.#host.listeners()
    this.#resources.push(
      new EgressProxy(listener, { policy, listeners, lookup: sharedLookup, env: process.env, onRefused }),
    )
  }

  /** The kernel drops a mask when its file is replaced from outside, so the server has to start again with a new one. */
  #watchMasks(mounts: readonly Mount[]): void {
    const inodeOf = (file: string): number | undefined => lstatSync(file, { throwIfNoEntry: false })?.ino
    for (const { path: file } of mounts.filter(({ kind }) => kind === 'hide-file')) {
      const inode = inodeOf(file)
      const stop = (): void => this.#stop(`was stopped because the hidden file ${file} was replaced`)
      const watcher = watch(path.dirname(file), (event, name) => {
        if (name === path.basename(file) && (event === 'rename' || inodeOf(file) !== inode)) stop()
      })
      this.#resources.push(watcher.on('error', stop))
    }
  }

  #stop(reason: string): void {
    if (this.#pid === undefined || this.#stopReason !== null) return
    this.#stopReason = reason
    signalGroup(this.#pid, 'SIGKILL')
    this.#options.log.warn('sandbox-stopped', { reason })
    this.#options.onStderr?.(`quorate: the server ${reason}`)
  }
}

const tmpBytesDefault = 2 ** 30
const refusalsLoggedPerSecond = 10
const certificateVariables = [
  'NODE_EXTRA_CA_CERTS',
  'SSL_CERT_FILE',
  'SSL_CERT_DIR',
  'REQUESTS_CA_BUNDLE',
  'CURL_CA_BUNDLE',
]

/** The node's own proxy settings may hold a password, so a proxied sandbox does not get them. */
function inheritedEnvironment(hasProxy: boolean): Environment {
  const inherited = childEnvironment(process.env, {})
  if (!hasProxy) return inherited
  const url = `http://127.0.0.1:${proxyPort}`
  return {
    ...Object.fromEntries(Object.entries(inherited).filter(([name]) => !/^(?:all|no)_proxy$/i.test(name))),
    ...Object.fromEntries(['http_proxy', 'https_proxy', 'HTTP_PROXY', 'HTTPS_PROXY'].map((name) => [name, url])),
    NODE_USE_ENV_PROXY: '1',
  }
}

/** Linux's O_PATH: refers to a file of any type without opening it for reading. */
const pathOnly = 0o10000000

function withOpenPaths<Result>(files: readonly string[], use: (descriptors: readonly number[]) => Result): Result {
  const descriptors: number[] = []
  try {
    for (const file of files) {
      const descriptor = openSync(file, pathOnly | constants.O_NOFOLLOW)
      descriptors.push(descriptor)
      if (readlinkSync(`/proc/self/fd/${descriptor}`) !== file || lstatSync(file).isSymbolicLink())
        throw new SandboxRefusal(`${file} changed while the sandbox was starting`)
    }
    return use(descriptors)
  } finally {
    for (const descriptor of descriptors) closeSync(descriptor)
  }
}
