/**
 * Blobs in a backup file. They follow the snapshot in the key order of its `blobs` table, each as a marker byte and its
 * content. A backup without blobs is therefore a plain snapshot. The length of a download is announced first, so a blob that
 * turns out to be gone is written as zeros.
 */
import { open } from 'node:fs/promises'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Row } from '../../../state/machine/table-store.ts'
import type { ByteSource } from '../../../operations/streams.ts'
import { matchesKey, type BlobKey } from './files.ts'

export type BlobList = readonly (readonly [key: BlobKey, bytes: number])[]

/** Null: the blob is gone. */
type FetchBlob = (key: BlobKey, bytes: number) => Promise<Uint8Array | null>

const present = 1

export function blobsIn(rows: readonly Row[]): BlobList {
  const blobs = rows.filter(({ table }) => table === 'workflows.blobs')
  return blobs
    .map(({ key, value }) => [key, value as number] as const)
    .toSorted(([left], [right]) => (left < right ? -1 : 1))
}

export const encodedSize = (blobs: BlobList): number => blobs.reduce((sum, [, bytes]) => sum + 1 + bytes, 0)

export function appendBlobs(snapshot: ByteSource, blobs: BlobList, fetch: FetchBlob): ByteSource {
  async function* parts(): AsyncGenerator<Uint8Array> {
    yield* snapshot.parts
    for (const [key, bytes] of blobs) {
      const data = await fetch(key, bytes)
      yield* data === null ? [new Uint8Array(1 + bytes)] : [Uint8Array.of(present), data]
    }
  }
  return { bytes: snapshot.bytes + encodedSize(blobs), parts: parts(), close: () => snapshot.close() }
}

/** Verifies the blobs at the end of a file, one at a time, and yields those that it holds. */
export async function* readBlobs(file: string, blobs: BlobList): AsyncGenerator<[BlobKey, Uint8Array]> {
  const handle = await open(file)
  try {
    let position = (await handle.stat()).size - encodedSize(blobs)
    for (const [key, bytes] of blobs) {
      const { buffer } = await handle.read(Buffer.alloc(1 + bytes), 0, 1 + bytes, position)
      position += buffer.length
      if (buffer[0] === present && matchesKey(key, buffer.subarray(1))) yield [key, buffer.subarray(1)]
      else if (buffer.some((byte) => byte !== 0))
        throw new OperatingError(
          'storage-failed',
          `read the snapshot ${file}: the run data ${key} is corrupted: use another copy`,
        )
    }
  } finally {
    await handle.close()
  }
}
