/** The volumes of the servers that run on this node. Their code is loaded when the first one is needed. */
import path from 'node:path'
import type { AttachedVolume, VolumeProvider } from '../../../mcp/upstream/stdio/volume-link.ts'
import { levelOf } from '../../../model/feature-level.ts'
import { folderOf, isServerName, serverOfFolder, type NodeId, type ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { VolumeSettings } from '../../../model/volume.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { deferred } from '../../../std/deferred.ts'
import type { Files } from '../../../std/files.ts'
import type { placementState } from '../placement/state.ts'
import { awaitHandOver, serveHandOver, type HandOverParts } from './hand-over.ts'
import { mayBeCommitted, volumeOfGroup } from './state.ts'
import type { VolumeDisk } from './volume-disk.ts'
import type { Volume, VolumeOptions } from './volume.ts'

export type LocalVolumesOptions = Pick<VolumeOptions, 'node' | 'state' | 'blobs' | 'clock' | 'random' | 'log'> &
  HandOverParts & {
    readonly disk: { readonly files: Files; readonly volumes: () => Promise<VolumeDisk> }
    readonly dataDir: string
    readonly placement: ModuleHandle<typeof placementState>
    readonly restart: (server: ServerName) => void
  }

export class LocalVolumes implements VolumeProvider {
  readonly #options: LocalVolumesOptions
  readonly #root: string
  readonly #volumes = new Map<string, Promise<Volume>>()
  /** The servers that have a directory here. */
  readonly #present = new Set<ServerName>()
  /** Those that are not placed here, and whose directory holds changes that could not be stored yet. */
  readonly #kept = new Set<ServerName>()
  readonly #started = deferred<void>()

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
    serveHandOver(options, async (server) => {
      await this.#started.promise
      const volume = await this.#volumes.get(server)
      // A process that still runs has not stopped cleanly, and the claim will fence it.
      if (volume?.isRunning === false) await volume.handOver()
    })
  }

  /** From now on, deletes the directories of servers that are not placed here. Call it once the stored state is loaded, and no process of an earlier run is left. */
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

  directoryOf(server: ServerName): string {
    return volumeDirectory(this.#options.dataDir, server)
  }

  async attach(server: ServerName, settings: VolumeSettings, seed?: string): Promise<AttachedVolume> {
    this.#present.add(server)
    this.#kept.delete(server)
    try {
      return await (await this.of(server)).attach(settings, seed)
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

  async #load(name: ServerName): Promise<Volume> {
    const { disk, restart, log, state } = this.#options
    const [{ Volume }, { directoryAt, processesOf }, { NoteFile }] = await Promise.all([
      import('./volume.ts'),
      disk.volumes(),
      import('./copy-note.ts'),
    ])
    return new Volume({
      ...this.#options,
      name,
      directory: directoryAt(this.directoryOf(name)),
      processesOf,
      notes: new NoteFile(disk.files, this.directoryOf(name)),
      awaitHandOver: (from) =>
        state.featureLevel < levelOf.volumeHandOver
          ? Promise.resolve()
          : awaitHandOver(this.#options, name, from as NodeId),
      epoch: () => this.#epochOf(name),
      restart: () => restart(name),
      log: log.child({ server: name }),
    })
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

export function volumeDirectory(dataDir: string, server: ServerName): string {
  return path.resolve(dataDir, 'volumes', folderOf(server))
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
  })
}

function foldersIn(files: Files, root: string): string[] {
  try {
    return files.readdirSync(root)
  } catch {
    return []
  }
}
