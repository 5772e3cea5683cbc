/** Resolves paths, and reports the symbolic links on the way so that a sandbox can reproduce them. */
import { closeSync, constants, lstatSync, openSync, readlinkSync, readSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import type { Symlink } from './mount-plan.ts'

export type RealPath = {
  /** The part that does not exist is appended as written. */
  readonly path: string
  readonly kind: 'directory' | 'file' | 'missing'
  readonly symlinks: readonly Symlink[]
}

const symlinksMax = 40

/** A relative path starts at the node's working directory, and `~` is the home of the node's user. */
export function realPath(written: string): RealPath {
  const symlinks: Symlink[] = []
  const remaining = path.resolve(written.replace(/^~(?=\/|$)/, () => homedir())).split('/')
  let current = '/'
  let kind: RealPath['kind'] = 'directory'
  for (let name = remaining.shift(); name !== undefined; name = remaining.shift()) {
    const next = path.join(current, name)
    try {
      const stats = lstatSync(next)
      if (!stats.isSymbolicLink()) {
        current = next
        kind = stats.isDirectory() ? 'directory' : 'file'
        continue
      }
      if (symlinks.length === symlinksMax) return { path: next, kind: 'missing', symlinks }
      const target = readlinkSync(next)
      symlinks.push({ path: next, target })
      remaining.unshift(...target.split('/'))
      if (path.isAbsolute(target)) current = '/'
    } catch {
      return { path: path.join(next, ...remaining), kind: 'missing', symlinks }
    }
  }
  return { path: current, kind, symlinks }
}

/** The beginning of a file as text. Empty if the file cannot be read. */
export function readHead(file: string, bytesMax = 65_536): string {
  let descriptor: number | undefined
  try {
    // A named pipe must not block the node.
    descriptor = openSync(file, constants.O_RDONLY | constants.O_NONBLOCK)
    const buffer = Buffer.allocUnsafe(bytesMax)
    return buffer.toString('utf8', 0, readSync(descriptor, buffer))
  } catch {
    return ''
  } finally {
    if (descriptor !== undefined) closeSync(descriptor)
  }
}
