/**
 * When a volume is a server's home and does not store `~/.cache`, that name is a link to a directory on the node. The
 * cache then outlives the volume's working copy, which is deleted soon after the process.
 */
import fs from 'node:fs'
import path from 'node:path'

export const cacheName = '.cache'

/** `home` is the server's own directory on the node, or null if the volume stores the cache. No process may run. */
export function linkCache(volume: string, home: string | null): void {
  const link = path.join(volume, cacheName)
  const isOurs = (): boolean => /\/sandboxes\/[^/]+\/\.cache$/.test(fs.readlinkSync(link))
  if (statsOf(link)?.isSymbolicLink() && isOurs()) fs.unlinkSync(link)
  if (home === null || statsOf(link) !== undefined) return
  const cache = path.join(home, cacheName)
  if (statsOf(cache) === undefined) fs.mkdirSync(cache, { recursive: true, mode: 0o700 })
  fs.symlinkSync(cache, link)
}

const statsOf = (file: string): fs.Stats | undefined => fs.lstatSync(file, { throwIfNoEntry: false })
