/**
 * The shared volumes of the servers that run on this node; `per-user/` has those of users. Their code is loaded when the
 * first one is needed.
 */
import path from 'node:path'
import type { AttachedVolume } from '../../../mcp/upstream/stdio/volume-link.ts'
import { folderOf, isServerName, serverOfFolder, type NodeId, type ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { VolumeSettings } from '../../../model/server/volume.ts'
import { acrossElection } from '../../../state/across-election.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Files } from '../../../std/os/files.ts'
import type { placementState } from '../placement/state.ts'
import { awaitHandOver, serveHandOver, type HandOverMethod, type HandOverParts } from './hand-over.ts'
import { mayBeCommitted, placed, volumeOfGroup } from './state.ts'
import type { VolumeDisk } from './volume-disk.ts'
import type { Volume, VolumeOptions } from './volume.ts'

export type LocalVolumesOptions = Pick<VolumeOptions, 'node' | 'state' | 'blobs' | 'clock' | 'random' | 'log'> &
  HandOverParts & {
    readonly disk: { readonly files: Files; readonly volumes: () => Promise<VolumeDisk> }
    readonly dataDir: string
    readonly placement: ModuleHandle<typeof placementState>
    readonly restart: (server: ServerName) => void
  }

export const userVolumesFolder = 'user-volumes'

const handOver: HandOverMethod<{ server: ServerName }> = { name: 'volumes.hand-over' }
const handOverMs = 20_000

export class LocalVolumes {
  readonly #options: LocalVolumesOptions
  readonly #root: string
  readonly #volumes = new Map<string, Promise<Volume>>()
  /** The servers that have a directory here. */
  readonly #present = new Set<ServerName>()
  /** Those that are not placed here, and whose directory holds changes that could not be stored yet. */
  readonly #kept = new Set<ServerName>()
  readonly #started = Promise.withResolvers<void>()

  constructor(options: LocalVolumesOptions) {
    const { state, blobs, dataDir } = options
    this.#options = options
    this.#root = path.resolve(dataDir, 'volumes')
    const changed = registerVolumeBlobs(blobs, state)
    state.watch(({ keys }) => {
      changed(keys.blobs)
      for (const name of keys.volumes) void this.#volumes.get(name)?.then((volume) => volume.recordChanged())
      for (const server of this.#kept) {
        const record = state.tables.volumes.get(server)
        if (record?.node !== options.node || record.writer === 0) this.#remove(server)
      }
    })
    serveHandOver(options, handOver, async ({ server }) => {
      await this.#started.promise
      const volume = await this.#volumes.get(server)
      // A process that still runs has not stopped cleanly, and the claim will fence it.
      if (volume?.isRunning === false) await volume.handOver()
    })
  }

  /**
   * From now on, deletes the directories of servers that are not placed here. Call it once the stored state is loaded,
   * and no process of an earlier run is left.
   */
  start(): void {
    for (const folder of foldersIn(this.#options.disk.files, this.#root)) {
      const name = serverOfFolder(folder)
      if (!isServerName(name)) continue
      this.#present.add(name)
      void this.of(name)
    }
    this.#options.placement.watch(() => this.#removeUnused())
    this.#removeUnused()
    this.#started.resolve()
  }

  /** A new volume starts with the files in `home`. */
  async attach(
    server: ServerName,
    settings: VolumeSettings,
    cancelled: AbortSignal,
    home?: string,
  ): Promise<AttachedVolume> {
    this.#present.add(server)
    this.#kept.delete(server)
    try {
      return await (
        await this.of(server)
      ).attach(settings, cancelled, async (to) => home !== undefined && to.copyFrom(home))
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code !== 'not-found') throw error
      throw new OperatingError(
        error.code,
        `${error.message}; restore a backup, or use "server volume import" or "delete"`,
      )
    }
  }

  resize(server: ServerName, bytesMax: number): void {
    void this.#volumes.get(server)?.then((volume) => volume.resize(bytesMax))
  }

  of(name: ServerName): Promise<Volume> {
    const volume = this.#volumes.get(name) ?? this.#load(name)
    this.#volumes.set(name, volume)
    return volume
  }

  #load(name: ServerName): Promise<Volume> {
    const { dataDir, restart, log } = this.#options
    return loadVolume(volumeDirectory(dataDir, name), {
      ...this.#options,
      name,
      isNeeded: () => this.#epochOf(name) !== null,
      claim: (cancelled) => this.#claim(name, cancelled),
      restart: () => restart(name),
      log: log.child({ server: name }),
    })
  }

  async #claim(name: ServerName, cancelled: AbortSignal): Promise<number> {
    const { state, node, dataDir, clock } = this.#options
    const from = (state.tables.volumes.get(name)?.node ?? node) as NodeId
    if (from !== node)
      await awaitHandOver(
        this.#options,
        { method: handOver, from, request: { server: name } },
        { busyMs: handOverMs, silentMs: 0, cancelled },
      )
    if (cancelled.aborted) throw new OperatingError('cancelled', 'the server was stopped')
    const epoch = this.#epochOf(name)
    const input = epoch === null ? null : { name, node, epoch, ...placed(state, volumeDirectory(dataDir, name)) }
    const writer = input === null ? 'fenced' : await acrossElection(() => state.propose('claim', input), { clock })
    if (writer === 'fenced') throw new OperatingError('conflict', 'the server is now placed on another node')
    return writer
  }

  #epochOf(name: ServerName): number | null {
    const { placement, node } = this.#options
    const assignment = placement.tables.placements.get(name)?.assignments.find((each) => each.node === node)
    const isLeased = assignment !== undefined && assignment.leaseMs > 0 && assignment.state !== 'stopping'
    return isLeased ? assignment.epoch : null
  }

  #removeUnused(): void {
    for (const server of [...this.#present, ...this.#kept]) if (this.#epochOf(server) === null) this.#remove(server)
  }

  #remove(server: ServerName): void {
    this.#present.delete(server)
    this.#kept.delete(server)
    this.of(server)
      .then((volume) => volume.removeDirectory())
      .catch((error: unknown) => {
        this.#kept.add(server)
        this.#options.log.warn('volume-directory-not-removed', { server, error })
      })
  }
}

export async function loadVolume(
  directory: string,
  options: Omit<VolumeOptions, 'directory' | 'processesOf' | 'openFilesOf' | 'notes'> &
    Pick<LocalVolumesOptions, 'disk'>,
): Promise<Volume> {
  const { disk } = options
  const [{ Volume }, { directoryAt, ...system }, { NoteFile }] = await Promise.all([
    import('./volume.ts'),
    disk.volumes(),
    import('./copy-note.ts'),
  ])
  const notes = new NoteFile(disk.files, directory)
  return new Volume({ ...options, ...system, directory: directoryAt(directory), notes })
}

/** With an `owner`, that of a user's volume. */
export function volumeDirectory(dataDir: string, server: ServerName, owner?: string): string {
  return owner === undefined
    ? path.resolve(dataDir, 'volumes', folderOf(server))
    : path.resolve(dataDir, userVolumesFolder, `${folderOf(server)}@${owner}`)
}

/** Returns the function that reports changed keys of the `blobs` table. */
export function registerVolumeBlobs(
  blobs: VolumeOptions['blobs'],
  { tables }: VolumeOptions['state'],
): (changed: Iterable<string>) => void {
  return blobs.register({
    referenced: tables.blobs,
    ownsGroup: (group) => volumeOfGroup(tables, group) !== undefined,
    mayBeCommitted: (key) => mayBeCommitted(tables, key),
    // Short, because a busy volume replaces layers many times a second. Long reads pin what they need.
    graceMs: 5000,
    graceBytesMax: 4 * 2 ** 20,
    holdsVolumes: true,
  })
}

export function foldersIn(files: Files, root: string): string[] {
  try {
    return files.readdirSync(root)
  } catch {
    return []
  }
}
