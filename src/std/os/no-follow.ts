/** Opens and removes what an untrusted process may replace with a link at any time. */
import fs, { constants } from 'node:fs'
import { readdir, rmdir, unlink } from 'node:fs/promises'

/** On Linux, a name below `path` is resolved relative to the open directory, which rules out races. */
export type OpenDirectory = { readonly descriptor: number; readonly path: string }

/** Opening a FIFO would block without O_NONBLOCK. */
export const noFollowReadFlags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

const directoryFlags = constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW
const hasDescriptorPaths = process.platform === 'linux' && fs.existsSync('/proc/self/fd')

/** Throws if the last name of `at` is not a real directory. The caller closes the descriptor. */
export function openDirectoryNoFollow(at: string | Buffer): OpenDirectory {
  const descriptor = fs.openSync(at, directoryFlags)
  return { descriptor, path: hasDescriptorPaths ? `/proc/self/fd/${descriptor}` : at.toString() }
}

/** A recursive `rm` could be led out of the directory by a link that appears meanwhile. Names may not be UTF-8. */
export async function removeNoFollow(at: Buffer, stopped?: AbortSignal): Promise<void> {
  const stats = fs.lstatSync(at, { throwIfNoEntry: false })
  if (stats === undefined) return
  if (!stats.isDirectory()) return unlink(at)
  await emptyNoFollow(at, stopped)
  await rmdir(at)
}

export async function emptyNoFollow(at: Buffer, stopped?: AbortSignal): Promise<void> {
  const directory = openDirectoryNoFollow(at)
  try {
    fs.fchmodSync(directory.descriptor, 0o700)
    const failures: unknown[] = []
    for (const name of await readdir(directory.path, { encoding: 'buffer' })) {
      stopped?.throwIfAborted()
      await removeNoFollow(Buffer.concat([Buffer.from(`${directory.path}/`), name]), stopped).catch((error) =>
        failures.push(error),
      )
    }
    if (failures.length > 0) throw failures[0]
  } finally {
    fs.closeSync(directory.descriptor)
  }
}
