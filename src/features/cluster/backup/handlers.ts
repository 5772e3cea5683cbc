import type { OperationRegistry } from '../../../operations/registry.ts'
import { ByteStream } from '../../../operations/streams.ts'
import { exportBackup, type ExportParts } from './export.ts'
import { snapshotSave } from './operations.ts'

/** Handles backups. The request timeout covers the read barrier; the download takes as long as the client needs. */
export function handleBackup(operations: OperationRegistry, parts: BackupParts): void {
  operations.register(snapshotSave, async ({ consistency }, { timeoutMs, signal }) => {
    if (consistency === 'linearizable') await parts.cluster.barrier(timeoutMs)
    return new ByteStream(await exportBackup(parts, { isStale: consistency === 'stale', signal }))
  })
}

export type BackupParts = ExportParts & { readonly cluster: { barrier(timeoutMs: number): Promise<unknown> } }
