import type { ChildProcess } from 'node:child_process'
import { closeSync, constants, lstatSync, openSync, readlinkSync, watch } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import type { Writable } from 'node:stream'
import { rootCertificates } from 'node:tls'
import { mentionedHosts, mentionedPaths } from '../../model/server/mentions.ts'
import type { Refusal, RefusalSource } from '../../model/server/refusal.ts'
import type { SandboxSettings } from '../../model/server/sandbox.ts'
import { stepsDirectory } from '../../model/server/step-directory.ts'
import { volumeVariable } from '../../model/server/volume.ts'
import { processTree } from '../../std/os/process-tree.ts'
import { sharedLookup } from '../../std/os/shared-lookup.ts'
import type { ChildOptions, Confinement } from '../child/child-process.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import { childEnvironment } from '../child/environment.ts'
import { launcherHome } from '../child/launcher-home.ts'
import { signalGroup } from '../child/process-group.ts'
import { spawnIsolated, type Standing } from '../child/spawn-isolated.ts'
import { warnOfSettings } from '../site/settings.ts'
import { commandLine, type CommandLine, type CommandLineOptions, type OwnNetwork } from './command-line.ts'
import { denialIn, hiddenFile, missedInHome } from './denials.ts'
import { proxyRefusal, type EgressPolicy } from './egress-rules.ts'
import {
  addressRefusals,
  browserRefusals,
  credentialRefusals,
  fileRefusals,
  isReadOnlyFailure,
  pathNotes,
} from './failed-calls.ts'
import { fileNotes } from './file-notes.ts'
import { fileViewOf } from './file-view.ts'
import { gpuAccess } from './gpus.ts'
import { homeLinksOf } from './home-links.ts'
import { homeOf } from './homes.ts'
import { SandboxRefusal, type SandboxHost } from './host.ts'
import { withLayer } from './layer.ts'
import { launcherNeeds, optionalNeeds, settingWarnings, type LauncherNeeds } from './launchers.ts'
import { withListenAdapter } from './listen-adapter.ts'
import { mountAround, planMounts, withMoved, type Mount } from './mount-plan.ts'
import { forwardedMax, nameServerAddress, planNetwork, proxyAddress } from './network-plan.ts'
import { SandboxNetwork } from './network.ts'
import { underRules } from './path-advice.ts'
import { programDefaults } from './programs.ts'
import { readHead, realPath } from './real-path.ts'
import { SandboxReports } from './reports.ts'
import { routingStage } from './routing-stage.ts'
import { releaseOnOutput, withStartGuard } from './start-guard.ts'
import { findOnPath, type Bubblewrap } from './support.ts'
import { systemFiles } from './system-files.ts'
import { terminateTree } from './terminate.ts'
import { versionManagerNeeds, type ManagerNeeds } from './version-managers.ts'
import { VolumeView } from './volume-view.ts'

/** One run of a stdio server under bubblewrap, with its network. */
export class Sandbox implements Confinement {
  /** The node's settings of npm or uv that do not apply here. Known after `spawn`. */
  settingWarnings: readonly string[] = []
  directories: readonly string[] = []
  readonly #options: ChildOptions
  readonly #settings: SandboxSettings
  readonly #host: SandboxHost
  readonly #resources: { close(): void }[] = []
  readonly #reports: SandboxReports
  #mounts: readonly Mount[] = []
  #home = ''
  #volume: VolumeView | null = null
  #network: SandboxNetwork | null = null
  /** How many bubblewrap processes lie outside the sandbox. */
  #monitors = 1
  #pid: number | undefined
  #stopReason: string | null = null

  constructor(options: ChildOptions, settings: SandboxSettings, host: SandboxHost) {
    this.#options = options
    this.#settings = settings
    this.#host = host
    this.#reports = new SandboxReports(options)
  }

  spawn(standing: Standing): ChildProcess {
    try {
      return this.#spawn(standing)
    } catch (error) {
      this.close()
      if (error instanceof SandboxRefusal) throw error
      // A file system error names only a path, whereas a spawn error may quote secret arguments.
      const { code, path: file, message } = error as NodeJS.ErrnoException
      throw file === undefined || code === undefined ? error : new SandboxRefusal(message)
    }
  }

  get stopReason(): string | null {
    return this.#stopReason
  }

  get memoryMax(): number | null {
    return this.#settings.memory
  }

  /** Also reports the refusal behind an exit, so that the status names the command that ends it. */
  denialIn(lines: readonly string[]): string | null {
    const cwd = path.resolve(this.#options.link.cwd ?? '.')
    const isOffline = this.#settings.network !== 'host'
    this.#network?.checkFailures()
    const named = mentionedPaths(this.#options.link)
    const { refusedHost, isPrivate: isHostPrivate } = this.#reports
    const facts = { cwd, privatePaths: this.#privatePaths(), isOffline, refusedHost, isHostPrivate, named }
    const failure = { params: '', answer: lines.join('\n') }
    const toRead = (target: string): Refusal => ({ kind: 'read', target, isAllowable: true })
    const { server, link } = this.#options
    const volume = server.volume?.home ? link.env[volumeVariable] : undefined
    const home = volume ?? homeOf(this.#host.dataDir, server)
    const missed = missedInHome(lines, { onNode: home, shown: this.#shown(home) }, facts)
    const inHome = missed === undefined ? credentialRefusals(failure, this.#settings) : [toRead(missed)]
    const hidden = hiddenFile(lines, facts)?.path
    // A path that the entry names was reported at the start.
    const isNew = hidden !== undefined && !named.some((each) => each.path === hidden)
    const others = isNew ? [toRead(hidden)] : this.#fileRefusals(failure)
    for (const refusal of this.#underRules(inHome.length > 0 ? inHome : others)) this.#reports.onRefusal?.(refusal)
    if (inHome[0] !== undefined) return `the sandbox hides ${inHome[0].target}`
    const isStale = !this.#reports.isPrivate && this.#volume?.isKeptFileIn(lines) === true
    return isStale ? staleTmpAdvice(server.name) : denialIn(lines, facts)
  }

  onRefusal(listener: (refusal: Refusal) => void): void {
    this.#reports.onRefusal = listener
  }

  served(): void {
    this.#reports.isPrivate = true
  }

  explain(failure: Parameters<RefusalSource['explain']>[0]): Refusal[] {
    const isUnconnected = /ECONNREFUSED|ENETUNREACH|connection refused|unreachable|(?:not|n't|to) connect|fetch failed/i
    const unseen = isUnconnected.test(failure.answer) ? (this.#network?.unseenRefusals() ?? []) : []
    return [
      ...browserRefusals(failure),
      ...this.#underRules([...credentialRefusals(failure, this.#settings), ...this.#fileRefusals(failure)]),
      ...pathNotes(failure, this.#mounts),
      ...(this.#network === null ? [] : addressRefusals(failure)),
      ...unseen,
    ]
  }

  /** Spares bubblewrap, whose end would kill the server before it could clean up. */
  terminate(): number | undefined {
    const termination = this.#pid === undefined ? null : terminateTree(this.#pid, this.#monitors, this.#options.clock)
    if (termination !== null) this.#resources.push(termination)
    return termination?.frozen
  }

  close(): void {
    for (const resource of this.#resources.splice(0)) resource.close()
  }

  #shown(onNode: string): string {
    return this.#volume?.shown(onNode) ?? onNode
  }

  #privatePaths(): string[] {
    return [this.#host.dataDir, ...this.#host.privatePaths()].map((each) => path.resolve(each))
  }

  #fileRefusals(failure: Parameters<RefusalSource['explain']>[0]): Refusal[] {
    // Only a link into the node's home is read-only in the server's.
    const answer = isReadOnlyFailure(failure)
      ? failure.answer.replaceAll(`${this.#shown(this.#home)}/`, () => `${homedir()}/`)
      : failure.answer
    return fileRefusals({ ...failure, answer }, this.#mounts, this.#options.link.sandboxBounds?.allowPaths ?? [])
  }

  #underRules(refusals: readonly Refusal[]): Refusal[] {
    if (refusals.length === 0) return []
    const concealed = [...this.#privatePaths(), ...this.#settings.denyRead.map((each) => realPath(each).path)]
    const rules = { allowPaths: this.#options.link.sandboxBounds?.allowPaths, concealed, nodeHome: homedir() }
    return refusals.flatMap((each) => underRules(each, rules))
  }

  #spawn(standing: Standing): ChildProcess {
    const { link, server, log } = this.#options
    const { bubblewrap, problem } = this.#host.support()
    if (bubblewrap === null) throw new SandboxRefusal(problem)
    const { network, memory } = this.#settings
    const cwd = realPath(link.cwd ?? '.').path
    const searchPath = link.env['PATH'] ?? process.env['PATH'] ?? ''
    const program = findOnPath(link.command, searchPath, cwd)
    if (program === null) throw Object.assign(new Error('command not found'), { code: 'ENOENT' })
    const replaced = link.package?.replaced
    const needsOf = replaced === undefined ? launcherNeeds : optionalNeeds
    const launcher = needsOf({ ...link, ...replaced }, this.#options.site, process.env, this.#settings)
    const managers = versionManagerNeeds(program, searchPath, cwd, process.env)
    const home = homeOf(this.#host.dataDir, server)
    this.#home = link.env['HOME'] ?? home
    const mounts = this.#planMounts(home, launcher, managers)
    const volume = (this.#volume = this.#viewOfVolume(mounts))
    this.#mounts = [...(volume?.aliases ?? []), ...mounts]
    this.#warnOfSettings(launcher, mounts)
    const gpus = link.gpus && gpuAccess(link.gpus)
    if (gpus !== undefined && gpus.missing.length > 0) {
      const advice = `the sandbox found no NVIDIA device file for ${link.gpus === 'all' ? 'any GPU' : `GPU ${gpus.missing.join(', ')}`}; load the driver on the node, or set sandbox: false for another kind of device`
      this.#reports.note(advice, { kind: 'other', target: null, advice, isAllowable: false })
    }
    const own = network === 'proxy' ? this.#openNetwork(bubblewrap, launcher, mounts) : null
    const { directory = '', shownAt } = link.package ?? {}
    const plain: CommandLineOptions = {
      bubblewrap,
      mounts: shownAt === undefined ? mounts : withMoved(mounts, directory, shownAt),
      network: own,
      homeLinks: homeLinksOf(this.#settings, this.#home, mounts, link),
      devices: gpus?.devices ?? [],
      tmpBytes: memory ?? tmpBytesDefault,
      cwd,
      command: [link.command, ...link.args],
      env: {
        ...inheritedEnvironment(own),
        ...(server.volume?.home && launcherHome({ HOME: home })),
        HOME: home,
        TMPDIR: volume?.keepsTmp ? '/dev/shm' : '/tmp',
        ...programDefaults,
        ...managers.env,
        ...launcher.env,
        ...link.env,
        ...gpus?.env,
      },
    }
    const shown = volume?.apply(plain) ?? plain
    const line = commandLine(
      server.listen ? withListenAdapter(shown, { ...server.listen, server: server.name }) : shown,
    )
    this.#watchMasks(mounts)
    const child = spawnWith(line, own !== null, standing)
    this.#pid = child.pid
    child.once('exit', () => (this.#pid = undefined))
    child.on('message', (_message, socket) => this.#network?.adopt(socket))
    child.once('message', () => {
      const [, inside] = this.#pid === undefined ? [] : processTree(this.#pid)
      if (inside !== undefined) this.#network?.watch(inside)
    })
    const enforcer = standing.cgroup === null ? 'sampler' : 'cgroup'
    log.info('sandbox-started', { group: child.pid, network, memoryLimit: memory === null ? 'none' : enforcer })
    return child
  }

  #viewOfVolume(mounts: readonly Mount[]): VolumeView | null {
    const { link, server } = this.#options
    const directory = link.env[volumeVariable]
    if (link.volumePath === undefined || directory === undefined) return null
    const wantsTmp = this.#home === directory && server.volume?.tmp !== false
    return new VolumeView({ directory, path: link.volumePath, wantsTmp }, mounts)
  }

  #warnOfSettings(launcher: LauncherNeeds, mounts: readonly Mount[]): void {
    const { site, link } = this.#options
    this.settingWarnings = site === undefined ? [] : settingWarnings(launcher, site, mounts)
    // An install reports them once, and they travel with its package.
    if (link.package === undefined) warnOfSettings(this.settingWarnings, this.#options)
    for (const advice of [...this.settingWarnings, ...(link.package?.warnings ?? [])])
      this.#reports.onRefusal?.({ kind: 'other', target: null, advice, isAllowable: false })
  }

  #planMounts(home: string, launcher: LauncherNeeds, managers: ManagerNeeds): Mount[] {
    const { link, server } = this.#options
    const dataDir = path.resolve(this.#host.dataDir)
    const nodeSearchPath = process.env['PATH'] ?? ''
    const volume = server.volume ? link.env[volumeVariable] : undefined
    const privatePaths = [dataDir, ...this.#host.privatePaths()]
    const commands = [...launcher.commands, ...managers.commands]
    this.directories = [home, stepsDirectory(dataDir, server.name, server.account)]
    const view = fileViewOf({
      ...link,
      settings: this.#settings,
      bounds: link.sandboxBounds,
      searchPath: link.env['PATH'] ?? nodeSearchPath,
      nodeSearchPath,
      ownDirectories: [
        ...this.directories,
        ...(volume === undefined ? [] : [volume]),
        ...(link.package ? [link.package.directory] : []),
      ],
      privatePaths,
      helpers: [
        process.execPath,
        ...(link.package?.programs ?? []),
        ...commands.flatMap((name) => findOnPath(name, nodeSearchPath, '/') ?? []),
      ],
      helperFiles: [...launcher.files, ...certificateVariables.flatMap((name) => process.env[name] || [])],
    })
    const { denyRead, denyWrite, network } = this.#settings
    this.#host.reportMissing?.(
      server.name,
      [...denyRead, ...denyWrite].filter((each) => realPath(each).kind === 'missing'),
    )
    const generated = [...systemFiles(this.#home, network === 'proxy'), ...managers.generated, ...launcher.generated]
    const mounts = planMounts({ ...view, generated })
    for (const { text, refusal } of fileNotes(link, this.#settings, mounts, {
      privatePaths,
      hasOwnHome: this.#home !== home,
    }))
      this.#reports.note(text, refusal && this.#underRules([refusal])[0])
    if (link.package?.layer === undefined) return mounts
    const layered = withLayer(mounts, link.package.directory, link.package.layer)
    this.#resources.push(layered)
    return layered.mounts
  }

  #openNetwork(bubblewrap: Bubblewrap, launcher: LauncherNeeds, mounts: readonly Mount[]): OwnNetwork & Loopback {
    const { link, server, clock } = this.#options
    const reports = this.#reports
    const named = [...this.#settings.allowHosts, ...launcher.entryHosts]
    const bounds = link.sandboxBounds
    const policy: EgressPolicy = {
      trusted: [...launcher.nodeHosts, ...(bounds === undefined ? named : [])],
      registered: bounds === undefined ? [] : named,
      bounds: bounds?.allowHosts ?? [],
      denied: this.#settings.denyHosts,
      isRegistered: bounds !== undefined,
    }
    const ownProxy = proxyRefusal(link.env, policy)
    if (ownProxy !== null)
      reports.note(`${ownProxy.source} names a proxy that is not allowed; ${ownProxy.advice}`, ownProxy)
    const mentioned = mentionedHosts(link)
    const plan = planNetwork(policy, mentioned, server.listen?.port)
    this.#network = new SandboxNetwork({
      policy,
      plan,
      mentioned,
      clock,
      listeners: () => this.#host.listeners(),
      lookup: sharedLookup,
      env: process.env,
      launcher: { hosts: [...launcher.nodeHosts, ...launcher.entryHosts], proxy: launcher.proxy },
      authorities: () => authoritiesOf(link.env['NODE_EXTRA_CA_CERTS'], mounts),
      onRefused: (host, reason, refusal) => reports.refused(host, reason, refusal),
      onFailed: (host, cause) => reports.failed(host, cause),
      onNote: (text) => reports.note(text),
    })
    this.#resources.push(this.#network)
    if (plan.omitted > 0)
      reports.note(
        `the sandbox forwards only ${forwardedMax} ports; name fewer hosts in sandbox.allowHosts, or use *.DOMAIN:PORT`,
      )
    const routing = plan.routes.length === 0 ? null : routingStage(bubblewrap, plan.routes)
    if (routing?.problem)
      reports.note(`only programs that follow HTTP_PROXY can connect to an IP address: ${routing.problem}`)
    if (routing?.command) this.#monitors = 2
    return {
      routing: routing?.command ?? null,
      listeners: [proxyAddress, ...plan.forwarded],
      nameServer: nameServerAddress,
      proxiesLoopback: plan.proxiesLoopback,
    }
  }

  /**
   * Stops the server if a hidden file is replaced from outside. The kernel then drops the _mask_, the mount that hides
   * the file, so the server has to start again with a new one.
   */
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

const staleTmpAdvice = (server: string): string =>
  `its volume keeps /tmp, where an earlier process has left a file that it names; to start with an empty /tmp each time, run "quorate server update ${server} --set volume.tmp=false"`

const tmpBytesDefault = 2 ** 30
const certificateVariables = [
  'NODE_EXTRA_CA_CERTS',
  'SSL_CERT_FILE',
  'SSL_CERT_DIR',
  'REQUESTS_CA_BUNDLE',
  'CURL_CA_BUNDLE',
]

type Loopback = { readonly proxiesLoopback: boolean }

/** The node's own proxy settings may hold a password, so a sandbox with its own network does not get them. */
function inheritedEnvironment(network: Loopback | null): Environment {
  const inherited = childEnvironment(process.env, {})
  if (network === null) return inherited
  const url = `http://${proxyAddress.address}:${proxyAddress.port}`
  const direct = 'localhost,127.0.0.1,::1,0.0.0.0'
  return {
    ...Object.fromEntries(Object.entries(inherited).filter(([name]) => !/^(?:all|no)_proxy$/i.test(name))),
    ...Object.fromEntries(['http_proxy', 'https_proxy', 'HTTP_PROXY', 'HTTPS_PROXY'].map((name) => [name, url])),
    ...(!network.proxiesLoopback && { no_proxy: direct, NO_PROXY: direct }),
    NODE_USE_ENV_PROXY: '1',
  }
}

const authoritiesBytesMax = 2 ** 20

/** Undefined stands for the node's own. The entry's file counts only if the server could read it too. */
function authoritiesOf(file: string | undefined, mounts: readonly Mount[]): string[] | undefined {
  const real = realPath(file ?? '/')
  const kind = mountAround(real.path, mounts)?.kind
  if (real.kind !== 'file' || (kind !== 'read' && kind !== 'write')) return undefined
  return [...rootCertificates, readHead(real.path, authoritiesBytesMax)]
}

/** Linux's O_PATH: refers to a file of any type without opening it for reading. */
const pathOnly = 0o10000000

function spawnWith({ command, env, sources }: CommandLine, hasChannel: boolean, standing: Standing): ChildProcess {
  const [file = '', ...args] = withStartGuard(command)
  const descriptors: number[] = []
  const open = (source: string): number => {
    const descriptor = openSync(source, pathOnly | constants.O_NOFOLLOW)
    descriptors.push(descriptor)
    if (readlinkSync(`/proc/self/fd/${descriptor}`) !== source || lstatSync(source).isSymbolicLink())
      throw new SandboxRefusal(`${source} changed while the sandbox was starting`)
    return descriptor
  }
  try {
    const standard = ['pipe', 'pipe', 'pipe', hasChannel ? 'ipc' : 'ignore', 'pipe'] as const
    const stdio = [...standard, ...sources.map((source) => ('text' in source ? 'pipe' : open(source.path)))]
    const child = spawnIsolated(file, args, { cwd: '/', env, stdio, standing })
    releaseOnOutput(child)
    for (const [index, source] of sources.entries()) {
      // A spawn that ran out of descriptors has no streams.
      const pipe = (child.stdio as readonly unknown[] | undefined)?.[standard.length + index] as Writable | undefined
      if ('text' in source) pipe?.on('error', () => undefined).end(source.text)
    }
    return child
  } finally {
    for (const descriptor of descriptors) closeSync(descriptor)
  }
}
