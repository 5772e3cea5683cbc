/** Opens what an untrusted process may replace with a link at any time. */
import fs, { constants } from 'node:fs'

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
