/**
 * A sandbox may show a path of the node below a folder of the volume, as when the data directory lies in /tmp. That
 * needs a mount point in the volume, where the server may have left anything, such as a link that bubblewrap would follow.
 * So the node makes each mount point itself, directly in that folder, and with a mode that keeps it out of checkpoints.
 * No process uses the volume meanwhile.
 */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { isWithin } from '../../model/server/sandbox.ts'
import { isMountPoint, mountPointMode } from '../../model/server/volume.ts'
import type { Mount } from './mount-plan.ts'
import { realPath } from './real-path.ts'

/** `source` is a folder of the volume, which the sandbox shows at `path`. */
type Folder = { readonly path: string; readonly source: string }

/** Prepares the folder for those of the `targets` that lie in it. Returns the further mounts that they need. */
export function makeMountPoints(folder: Folder, targets: readonly string[], mounts: readonly Mount[]): Mount[] {
  for (const name of fs.readdirSync(folder.source)) removeIfMountPoint(path.join(folder.source, name))
  const below = targets.filter((target) => target !== folder.path && isWithin(target, folder.path))
  const names = new Set(below.map((target) => path.relative(folder.path, target).split('/')[0] ?? ''))
  return [...names].flatMap((name): Mount[] => {
    const [shown, place] = [path.join(folder.path, name), path.join(folder.source, name)]
    const mount = mounts.find((each) => each.path === shown)
    const kind = mount === undefined ? 'directory' : kindOf(mount)
    // bubblewrap makes a link itself.
    if (kind === 'link' && statsOf(place)?.isSymbolicLink()) fs.unlinkSync(place)
    if (!keepIfKind(place, kind) && kind !== 'link')
      if (kind === 'file') fs.writeFileSync(place, '', { flag: 'wx', mode: mountPointMode })
      else fs.mkdirSync(place, mountPointMode)
    // Deeper mount points are made in memory.
    return mount === undefined ? [{ kind: 'hide-directory', path: shown }] : []
  })
}

/** Returns whether there is an entry of that kind. Any other gets a new name. */
export function keepIfKind(place: string, kind: 'file' | 'directory' | 'link'): boolean {
  const stats = statsOf(place)
  if (stats === undefined) return false
  if (kind === 'file' ? stats.isFile() : kind === 'directory' && stats.isDirectory()) return true
  fs.renameSync(place, `${place}.replaced-${randomBytes(4).toString('hex')}`)
  return false
}

function kindOf(mount: Mount): 'file' | 'directory' | 'link' {
  if (mount.kind === 'symlink') return 'link'
  if (mount.kind === 'text' || mount.kind === 'hide-file') return 'file'
  return mount.kind === 'hide-directory' || realPath(mount.source ?? mount.path).kind === 'directory'
    ? 'directory'
    : 'file'
}

function removeIfMountPoint(place: string): void {
  const stats = statsOf(place)
  if (stats === undefined || !isMountPoint(stats.mode)) return
  if (stats.isFile() && stats.size === 0) fs.unlinkSync(place)
  else if (stats.isDirectory() && fs.readdirSync(place).length === 0) fs.rmdirSync(place)
}

const statsOf = (place: string): fs.Stats | undefined => fs.lstatSync(place, { throwIfNoEntry: false })
