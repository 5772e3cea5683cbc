/**
 * Exports and imports volumes. Both work on the replicated checkpoint, so any node serves them, also for a stopped
 * server.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import type { ByteSource } from '../../../operations/streams.ts'
import { fromArchive, toArchive } from './archive.ts'
import { usageOf } from './core/image.ts'
import { withoutPlaceholders } from './core/placeholders.ts'
import { ChunkReader, loadImage, replicateLayer, writeLayer } from './layers.ts'
import { layerPrefix, nonceLimit, placed, type Creation, type VolumeRecord } from './state.ts'
import type { CopyOptions } from './working-copy.ts'

type TransferParts = Pick<CopyOptions, 'state' | 'blobs' | 'random'>
type Import = Creation & {
  readonly archive: AsyncIterable<Uint8Array>
  readonly bytesMax: number
  /** Throws if the size exceeds another limit. */
  readonly checkSize?: (bytes: number) => void
}

export async function exportVolume({ blobs }: TransferParts, { layers, changedAt }: VolumeRecord): Promise<ByteSource> {
  const close = blobs.pin(layers.map(({ key }) => key))
  try {
    const image = await loadImage(blobs, layers)
    const reader = new ChunkReader(blobs, image)
    return {
      ...toArchive(withoutPlaceholders(image.sorted()), (file) => reader.contentOf(file), changedAt ?? 0),
      close,
    }
  } catch (error) {
    close()
    throw error
  }
}

/** Replaces the whole content in one command, after the archive was read to its end. */
export async function importVolume(
  { state, blobs, random }: TransferParts,
  { archive, bytesMax, checkSize, ...volume }: Import,
): Promise<void> {
  const { name } = volume
  const id = await state.propose('create', { ...volume, ...placed(state) })
  // An import can be committed at any sequence, so its layer relies on the time for which the store keeps a new blob.
  const prefix = layerPrefix(name, { id, sequence: 0 }, random.below(nonceLimit))
  const { layer, index } = await writeLayer(blobs, prefix, fromArchive(archive, bytesMax))
  const unpin = blobs.pin([layer.key])
  try {
    const usage = usageOf(index.changes.flatMap(([, entry]) => entry ?? []))
    checkSize?.(usage.bytes)
    await replicateLayer(blobs, layer)
    if ((await state.propose('replace', { name, id, layer, usage })) === 'not-found')
      throw new OperatingError('conflict', `the volume was deleted during the import; try again`)
  } finally {
    unpin()
  }
}
