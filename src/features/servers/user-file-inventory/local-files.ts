/**
 * The directories on this node in which servers save files outside volumes: sandbox homes, and copies of packages
 * (layers). Each belongs to one definition of a server and to one user, or to all users together.
 */
import path from 'node:path'
import pLimit from 'p-limit'
import type { Programs } from '../../../mcp/upstream/programs.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { Home } from '../../../process/sandbox/homes.ts'
import type { Copy } from '../packages/copies.ts'
import type { SavedLayers } from '../packages/saved-layers.ts'
import type { Registry } from '../registry/registry.ts'
import type { KeepingLimits } from '../packages/views.ts'
import type { findStrayFiles } from '../volumes/stray-files.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import type { Pool } from '../../../process/pool.ts'
import type { Files } from '../../../std/os/files.ts'
import { copyIdsOf, packagesOfRemoved } from '../packages/wants.ts'
import { removalsOf, type RemovedServer } from '../registry/state/removed.ts'

export type SavedDirectory = (Home & { readonly place: 'home' }) | (Copy & { readonly place: 'layer' })

export type LocalFilePorts = {
  readonly dataDir: string
  readonly registry: Registry
  readonly programs: Pick<Programs, 'homes'>
  readonly files: Files
  readonly pool: Pick<Pool, 'ownedBy'>
  readonly findStrayFiles: typeof findStrayFiles
  /** Undefined if this node has never had a package. */
  readonly layers: () => Promise<SavedLayers | undefined>
}

const searchesMax = 8

export class LocalFiles {
  readonly #ports: LocalFilePorts

  constructor(ports: LocalFilePorts) {
    this.#ports = ports
  }

  async all(): Promise<SavedDirectory[]> {
    const [homes, layers] = await Promise.all([this.#ports.programs.homes(), this.#ports.layers()])
    return [
      ...homes.map((home) => ({ ...home, place: 'home' as const })),
      ...(layers?.all() ?? []).map((copy) => ({ ...copy, place: 'layer' as const })),
    ]
  }

  /** Leaves out the directories that hold only code, caches and logs. */
  async withSavedFiles(directories: readonly SavedDirectory[]): Promise<SavedDirectory[]> {
    const found = await pLimit(searchesMax).map(directories, (saved) => this.savedFiles(saved, 1))
    return directories.filter((_, at) => found[at]?.length)
  }

  /** A few of the saved files, relative to the home or the package. Only an admin may see their names. */
  async savedFiles({ place, directory }: SavedDirectory, countMax: number): Promise<string[]> {
    const { dataDir, findStrayFiles, layers } = this.#ports
    if (place === 'layer') return (await layers())?.savedFiles(directory, countMax) ?? []
    const files = await findStrayFiles({ dataDir, directory, since: 0 })
    return files.slice(0, countMax).map((file) => path.relative(directory, file))
  }

  /** The server's present definition, if this node can run it. */
  definitionOf(name: string): ConfiguredServer | undefined {
    const resolved = this.#ports.registry.entries.get(name)?.resolve()
    return resolved !== undefined && 'server' in resolved ? resolved.server : undefined
  }

  /** Whether a caller's process of this definition would use the directory. */
  async isReached(saved: SavedDirectory, server = this.definitionOf(saved.server)): Promise<boolean> {
    if (server === undefined) return false
    // Where each user has a process, the shared one only supplies listings.
    if (sharingOf(server).hasFilesPerUser !== (saved.account !== undefined)) return false
    if (saved.place === 'layer') return (await (await this.#ports.layers())?.isUsedBy(saved, server)) === true
    return Boolean(server.sandbox) && !server.volume?.home && saved.trustDomain === server.trustDomain
  }

  /** Undefined unless callers' processes of a server with a volume use this layer, or did so until it was disabled. */
  async keepingLimits(saved: SavedDirectory): Promise<KeepingLimits | undefined> {
    const { server, account } = saved
    const definition = this.definitionOf(server)
    if (saved.place !== 'layer' || !definition || sharingOf(definition).hasFilesPerUser !== (account !== undefined))
      return undefined
    return (await this.#ports.layers())?.keepingLimits(saved)
  }

  /** The kept server that the directory belongs to, if any. */
  removalOf(saved: SavedDirectory): RemovedServer | undefined {
    const { state, packages } = this.#ports.registry
    return removalsOf(state.tables, saved.server).find((removed) => {
      if (removed.restored === 'server') return false
      if (saved.place === 'home') return isHomeOf(saved, removed.registered)
      return packages !== undefined && copyIdsOf(packages.tables, packagesOfRemoved(removed)).has(saved.packageId)
    })
  }

  /** Whether no version of the present server can use the directory. A home stays even when its server is discarded. */
  isOfRemoved(saved: SavedDirectory): boolean {
    const { entries, state } = this.#ports.registry
    if (!entries.has(saved.server)) return true
    if (saved.place === 'layer') return this.removalOf(saved) !== undefined
    const registered = state.tables.registered.get(saved.server)
    if (saved.trustDomain === undefined) return entries.get(saved.server)?.source === 'api'
    return registered === undefined || !isHomeOf(saved, registered)
  }

  /** Without `now`, their calls end first. */
  async stopProcesses(server: string, account: string, when = { now: false }): Promise<void> {
    await Promise.all(this.#ports.pool.ownedBy(server, account).map((process) => process.remove(when)))
  }

  async remove(saved: SavedDirectory): Promise<void> {
    const { server, account, directory } = saved
    if (account !== undefined && !this.isOfRemoved(saved)) await this.stopProcesses(server, account, { now: true })
    if (saved.place === 'home') await this.#ports.files.removeNoFollow(directory)
    else await (await this.#ports.layers())?.remove(saved)
  }
}

/** The trust domain of a registered server ends with its incarnation. */
function isHomeOf({ trustDomain }: Home, { incarnation }: RemovedServer['registered']): boolean {
  return trustDomain !== undefined && trustDomain.split('/')[1] === incarnation
}
