/** The names of blobs. A key ends with the SHA-256 hash of the content, so every copy can be verified. */
import { createHash } from 'node:crypto'

/**
 * `GROUP/HASH`, or `GROUP/TAG-HASH` with a tag of 16 hex digits. A group has one owner, such as a run or a volume.
 * Groups share no files, so deleting one never affects another.
 */
export type BlobKey = string

export type StoredBlob = { readonly key: BlobKey; readonly bytes: number }

export type Parts = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

/**
 * The large answers of calls with an idempotency key. Unlike other groups, it is a folder of the data directory itself.
 */
export const answersGroup = 'answers'

export const hashOf = (data: Uint8Array | string): string => createHash('sha256').update(data).digest('hex')
export const isBlobKey = (key: string): boolean => /^[\w-]+\/(?:[0-9a-f]{16}-)?[0-9a-f]{64}$/.test(key)
export const groupOf = (key: BlobKey): string => key.slice(0, key.indexOf('/'))
export const tagOf = (key: BlobKey): string | null => /\/([0-9a-f]{16})-/.exec(key)?.[1] ?? null

/** The key without its hash. */
export const prefixOf = (key: BlobKey): string => key.slice(0, -64)
