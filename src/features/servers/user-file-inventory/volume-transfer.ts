/** Adds the files of one user's volume to another's. It works on the stored checkpoints, so any node can do it. */
import type { BlobStore } from '../../../blobs/store.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { databaseOf } from '../../../std/os/move-files.ts'
import type { Random } from '../../../std/random.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Registry } from '../registry/registry.ts'
import { isBelowAny, overflowOf, usageOf, type Entry, type Image } from '../volumes/core/image.ts'
import { awaitHandOver, type HandOverParts } from '../volumes/hand-over.ts'
import { awaitHolder } from '../volumes/handlers.ts'
import { ChunkReader, loadImage, replicateLayer, writeLayer, type LayerSource } from '../volumes/layers.ts'
import { layerPrefix, nonceLimit, placed, type VolumeRecord } from '../volumes/state.ts'
import {
  readUserVolumeKey,
  releaseUserVolume,
  userVolumeKey,
  type userVolumesState,
} from '../volumes/per-user/state.ts'
import { namesTaken } from './file-mover.ts'

export type VolumeTransferPorts = HandOverParts & {
  readonly state: ModuleHandle<typeof userVolumesState>
  readonly registry: Pick<Registry, 'entries'>
  readonly blobs: BlobStore
  readonly random: Random
}

/** `from` and `to` are credential keys, and `principal` is the successor's id. */
type Transfer = Readonly<Record<'server' | 'from' | 'to' | 'principal', string>>
type Named = VolumeRecord & { readonly name: string }

const attemptsMax = 3
const keptChanging = 'a volume kept changing; try again when its user is idle'

/** Returns why files have stayed behind, or null. The first volume is deleted only if all of its files have arrived. */
export async function transferVolume(
  ports: VolumeTransferPorts,
  { server, from, to, principal }: Transfer,
): Promise<string | null> {
  const { state, registry } = ports
  const names = [userVolumeKey(server, from), userVolumeKey(server, to)] as const
  const read = (name: string): Named | undefined => {
    const record = state.tables.volumes.get(name)
    return record && { ...record, name }
  }
  const bytesMax = registry.entries.get(server)?.policy.volume?.bytesMax ?? Infinity
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    await Promise.all(names.map((name) => endProcess(ports, read(name))))
    // This entry also brings the last checkpoints of those processes to this node.
    await state.propose('create', { name: names[1], principal, ...placed(state) })
    const [source, target] = names.map(read)
    if (source === undefined) return null
    const problem = target === undefined ? keptChanging : await merge(ports, source, target, bytesMax)
    if (problem !== keptChanging) return problem
  }
  return keptChanging
}

/** A process that does not end is fenced by the transfer instead. */
async function endProcess(ports: HandOverParts, volume: Named | undefined): Promise<void> {
  if (!volume?.node) return
  const request = { name: volume.name, epoch: volume.epoch + 1 }
  const patience = { busyMs: 30_000, silentMs: 3000, cancelled: new AbortController().signal }
  await awaitHandOver(ports, { method: releaseUserVolume, from: volume.node as NodeId, request }, patience)
}

async function merge(
  ports: VolumeTransferPorts,
  source: Named,
  target: Named,
  bytesMax: number,
): Promise<string | null> {
  const { state, blobs, random } = ports
  const unpins = [blobs.pin([...source.layers, ...target.layers].map(({ key }) => key))]
  try {
    const images = await Promise.all([loadImage(blobs, source.layers), loadImage(blobs, target.layers)])
    const { entries, taken } = united(...images)
    const isWhole = taken.length === 0
    const usage = usageOf([...entries.values()])
    const overflow = overflowOf(usage, bytesMax)
    if (overflow !== null) return `the successor's volume would be too large: ${overflow}`
    const prefix = layerPrefix(target.name, target, random.below(nonceLimit))
    const { layer, sent } = await writeLayer(blobs, prefix, contentOf(blobs, entries, images))
    unpins.push(blobs.pin([layer.key]))
    await replicateLayer(blobs, layer, sent)
    const versionOf = ({ name, id, sequence }: Named): Pick<Named, 'name' | 'id' | 'sequence'> => ({
      name,
      id,
      sequence,
    })
    const input = { from: versionOf(source), to: versionOf(target), layer, usage, isWhole }
    if (!(await state.propose('transfer', input))) return keptChanging
    await Promise.all(
      [source.node, state.tables.volumes.get(target.name)?.node].map((node) => awaitHolder(ports, node)),
    )
    return isWhole ? null : namesTaken(taken, remedyOfClash(source, target))
  } finally {
    for (const unpin of unpins) unpin()
  }
}

function remedyOfClash(source: Named, target: Named): string {
  const command = (verb: string, { name }: Named): string => {
    const { server, owner } = readUserVolumeKey(name)
    return `"quorate server volume ${verb} ${server} --user ${owner}"`
  }
  return `rename or delete the present ones with the server's tools, or the successor's whole volume with ${command('delete', target)}, and repeat this; ${command('export', source)} saves the old files`
}

/** Adds the source's entries to the target's. `taken` are the paths that both have with different content. */
function united(source: Image, target: Image): { entries: Map<string, Entry>; taken: string[] } {
  const entries = new Map(target.entries)
  const taken = new Set<string>()
  for (const [path, entry] of source.sorted()) {
    if (isBelowAny(path, taken) || taken.has(databaseOf(path))) continue
    const present = entries.get(path)
    if (present === undefined) entries.set(path, entry)
    else if (!hasSameContent(present, entry)) taken.add(path)
  }
  return { entries, taken: [...taken] }
}

function hasSameContent(a: Entry, b: Entry): boolean {
  if (a.kind === 'file') return b.kind === 'file' && sameValue(a.chunks, b.chunks)
  return a.kind === 'directory' ? b.kind === 'directory' : sameValue(a, b)
}

async function* contentOf(
  blobs: BlobStore,
  entries: ReadonlyMap<string, Entry>,
  images: readonly Image[],
): LayerSource {
  const missing = new Set([...entries.values()].flatMap((entry) => (entry.kind === 'file' ? entry.chunks : [])))
  for (const image of images) {
    const reader = new ChunkReader(blobs, image)
    for (const hash of missing) {
      if (image.locate(hash) === undefined) continue
      missing.delete(hash)
      yield { hash, data: await reader.read(hash) }
    }
  }
  return [...entries]
}
