/**
 * The blobs that belong in a backup of a state. Their order is part of the file format, so add new sources at the end.
 */
import type { StoredBlob } from '../../../blobs/keys.ts'
import type { Row } from '../../../state/machine/table-store.ts'
import { backedUpAnswers } from '../../clients/idempotency/answer-blobs.ts'
import type { KeyRecord } from '../../clients/idempotency/state.ts'

/** The records of a table such as `workflows.blobs`, in key order. */
export type TableReader = (table: string) => readonly (readonly [key: string, value: unknown])[]

/** An essential blob is part of a whole that is unusable without it. */
export type BackedUpBlob = StoredBlob & { readonly isEssential?: true }

const essential = (blob: StoredBlob): BackedUpBlob => ({ ...blob, isEssential: true })

export function backedUpBlobs(read: TableReader): BackedUpBlob[] {
  const sizes = (table: string): StoredBlob[] => read(table).map(([key, bytes]) => ({ key, bytes: bytes as number }))
  const records = (table: string): StoredBlob[] =>
    read(table).map(([key, value]) => ({ key, bytes: (value as { bytes: number }).bytes }))
  return [
    ...sizes('workflows.blobs'),
    ...backedUpAnswers(read('call-keys.keys').map(([, value]) => value as KeyRecord)),
    ...sizes('volumes.blobs').map(essential),
    ...sizes('workflows.files'),
    ...records('approvals.blobs'),
    ...sizes('packages.blobs').map(essential),
    ...sizes('user-volumes.blobs').map(essential),
    ...records('apis.blobs').map(essential),
  ]
}

export function blobsIn(rows: readonly Row[]): BackedUpBlob[] {
  return backedUpBlobs((name) =>
    rows
      .filter(({ table }) => table === name)
      .map(({ key, value }) => [key, value] as const)
      .toSorted(([left], [right]) => (left < right ? -1 : 1)),
  )
}
