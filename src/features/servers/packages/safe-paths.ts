/** File operations in directories that a server has written. It may have put links there, so none is followed. */
import fs from 'node:fs'
import path from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { removeNoFollow } from '../../../std/os/no-follow.ts'

export function kindOf(place: string): 'directory' | 'other' | null {
  const stats = fs.lstatSync(place, { throwIfNoEntry: false })
  return stats === undefined ? null : stats.isDirectory() ? 'directory' : 'other'
}

/** Whether it is a directory, and no link leads there. */
export function isReal(directory: string): boolean {
  try {
    return fs.realpathSync(directory) === path.resolve(directory) && kindOf(directory) === 'directory'
  } catch {
    return false
  }
}

export async function makeDirectory(place: string): Promise<void> {
  if (kindOf(place) === 'directory') return
  await removeNoFollow(Buffer.from(place))
  fs.mkdirSync(place)
}

export async function makeParents(root: string, file: string): Promise<void> {
  const names = file.split('/')
  for (let depth = 1; depth < names.length; depth += 1) await makeDirectory(path.join(root, ...names.slice(0, depth)))
}

/**
 * Copies `from` to `file` in `root`. The parent of `file` must be a real directory. The file appears by a rename,
 * because a partial copy would be taken for a file that the server has written.
 */
export async function copyFile(from: string, root: string, file: string): Promise<void> {
  const staged = path.join(root, '../file.new')
  await removeNoFollow(Buffer.from(staged))
  if (fs.lstatSync(from).isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from), staged)
  else await fs.promises.copyFile(from, staged, fs.constants.COPYFILE_EXCL | fs.constants.COPYFILE_FICLONE)
  fs.renameSync(staged, path.join(root, file))
}

/** More than a package may have, so only a server's own flood of files can end a search early. */
const entriesMax = 300_000
const entriesAtOnce = 500

/**
 * The regular files below `root`, as relative paths. It lets other work run meanwhile, because a package may have many.
 */
export async function* filesBelow(root: string, skips: (file: string) => boolean): AsyncGenerator<string> {
  const pending = isReal(root) ? [''] : []
  let count = 0
  for (let at = pending.pop(); at !== undefined && count < entriesMax; at = pending.pop())
    for (const entry of entriesOf(path.join(root, at))) {
      const file = at + entry.name
      if ((count += 1) % entriesAtOnce === 0) await setImmediate()
      if (skips(file)) continue
      if (entry.isDirectory()) pending.push(`${file}/`)
      else if (entry.isFile()) yield file
    }
}

/** A running server may delete a directory at any time. */
export function entriesOf(directory: string): fs.Dirent[] {
  try {
    return fs.readdirSync(directory, { withFileTypes: true })
  } catch {
    return []
  }
}
