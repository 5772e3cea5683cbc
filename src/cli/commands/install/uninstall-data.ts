/**
 * The part of `quorate uninstall --purge` that deletes the node's files.
 *
 * It deletes only what lies in the service's own folders, and works there with the rights of their owner. It follows no
 * symbolic link, and enters no mounted file system and no folder of another user. It returns what it has kept.
 */
import {
  closeSync,
  existsSync,
  fchmodSync,
  lstatSync,
  readdirSync,
  renameSync,
  rmdirSync,
  unlinkSync,
  type Stats,
} from 'node:fs'
import { unlink } from 'node:fs/promises'
import path from 'node:path'
import { readNodeKeys } from '../../../config/needed-keys.ts'
import { entryOf } from '../../../config/sections/backup.ts'
import { valueAt } from '../../../config/values.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { openDirectoryNoFollow } from '../../../std/os/no-follow.ts'
import { readMounts } from '../../../std/os/mounts.ts'
import { usualFile } from '../../config-file.ts'
import { machineKeyFile } from '../../machine-login.ts'
import { asOwner, ownerOf, resolveLinks } from '../../offline/owner.ts'
import { readNodeFile, servicePlace } from '../../offline/stopped-node.ts'

export type NodeFolders = {
  readonly data: string
  /** The unit's `CacheDirectory`, which is the home of the node's servers. */
  readonly cache: string
  readonly admin: string
  readonly config: string
}

export type Kept = { readonly file: string; readonly why: string }

/** `purged` are the node's folders whose files were deleted. A link in place of a folder is not among them. */
export type Purged = { readonly purged: readonly string[]; readonly kept: readonly Kept[] }

export const serviceFolders: NodeFolders = {
  data: servicePlace.dataDir,
  cache: '/var/cache/quorate',
  admin: path.dirname(machineKeyFile),
  config: servicePlace.dir,
}

/** The node's file has this name during a purge, so that no node can start from half of its data. */
const purgingName = `${usualFile}.purging`

export function existingFolders({ config, data, cache, admin }: NodeFolders): string[] {
  return [config, data, cache, admin].filter((folder) => statsOf(folder) !== undefined)
}

/** A node that was set up after an interrupted purge has a file again. */
export function isPurgeBegun({ config }: NodeFolders): boolean {
  return existsSync(path.join(config, purgingName)) && !existsSync(path.join(config, usualFile))
}

/** Null if the node's file names none, or cannot be read. */
export async function backupFolderOf({ config }: NodeFolders): Promise<string | null> {
  try {
    const file = [usualFile, purgingName].map((name) => path.join(config, name)).find((each) => existsSync(each))
    if (file === undefined) return null
    const folder = valueAt(readNodeKeys(await readNodeFile(file), { needs: [] }).written, ['backup', 'dir'])
    return typeof folder === 'string' ? path.resolve(config, folder) : null
  } catch {
    return null
  }
}

export async function purgeFolders(folders: NodeFolders, interrupted: AbortSignal): Promise<Purged> {
  const { data, cache, admin, config } = folders
  const purge = new Purge(folders, interrupted)
  const backups = await backupFolderOf(folders)
  if (backups !== null && entryOf(data, backups) === null && existsSync(backups))
    purge.kept.push({ file: backups, why: 'it holds the backups' })
  await refuseRunningNode(data)
  try {
    if (statsOf(config)?.isDirectory() === true && statsOf(path.join(config, usualFile)) !== undefined)
      await asOwner(ownerOf(config), () => renameSync(path.join(config, usualFile), path.join(config, purgingName)))
    for (const folder of [data, cache, admin, config]) await purge.deleteFolder(folder)
  } catch (error) {
    const cause = interrupted.aborted ? 'interrupted' : `cannot delete ${purge.current}: ${describeError(error)}`
    throw new OperatingError(
      'storage-failed',
      `${cause}\nsome of the node's files are left; repeat this command to delete them`,
    )
  }
  return { purged: purge.purged, kept: purge.kept }
}

/** The service has stopped by now, but somebody may have started a node by hand. */
async function refuseRunningNode(dataDir: string): Promise<void> {
  if (statsOf(dataDir)?.isDirectory() !== true) return
  const { keepNodeStopped } = await import('../../../features/cluster/backup/replace.ts')
  try {
    await asOwner(ownerOf(dataDir), () => keepNodeStopped(dataDir).then((release) => release()))
  } catch (error) {
    // The check writes a file, and a full disk must not prevent a purge.
    if (error instanceof OperatingError && error.code === 'locked')
      throw new OperatingError('locked', `a running node is using ${dataDir}; stop it, and repeat this command`)
  }
}

class Purge {
  readonly purged: string[] = []
  readonly kept: Kept[] = []
  current = ''
  readonly #folders: NodeFolders
  readonly #interrupted: AbortSignal
  readonly #mountPoints = mountPoints()

  constructor(folders: NodeFolders, interrupted: AbortSignal) {
    this.#folders = folders
    this.#interrupted = interrupted
  }

  /** Only root can change the folder's own name, and its owner changes what is in it. */
  async deleteFolder(folder: string): Promise<void> {
    this.current = folder
    const stats = statsOf(folder)
    if (stats === undefined) return
    const { real } = resolveLinks(folder)
    if (!stats.isDirectory()) {
      if (stats.isSymbolicLink()) this.#keep(real, `the link ${folder} led there`)
      return unlinkSync(folder)
    }
    const owner = ownerOf(folder)
    const top = { real, uid: owner?.uid ?? stats.uid, folder }
    const isEmpty = await asOwner(owner, () => this.#empty(Buffer.from(folder), real, top))
    this.purged.push(folder)
    if (this.#mountPoints.has(real)) this.#keep(folder, 'a file system is mounted there')
    else if (isEmpty) rmdirSync(folder)
  }

  /** `at` leads to the folder through its open parent, so a link that appears meanwhile redirects nothing. */
  async #empty(at: Buffer, shown: string, top: Top): Promise<boolean> {
    const folder = openDirectoryNoFollow(at)
    try {
      // The node makes its copies of packages read-only.
      if (shown !== top.real) fchmodSync(folder.descriptor, 0o700)
      const names = readdirSync(folder.path, { encoding: 'buffer' })
      const isLast = (name: Buffer): number => Number(name.toString() === purgingName)
      let isEmpty = true
      for (const name of names.toSorted((a, b) => isLast(a) - isLast(b))) {
        this.#interrupted.throwIfAborted()
        const entry = Buffer.concat([Buffer.from(`${folder.path}/`), name])
        if (!(await this.#delete(entry, path.join(shown, name.toString()), top))) isEmpty = false
      }
      return isEmpty
    } finally {
      closeSync(folder.descriptor)
    }
  }

  /** Returns false if the entry, or something in it, stays. */
  async #delete(entry: Buffer, shown: string, top: Top): Promise<boolean> {
    this.current = shown
    const stats = lstatSync(entry)
    const why = this.#whyKept(shown, stats, top)
    if (why !== null) {
      this.#keep(shown, why)
      return false
    }
    if (stats.isSymbolicLink()) this.#nameTarget(shown, top)
    if (!stats.isDirectory()) return unlink(entry).then(() => true)
    if (!(await this.#empty(entry, shown, top))) return false
    rmdirSync(entry)
    return true
  }

  #whyKept(file: string, stats: Stats, { uid, folder }: Top): string | null {
    if (this.#mountPoints.has(file)) return 'a file system is mounted there'
    if (stats.isFile()) return folder !== this.#folders.data && file.endsWith('.snapshot') ? 'it is a backup' : null
    if (!stats.isDirectory()) return null
    // The node keeps only files there.
    if (folder === this.#folders.config) return "it may be another program's"
    return stats.uid === uid ? null : 'it belongs to another user'
  }

  /** Deep in the folders, tools make many links to files, such as to Python. Those are not worth naming. */
  #nameTarget(link: string, top: Top): void {
    const { real, found } = resolveLinksOrNot(link)
    const isInside = Object.values(this.#folders).some((folder) => entryOf(folder, real) !== null)
    if (found === null || isInside || entryOf(top.real, real) !== null) return
    if (found.isDirectory() || path.dirname(link) === top.real) this.#keep(real, `the link ${link} led there`)
  }

  #keep(file: string, why: string): void {
    if (!this.kept.some((each) => each.file === file)) this.kept.push({ file, why })
  }
}

/** One of the service's folders. `uid` is its owner. */
type Top = { readonly folder: string; readonly real: string; readonly uid: number }

function resolveLinksOrNot(link: string): Pick<ReturnType<typeof resolveLinks>, 'real' | 'found'> {
  try {
    return resolveLinks(link)
  } catch {
    // The links form a loop.
    return { real: link, found: null }
  }
}

/** A bind mount has the same device number as its parent, so only the kernel's list shows it. */
function mountPoints(): Set<string> {
  return new Set(readMounts().map(({ point }) => point))
}

function statsOf(file: string): Stats | undefined {
  return lstatSync(file, { throwIfNoEntry: false })
}
