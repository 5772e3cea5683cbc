import type { OperatingError } from '../../../model/operating-error.ts'
import type { ReadonlyTable } from '../../../state/machine/module.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { ByteStream } from '../../../operations/streams.ts'
import type { ByteSource } from '../../../operations/streams.ts'
import { appendBlobs } from '../../workflows/blobs/backup.ts'
import type { BlobStore } from '../../workflows/blobs/store.ts'
import { snapshotSave } from './operations.ts'

/** Handles backups. The request timeout covers the read barrier; the download takes as long as the client needs. */
export function handleBackup(operations: OperationRegistry, { cluster, snapshots, blobs }: BackupParts): void {
  operations.register(snapshotSave, async ({ consistency }, { timeoutMs, signal }) => {
    if (consistency === 'linearizable') await cluster.barrier(timeoutMs)
    // `export` captures the state synchronously, so this list matches the snapshot.
    const listed = blobs?.table.entries() ?? []
    const snapshot = await snapshots.export(signal)
    if (blobs === undefined) return new ByteStream(snapshot)
    const fetch = (key: string, bytes: number): Promise<Uint8Array | null> =>
      blobs.store.fetch(key, bytes).catch((error: OperatingError) => {
        if (consistency === 'stale' || error.code === 'not-found' || !blobs.table.has(key)) return null
        throw error
      })
    return new ByteStream(appendBlobs(snapshot, listed, fetch))
  })
}

export type BackupParts = {
  readonly cluster: { barrier(timeoutMs: number): Promise<unknown> }
  readonly snapshots: { export(signal: AbortSignal): Promise<ByteSource> }
  readonly blobs?: { readonly store: BlobStore; readonly table: ReadonlyTable<number> }
}
