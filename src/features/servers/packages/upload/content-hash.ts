/**
 * Hashes what two checkouts of one commit have in common: the paths and bytes of the files, which of them are
 * executable, and the targets of the links. Empty directories, times and the other permissions do not count.
 */
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { noFollowReadFlags } from '../../../../std/os/no-follow.ts'
import { TimeSlice } from '../../../../std/time-slice.ts'
import { placeOf, type ArchiveOptions } from '../archive.ts'
import type { PackageTree } from '../core/tree.ts'

const pieceBytes = 256 * 1024

export async function contentHashOf(
  directory: string,
  tree: PackageTree,
  { clock, signal }: ArchiveOptions,
): Promise<string> {
  const slice = new TimeSlice(clock)
  const buffer = Buffer.allocUnsafe(pieceBytes)
  const hash = createHash('sha256')
  for (const [name, entry] of tree.entries) {
    if (entry.kind === 'link') hash.update(JSON.stringify([name, entry.target]))
    if (entry.kind !== 'file') continue
    hash.update(JSON.stringify([name, (entry.mode & 0o100) !== 0, entry.bytes]))
    const file = fs.openSync(placeOf(directory, name), noFollowReadFlags)
    try {
      for (let length = fs.readSync(file, buffer); length > 0; length = fs.readSync(file, buffer)) {
        hash.update(buffer.subarray(0, length))
        signal?.throwIfAborted()
        await slice.yieldIfDue()
      }
    } finally {
      fs.closeSync(file)
    }
  }
  return hash.digest('hex')
}
