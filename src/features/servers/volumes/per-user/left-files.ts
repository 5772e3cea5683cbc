/**
 * When a server gets a volume for each user, earlier-files.ts starts it with the user's existing files. Some files are
 * not taken, and some are written outside the volume later. They exist only on this node, so this file finds them for a
 * warning.
 */
import type { ServerName } from '../../../../model/ids.ts'
import type { RpcMethod } from '../../../../net/peers/rpc.ts'
import type { findStrayFiles } from '../stray-files.ts'
import { readEarlierNote, type EarlierFileParts, type FileOwner } from './earlier-files.ts'

/** `isHome` is false for a directory of a package, and `place` is then its path in a volume. */
export type LeftFiles = {
  readonly owner: string
  readonly directory: string
  readonly isHome: boolean
  readonly place?: string
}

/** Answers with up to three directories. The names of the files are private. */
export const readLeftFiles: RpcMethod<{ server: ServerName }, readonly LeftFiles[]> = {
  name: 'user-volumes.left-files',
}

/** `changedAt` is the wall time of the last write. */
export type WrittenCopy = {
  readonly owner: string
  readonly directory: string
  readonly place: string
  readonly changedAt: number
}

type LeftFileParts = Omit<EarlierFileParts, 'packages'> & {
  readonly findStrayFiles: typeof findStrayFiles
  /** The copies of the server's package that earlier versions used, and in which users have written. */
  readonly copies: readonly WrittenCopy[]
}

export async function findLeftFiles(
  parts: LeftFileParts,
  server: Omit<FileOwner, 'account'>,
  owners: ReadonlySet<string>,
): Promise<LeftFiles[]> {
  const { files, dataDir, homeOf, copies } = parts
  const takenAt = (owner: string): number => {
    const note = readEarlierNote(parts, server.name, owner)
    return note?.wereTaken ? note.at : 0
  }
  const found: LeftFiles[] = copies
    .filter(({ owner, changedAt }) => owners.has(owner) && changedAt > takenAt(owner))
    .map(({ owner, directory, place }) => ({ owner, directory, place, isHome: false }))
  for (const owner of server.sandbox && server.volume?.home ? owners : []) {
    if (found.length >= foundMax) break
    const directory = homeOf({ ...server, account: owner })
    if (!files.existsSync(directory)) continue
    const strays = await parts.findStrayFiles({ dataDir, directory, since: takenAt(owner) })
    if (strays.length > 0) found.push({ owner, directory, isHome: true })
  }
  return found.slice(0, foundMax)
}

const foundMax = 3
