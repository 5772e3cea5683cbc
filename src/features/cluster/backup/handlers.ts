import { encodeBlobs, encodedSize } from '../../../blobs/backup.ts'
import type { Parts } from '../../../blobs/keys.ts'
import type { BlobStore } from '../../../blobs/store.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { ByteStream } from '../../../operations/streams.ts'
import type { ByteSource } from '../../../operations/streams.ts'
import type { BackedUpBlob } from './backed-up-blobs.ts'
import { snapshotSave } from './operations.ts'

/** Handles backups. The request timeout covers the read barrier; the download takes as long as the client needs. */
export function handleBackup(operations: OperationRegistry, { cluster, snapshots, blobs }: BackupParts): void {
  operations.register(snapshotSave, async ({ consistency }, { timeoutMs, signal }) => {
    if (consistency === 'linearizable') await cluster.barrier(timeoutMs)
    if (blobs === undefined) return new ByteStream(await snapshots.export(signal))
    const { store, list } = blobs
    // `export` captures the state synchronously, so this list matches the snapshot.
    const listed = list()
    const unpin = store.pin(listed.map(({ key }) => key))
    // The pin holds only here, and other nodes soon delete what a busy volume replaces. `contentOf` reports failures.
    for (const blob of listed.filter(({ isEssential }) => isEssential))
      void store.files.sizeOf(blob.key).then((bytes) => (bytes === null ? store.fetch(blob).catch(() => null) : null))
    const snapshot = await snapshots.export(signal).catch((error: unknown) => {
      unpin()
      throw error
    })

    async function contentOf(blob: BackedUpBlob): Promise<Parts | null> {
      try {
        await store.fetch(blob)
        return store.stream(blob)
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error
        if (consistency === 'stale' || (error.code === 'not-found' && !blob.isEssential)) return null
        const isReferenced = list().some(({ key }) => key === blob.key)
        // Trying again does not bring back a lost blob, but it does find the replacement of a superseded one.
        if (blob.isEssential ? isReferenced && error.code === 'not-found' : !isReferenced) return null
        throw error
      }
    }
    async function* parts(): AsyncGenerator<Uint8Array> {
      yield* snapshot.parts
      yield* encodeBlobs(listed, contentOf)
    }
    return new ByteStream({
      bytes: snapshot.bytes + encodedSize(listed),
      parts: parts(),
      close() {
        unpin()
        snapshot.close()
      },
    })
  })
}

export type BackupParts = {
  readonly cluster: { barrier(timeoutMs: number): Promise<unknown> }
  readonly snapshots: { export(signal: AbortSignal): Promise<ByteSource> }
  readonly blobs?: { readonly store: BlobStore; readonly list: () => readonly BackedUpBlob[] }
}
