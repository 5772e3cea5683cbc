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

export function backedUpBlobs(read: TableReader): BackedUpBlob[] {
  const sizes = (table: string): StoredBlob[] => read(table).map(([key, bytes]) => ({ key, bytes: bytes as number }))
  return [
    ...sizes('workflows.blobs'),
    ...backedUpAnswers(read('call-keys.keys').map(([, value]) => value as KeyRecord)),
    ...sizes('volumes.blobs').map((blob) => ({ ...blob, isEssential: true }) as const),
    ...sizes('workflows.files'),
    ...read('approvals.blobs').map(([key, value]) => ({ key, bytes: (value as { bytes: number }).bytes })),
    ...sizes('packages.blobs').map((blob) => ({ ...blob, isEssential: true }) as const),
    ...sizes('user-volumes.blobs').map((blob) => ({ ...blob, isEssential: true }) as const),
    ...read('apis.blobs').map(([key, value]) => ({ key, bytes: (value as { bytes: number }).bytes })),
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
