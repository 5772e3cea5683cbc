/**
 * Everything that one node does with packages. It runs installs, keeps the unpacked copies that its servers need,
 * prepares the start of a server from a copy, and deletes copies that are no longer used.
 */
import type { BlobStore } from '../../../blobs/store.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { ServerName } from '../../../model/ids.ts'
import { readLauncherCommand } from '../../../model/server/launcher-command.ts'
import { readProjectCommand } from '../../../model/server/project-command.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { hasUserVolumes, refersToVolume } from '../../../model/server/volume.ts'
import type { WrittenCopy } from '../volumes/per-user/left-files.ts'
import type { Pool } from '../../../process/pool.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import type { PackageProvider } from '../../../replica/start-steps.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Registry } from '../registry/registry.ts'
import type { Machine } from './agent.ts'
import { isBase, type Archive, type Copy } from './copies.ts'
import type { InstallOrder, InstallPorts } from './install/install.ts'
import { installBlobs } from './install/install-blobs.ts'
import type { ProcessPorts } from './install/workspace.ts'
import { installerProgramOf } from './install/installer.ts'
import { termsOf, type Part } from './core/layout.ts'
import { differsOnlyInLimit, launchOf, spareOf, type LaunchPorts, type Runnable } from './launch.ts'
import { anyKind, buildFor } from './runtime.ts'
import { uploadKey, type Holding, type Outcome, type packagesState } from '../registry/state/packages.ts'
import { placeInVolume } from './own-files.ts'
import type { PackageDisk } from './package-disk.ts'
import {
  filesOfUsers,
  namedFilesMax,
  type KeepingLimits,
  type LostFiles,
  type UnseenFiles,
  type UnstoredCode,
  type UpdateQuery,
} from './views.ts'
import { copyIdsOf, referencesIn, type PackageUse, type Want } from './wants.ts'
import { SavedLayers } from './saved-layers.ts'
import { sharingOf } from '../../../model/server/sharing.ts'

export type MachinePorts = ProcessPorts &
  Pick<InstallPorts, 'pythonsOfNodes'> &
  Omit<LaunchPorts, 'copies'> & {
    readonly disk: PackageDisk
    readonly dataDir: string
    readonly reserveBytes: number
    readonly blobs: BlobStore
    readonly state: ModuleHandle<typeof packagesState>
    readonly registry: Registry
    readonly replicas: Pick<LocalReplicas, 'get'>
    /** The packages of servers that may be brought back. */
    readonly keptPackages: () => readonly PackageUse[]
    readonly pool: Pick<Pool, 'ownedBy'>
  }

/** As in a `PackageStatus`. */
type Code = { readonly stored: string; readonly codeUpload?: string | undefined }

const notStored = (): OperatingError => new OperatingError('not-found', 'its package is no longer stored')

/** As many as a server has versions. */
const launchesMax = 10
const searchedCopiesMax = 16
const sweepMs = 2000
const unusedCopyMs = 86_400_000
const expiryEveryMs = 3_600_000

export class LocalMachine implements Machine, PackageProvider {
  readonly layers: SavedLayers
  readonly #ports: MachinePorts
  readonly #copies: LaunchPorts['copies']
  readonly #stopping = new AbortController()
  /** The launch that each definition was started with. */
  readonly #launches = new WeakMap<ConfiguredServer, string>()
  /** The copies of removed servers that are being searched for saved files, or that have some. */
  readonly #examined = new Set<string>()
  #sweepTimer: { cancel(): void } | null = null
  #expiryTimer: { cancel(): void }
  #wants: readonly Want[] = []

  constructor(ports: MachinePorts) {
    this.#ports = ports
    this.#copies = ports.disk.openCopies(ports.dataDir, { ...ports, signal: this.#stopping.signal })
    this.layers = new SavedLayers({
      copies: this.#copies,
      prepare: (server, runnable) => ports.disk.prepareLaunch(server, runnable, { ...ports, copies: this.#copies }),
      keepingLimits: (copy) => this.#keepingLimits(copy),
      runnableOf: (server) => this.#runnableOf(server),
    })
    this.#expiryTimer = ports.clock.after(expiryEveryMs, () => void this.#expire())
  }

  stop(): void {
    this.#stopping.abort()
    this.#sweepTimer?.cancel()
    this.#expiryTimer.cancel()
  }

  hasInstaller({ link, package: settings }: ConfiguredServer): boolean {
    if (link.kind !== 'stdio') return false
    const command = settings?.install ? readProjectCommand(link) : readLauncherCommand(link.command, link.args)
    if (typeof command === 'string') return false
    return this.#ports.disk.hasProgram(installerProgramOf(link.command, command), link.env['PATH'])
  }

  async install(order: Omit<InstallOrder, 'scratch' | 'upload'>): Promise<Outcome> {
    try {
      const { install } = this.#ports.disk
      const log = this.#ports.log.child(order.server instanceof OperatingError ? {} : { server: order.server.name })
      const blobs = installBlobs(this.#ports.blobs, { clock: this.#ports.clock, signal: order.signal })
      const ports = { ...this.#ports, blobs, stopping: this.#stopping.signal, log: quieter(log) }
      const digest = order.server instanceof OperatingError ? undefined : order.server.package?.upload
      const upload = digest === undefined ? undefined : this.#uploadArchive(digest)
      return await install({ ...order, upload, scratch: this.#copies.scratch() }, ports)
    } catch (error) {
      return { kind: 'failed', error: describeError(error), output: [] }
    }
  }

  async hold({ version, packageStatus: { id, stored, codeUpload } }: Want): Promise<Holding> {
    const resolved = version.resolve()
    const server = 'server' in resolved ? resolved.server : undefined
    let kind = anyKind
    try {
      const found = await this.#runnable({ stored: stored ?? '', codeUpload }, server)
      kind = found.kind
      if (found.runnable === null || id === null) return { kind, isReady: false, problem: null }
      const { archive } = found.runnable
      const launch = server && launchOf(server, found.runnable)
      const own = launch && this.#copies.at({ server: version.name, packageId: id, launch, account: undefined })
      const spare = (): Promise<void> => this.#copies.ensure(spareOf(this.#copies, version.name, id, archive), archive)
      if (!own || !this.#copies.has(own)) await spare()
      else if (sharingOf(version.policy).hasFilesPerUser) await spare().catch(() => undefined)
      return { kind, isReady: true, problem: null }
    } catch (error) {
      const { code } = error as OperatingError
      if (code === 'no-quorum' || this.#stopping.signal.aborted) throw error
      const remedy = code === 'not-found' ? '; restore a backup, or remove the server and add it again' : ''
      return { kind, isReady: false, problem: describeError(error).slice(0, 500) + remedy }
    }
  }

  async prepare(server: ConfiguredServer, stopped: AbortSignal): ReturnType<PackageProvider['prepare']> {
    // The runner replaces an instance without a package as soon as there is one.
    if (!server.packageId) return new Promise(() => undefined)
    for (;;) {
      const change = this.#nextChange(stopped)
      const { runnable } = await this.#runnable(this.#codeOf(server), server).catch((error: unknown) => {
        change.cancel()
        throw error
      })
      if (runnable === null) {
        await change.promise
        continue
      }
      change.cancel()
      this.#launches.set(server, launchOf(server, runnable))
      const { copyFor: _, ...launch } = await this.#ports.disk.prepareLaunch(server, runnable, {
        ...this.#ports,
        copies: this.#copies,
      })
      return launch
    }
  }

  /**
   * What the processes of the current definition have written beside their code. A principal's file names are private.
   */
  async filesBesideCode(name: ServerName): Promise<string[]> {
    const files = new Set<string>()
    const { disk, volumeOf } = this.#ports
    const { server, copies } = this.#serving(name)
    for (const { directory, account } of copies) {
      const inVolume = server?.volume ? await disk.unstoredFiles(volumeOf(server, account)) : []
      for (const file of [...(await this.#copies.strayFiles(directory, namedFilesMax)), ...inVolume])
        files.add(account === undefined ? file : filesOfUsers)
    }
    return [...files].slice(0, namedFilesMax)
  }

  async unseenFiles(name: ServerName): Promise<UnseenFiles> {
    const { server, copies } = this.#serving(name)
    const found: UnseenFiles[] = []
    if (!server?.volume) return { hidden: [], setAside: [] }
    for (const { directory: copy, account } of copies) {
      const files = await this.#ports.disk.unseenFiles({ copy, volume: this.#ports.volumeOf(server, account) })
      // volumes/per-user/left-files.ts reports the copies of users.
      found.push({ ...files, left: account === undefined ? await this.#ports.disk.leftCopies(this.#copies, copy) : [] })
    }
    const named = (kind: Exclude<keyof UnseenFiles, 'left'>): string[] => {
      const files = found.flatMap((each) => each[kind] ?? [])
      return hasUserVolumes(server) && files.length > 0 ? [filesOfUsers] : files
    }
    const left = found.flatMap((each) => each.left ?? [])
    return {
      hidden: named('hidden'),
      setAside: named('setAside'),
      renamed: named('renamed'),
      kept: named('kept'),
      left,
    }
  }

  async filesLostBy({ server: name, hasPackage, upload, installs, terms }: UpdateQuery): Promise<LostFiles | null> {
    const { server, copies } = this.#serving(name)
    const [used] = copies
    if (!server?.volume || used === undefined) return null
    // The next version's node_modules is not installed yet, so the present one stands for it.
    const present = installs ? await this.#runnableOf(server) : null
    const dependencies = present?.dependencies?.isPython === false ? present.archive.dependencies : undefined
    const archive = upload === null ? undefined : { ...this.#uploadArchive(upload), dependencies }
    const volume = hasUserVolumes(server) ? null : this.#ports.volumeOf(server, undefined)
    const code = archive ?? (hasPackage ? 'installed' : null)
    const volumes = copies.map(({ account }) => this.#ports.volumeOf(server, account))
    const running = { copy: used.directory, volume, volumes }
    const lost = await this.#ports.disk.filesLostBy(this.#copies, running, { code, terms })
    return { ...lost, startedWith: server.volume.bytesMax }
  }

  /** The current definition, and some of the copies in which its calls run. */
  #serving(name: ServerName): { readonly server: ConfiguredServer | undefined; readonly copies: Copy[] } {
    const server = this.#ports.replicas.get(name)?.state.current?.launched.server
    const launch = server && this.#launches.get(server)
    const copies = this.layers.all().filter((copy) => copy.server === name && copy.launch === launch)
    // With user volumes, a process without an account serves nobody.
    const serving = copies.filter(({ account }) => account !== undefined || !hasUserVolumes(server))
    return { server, copies: serving.slice(0, searchedCopiesMax) }
  }

  /** The principals that have written beside the code of a copy that no volume holds. */
  async writersOf(server: Pick<ConfiguredServer, 'name' | 'trustDomain'>): Promise<Set<string>> {
    const writers = new Set<string>()
    for (const copy of this.#copies.unstored(server))
      if (copy.account && (await this.#copies.hasWritten(copy.directory, this.#partsToSeed(copy))))
        writers.add(copy.account)
    return writers
  }

  /** The own directories in copies of earlier definitions in which principals have written. */
  async writtenCopies(server: Pick<ConfiguredServer, 'name' | 'trustDomain'>): Promise<WrittenCopy[]> {
    const current = this.#ports.replicas.get(server.name)?.state.current?.launched.server
    const found: WrittenCopy[] = []
    for (const copy of this.#copies.ofServer(server)) {
      const { directory, account: owner, launch } = copy
      if (owner === undefined || launch === (current && this.#launches.get(current))) continue
      for (const part of this.#partsToSeed(copy)) {
        const written = await this.#copies.lastWrite(directory, part)
        if (written !== null) found.push({ owner, place: placeInVolume('', part), ...written })
      }
    }
    return found
  }

  #partsToSeed({ server, directory }: Copy): Part[] {
    const { registry, disk } = this.#ports
    const resolved = registry.entries.get(server)?.resolve()
    if (resolved === undefined || !('server' in resolved)) return [undefined]
    return disk.partsToSeed(directory, termsOf(resolved.server))
  }

  /** An own directory of the current definition's package that should live in the volume, but cannot. */
  unstoredCode(name: ServerName): UnstoredCode | null {
    const current = this.#ports.replicas.get(name)?.state.current
    const server = current?.launched.server
    if (!server?.volume || refersToVolume(server.link)) return null
    const launch = this.#launches.get(server)
    // With user volumes, the copy without an account stands for a new user.
    const launched = this.#copies.all().filter((each) => each.server === name && each.launch === launch)
    const copy = launched.find(({ account }) => account === undefined) ?? launched[0]
    return copy ? this.#ports.disk.unstoredCode(copy.directory, termsOf(server)) : null
  }

  async #keepingLimits(copy: Copy): Promise<KeepingLimits | undefined> {
    const { disk, volumeOf } = this.#ports
    const server = await this.#lastUserOf(copy)
    if (!server?.volume) return undefined
    const isOfUsers = hasUserVolumes(server)
    const used = { copy: copy.directory, volume: volumeOf(server, copy.account) }
    const mayEnter = isOfUsers === (copy.account !== undefined) && !refersToVolume(server.link)
    const isStored = mayEnter && (await disk.storesAllFiles(this.#copies, used, termsOf(server)))
    return { startedWith: server.volume.bytesMax, storedFrom: isStored ? 0 : null }
  }

  /** The definition that runs in the copy, or that ran there last before the server was disabled. */
  async #lastUserOf(copy: Copy): Promise<ConfiguredServer | undefined> {
    const entry = this.#ports.registry.entries.get(copy.server)
    if (!entry?.disabled) {
      const running = this.#ports.replicas.get(copy.server as ServerName)?.state.current?.launched.server
      return running && this.#launches.get(running) === copy.launch ? running : undefined
    }
    const resolved = entry.resolve()
    const start = this.#copies.lastStart(copy.directory)
    if (!('server' in resolved) || !resolved.server.volume || start?.bytesMax === undefined) return undefined
    const { server } = resolved
    const runnable = await this.#runnableOf(server)
    const isLater = ({ server: name, account, directory }: Copy): boolean =>
      name === copy.server && account === copy.account && (this.#copies.lastStart(directory)?.at ?? 0) > start.at
    if (runnable === null || this.#copies.all().some(isLater)) return undefined
    if (!differsOnlyInLimit(this.#copies, copy, server, runnable)) return undefined
    return { ...server, volume: { ...resolved.server.volume, bytesMax: start.bytesMax } }
  }

  /** Null unless this node could start the definition now. */
  #runnableOf(server: ConfiguredServer): Promise<Runnable | null> {
    return this.#runnable(this.#codeOf(server), server).then(
      ({ runnable }) => runnable,
      () => null,
    )
  }

  /** Copies what a principal has written beside the code into its new volume. Returns whether there was anything. */
  async bringFiles(
    owner: Pick<ConfiguredServer, 'name' | 'trustDomain' | 'account'>,
    volume: string,
  ): Promise<boolean> {
    const latest = this.#copies.unstored(owner).find(({ account }) => account === owner.account)
    if (latest === undefined) return false
    let hasFiles = false
    for (const part of this.#partsToSeed(latest))
      if (await this.#copies.setAside(latest.directory, volume, part)) hasFiles = true
    return hasFiles
  }

  async removeCopiesOf(hasEnded: (account: string) => boolean): Promise<void> {
    for (const { directory, account } of this.#copies.all())
      if (account !== undefined && hasEnded(account)) await this.#copies.remove(directory)
  }

  sweep(wants: readonly Want[]): void {
    this.#wants = wants
    if (this.#stopping.signal.aborted) return
    this.#sweepTimer ??= this.#ports.clock.after(sweepMs, () => {
      this.#sweepTimer = null
      try {
        this.#sweepNow()
        void this.#unpackAhead()
      } catch (error) {
        this.#ports.log.warn('package-files-stay', { error })
      }
    })
  }

  /**
   * A node is not told when a user's token ends. So a principal's copy is also deleted once it has been unused for
   * `unusedCopyMs`, if it holds no data.
   */
  async #expire(): Promise<void> {
    const { pool, clock, log } = this.#ports
    this.#expiryTimer = clock.after(expiryEveryMs, () => void this.#expire())
    try {
      for (const { directory, server, account } of this.#copies.all()) {
        if (account === undefined || isBase(account) || this.#stopping.signal.aborted || !this.#copies.has(directory))
          continue
        if (pool.ownedBy(server, account).length > 0) this.#copies.touch(directory)
        else if (await this.#copies.isAbandoned(directory, unusedCopyMs)) await this.#copies.remove(directory)
      }
    } catch (error) {
      log.warn('package-files-stay', { error })
    }
  }

  /**
   * Deletes the copies that no process uses, if no kept version needs them or they are beyond their server's newest
   * `launchesMax` launches (launch.ts). A removed server keeps the copies that hold saved files.
   */
  #sweepNow(): void {
    const { state, registry, replicas } = this.#ports
    const named = new Set(referencesIn(registry).map(({ request }) => request))
    const wanted = new Set(this.#wants.map(({ entry, packageStatus }) => `${entry.name}/${packageStatus.id}`))
    const isUsed = ({ server, packageId, launch }: Copy): boolean =>
      [...(replicas.get(server as ServerName)?.state.instances ?? [])].some(
        ({ launched }) =>
          launched.server.packageId === packageId && (this.#launches.get(launched.server) ?? launch) === launch,
      )
    const removed = this.#idsOfRemoved()
    for (const directory of this.#examined) if (!this.#copies.has(directory)) this.#examined.delete(directory)
    const launches = new Map<string, Set<string>>()
    const copies = this.#copies.all().map((copy) => ({ ...copy, at: this.#copies.createdAt(copy.directory) }))
    for (const copy of copies.toSorted((a, b) => b.at - a.at)) {
      const { directory, server, packageId, launch } = copy
      const newer = launches.get(server) ?? new Set()
      const isSpare = launch.startsWith('spare-')
      if (removed.has(packageId) && !isSpare) {
        this.#copies.confirm(directory)
        if (isUsed(copy)) this.sweep(this.#wants)
        else void this.#removeIfUnwritten(copy)
        continue
      }
      const isKept = isSpare
        ? wanted.has(`${server}/${packageId}`)
        : (state.tables.packages.has(packageId) || named.has(packageId)) &&
          (newer.has(launch) || newer.size < launchesMax)
      if (isKept && !isSpare) launches.set(server, newer.add(launch))
      if (isKept) this.#copies.confirm(directory)
      else if (!isUsed(copy)) void this.#copies.remove(directory)
      else if (!registry.entries.has(server)) this.sweep(this.#wants)
    }
  }

  /** A quick rollout comes from `server update --watch`, so another is likely to follow on the same node. */
  async #unpackAhead(): Promise<void> {
    const edited = this.#wants.filter(({ entry }) => entry.rollout?.isQuick)
    // Unpacking would slow down the start of the version that somebody is waiting for.
    if (edited.some(({ entry }) => entry.rollout?.status === 'running')) return
    const running = edited.flatMap(
      ({ entry }) => this.#ports.replicas.get(entry.name)?.state.current?.spec.server ?? [],
    )
    const runnables = await Promise.all(running.map((server) => this.#runnableOf(server)))
    this.#copies.unpackAhead(runnables.flatMap((runnable) => runnable?.archive.dependencies ?? []))
  }

  /** The packages that only removed servers have. */
  #idsOfRemoved(): Set<string> {
    const { state, registry, keptPackages } = this.#ports
    const ids = copyIdsOf(state.tables, keptPackages())
    for (const id of copyIdsOf(state.tables, referencesIn(registry))) ids.delete(id)
    return ids
  }

  /** A restored server can unpack its code again, so only the copies that hold more are kept. */
  async #removeIfUnwritten({ directory, packageId }: Copy): Promise<void> {
    if (this.#examined.has(directory)) return
    this.#examined.add(directory)
    // The first test goes by the times of files, which a wrong clock falsifies. The second also goes by their names.
    const isUnwritten = async (): Promise<boolean> =>
      (await this.#copies.isAbandoned(directory, -Infinity)) && !(await this.layers.hasSavedFiles(directory))
    if (!(await isUnwritten().catch(() => false))) return
    this.#examined.delete(directory)
    if (this.#idsOfRemoved().has(packageId)) await this.#copies.remove(directory)
  }

  /** `runnable` is null until there is a build for this node's kind. Throws if the node could run none. */
  async #runnable(
    { stored, codeUpload }: Code,
    server?: ConfiguredServer,
  ): Promise<{ kind: string; runnable: Runnable | null }> {
    const { uploads, packages } = this.#ports.state.tables
    if (uploads.has(stored)) return { kind: anyKind, runnable: { archive: this.#uploadArchive(stored) } }
    const found = packages.get(stored)
    if (found === undefined) throw notStored()
    const runtime = await this.#ports.disk.runtimeOf(found, server)
    const build = buildFor(found, runtime.kind)
    const { kind } = runtime
    if (build === undefined) return { kind, runnable: null }
    const installed = { build, runtime, isPython: found.python !== null }
    if (codeUpload === undefined) return { kind, runnable: { archive: build, installed } }
    const archive = { ...this.#uploadArchive(codeUpload), dependencies: build }
    const seesSystemPackages = found.project?.seesSystemPackages === true
    return { kind, runnable: { archive, dependencies: { ...installed, seesSystemPackages } } }
  }

  /** The `packageId` of an upload is its request. */
  #codeOf({ package: settings, packageId }: ConfiguredServer): Code {
    if (!settings?.install) return { stored: settings?.upload ?? packageId ?? '' }
    const stored = this.#ports.state.tables.resolutions.get(packageId ?? '')?.package ?? ''
    return { stored, codeUpload: settings.upload }
  }

  #uploadArchive(digest: string): Archive {
    const upload = this.#ports.state.tables.uploads.get(digest)
    if (upload === undefined) throw notStored()
    return { key: uploadKey(digest), bytes: upload.bytes, own: '' }
  }

  #nextChange(stopped: AbortSignal): { readonly promise: Promise<void>; cancel(): void } {
    let cancel = (): void => undefined
    const promise = new Promise<void>((resolve) => {
      const unwatch = this.#ports.state.watch(() => {
        cancel()
        if (!stopped.aborted) resolve()
      })
      cancel = unwatch
    })
    return { promise, cancel: () => cancel() }
  }
}

/** An installer writes a line for every download. Its last lines are in the view of the install. */
function quieter(log: Log): Log {
  return {
    debug: (event, fields) => log.debug(event, fields),
    info: (event, fields) => log.debug(event, fields),
    warn: (event, fields) => log.warn(event, fields),
    error: (event, fields) => log.error(event, fields),
    child: (fields) => quieter(log.child(fields)),
  }
}
