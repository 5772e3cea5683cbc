/**
 * The replicated record of each volume. Its content is a stack of layers in the blob store (core/image.ts). A process
 * claims the volume before it starts. From then on, every earlier process is fenced: it can no longer commit.
 */
import { groupOf, tagOf, type BlobKey } from '../../../blobs/keys.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table, type ReadonlyTables, type Tables } from '../../../state/machine/module.ts'
import type { Layer, Usage } from './core/image.ts'
import { fixedVolumePath } from '../../../model/server/volume.ts'
import type { VolumeAccess } from '../../../model/server/volume-access.ts'

export type VolumeRecord = Usage & {
  /** The log index of its creation. A volume that is deleted and created again shares nothing with the first. */
  readonly id: number
  /** The node and placement epoch of the latest claim. */
  readonly node: string | null
  readonly epoch: number
  /** The log index of the claim that may commit, or 0. */
  readonly writer: number
  /** Counts the changes of `layers`. */
  readonly sequence: number
  /** Oldest first. */
  readonly layers: readonly Layer[]
  /** Log time of the last change of the content. */
  readonly changedAt: number | null
  /** Why the writer cannot take checkpoints. */
  readonly problem: VolumeProblem | null
  /** From level 14: where a sandbox shows the volume. It never changes. */
  readonly path?: string
  /** Only in a user's volume: the id of its principal, and the log time of its creation. */
  readonly user?: { readonly principal: string; readonly since: number }
  /**
   * Only in a user's volume, from level 8: how the server was pointed at the volume when it last found its files there.
   * A later definition that differs may not find them.
   */
  readonly access?: VolumeAccess
}

export type VolumeProblem = { readonly isFull: boolean; readonly message: string }

type Named = { readonly name: string }
/** `principal` is set for a user's volume. Only the commands in per-user/state.ts read it. */
export type Creation = Named & Placed & { readonly principal?: string | undefined }
/** Sent from level 14: the path that a volume gets if it has data and no path yet. Null leaves such a volume as it is. */
type Placed = { readonly pathOfData?: string | null }
export type ClaimInput = Creation & { readonly node: string; readonly epoch: number }
type Written = Named & { readonly writer: number }
export type Commit = Written & {
  readonly sequence: number
  /** How many of the oldest layers stay. */
  readonly keep: number
  readonly layer: Layer
  /** Null for a merge of layers, which leaves the content as it is. */
  readonly usage: Usage | null
}
type Replacement = Named & { readonly id: number; readonly layer: Layer; readonly usage: Usage }

const specs = {
  volumes: table<VolumeRecord>(),
  /** The sizes of all layers, by blob key. */
  blobs: table<number>(),
}

export const volumesState = defineModule({
  name: 'volumes',
  level: 3,
  tables: specs,
  commands: {
    /** Returns the id of the volume. */
    create({ tables, index }, input: Creation): number {
      const record = withPath(tables.volumes.get(input.name) ?? emptyVolume(index), input)
      if (record !== tables.volumes.get(input.name)) tables.volumes.set(input.name, record)
      return record.id
    },
    /** Returns the writer's token. */
    claim({ tables, index }, input: ClaimInput): number | 'fenced' {
      const { name, node, epoch } = input
      const record = tables.volumes.get(name) ?? emptyVolume(index)
      if (epoch < record.epoch) return 'fenced'
      tables.volumes.set(name, { ...withPath(record, input), node, epoch, writer: index, problem: null })
      return index
    },
    /** May be repeated after an unknown outcome. */
    commit({ tables, time }, { name, writer, sequence, keep, layer, usage }: Commit): 'done' | 'fenced' {
      const record = tables.volumes.get(name)
      if (record?.writer !== writer) return 'fenced'
      if (record.sequence !== sequence) return record.layers.at(-1)?.key === layer.key ? 'done' : 'fenced'
      const changed = usage && { ...usage, changedAt: time, problem: null }
      setLayers(tables, name, { ...record, ...changed }, [...record.layers.slice(0, keep), layer])
      return 'done'
    },
    /** Replaces the content with an import, and fences the running process. */
    replace({ tables, time }, { name, id, layer, usage }: Replacement): 'done' | 'not-found' {
      const record = tables.volumes.get(name)
      if (record?.id !== id) return 'not-found'
      setLayers(tables, name, { ...record, ...usage, writer: 0, changedAt: time, problem: null }, [layer])
      return 'done'
    },
    report({ tables }, { name, writer, problem }: Written & { problem: VolumeProblem | null }): null {
      const record = tables.volumes.get(name)
      if (record?.writer === writer) tables.volumes.set(name, { ...record, problem })
      return null
    },
    delete({ tables }, { name }: Named): boolean {
      for (const { key } of tables.volumes.get(name)?.layers ?? []) tables.blobs.delete(key)
      return tables.volumes.delete(name)
    },
  },
  // `writer` stays, because the trust rule takes a change of it for a claim by another server.
  onRestore({ tables }) {
    for (const [name, record] of tables.volumes.entries())
      tables.volumes.set(name, { ...record, node: null, problem: null })
  },
})

export function emptyVolume(id: number): VolumeRecord {
  const unclaimed = { node: null, epoch: 0, writer: 0, problem: null }
  return { id, ...unclaimed, sequence: 0, layers: [], bytes: 0, entries: 0, changedAt: null }
}

/** The server may have recorded the node's path in data from before level 14, so such a volume keeps that path. */
export function withPath(record: VolumeRecord, { pathOfData }: Placed): VolumeRecord {
  if (record.path !== undefined || pathOfData === undefined) return record
  const path = record.sequence === 0 ? fixedVolumePath : pathOfData
  return path === null ? record : { ...record, path }
}

/** The part of a claim or a creation that gives a volume its path. A claim names the volume's `directory` on its node. */
export function placed({ featureLevel }: { readonly featureLevel: number }, directory: string | null = null): Placed {
  return featureLevel >= levelOf.volumePaths ? { pathOfData: directory } : {}
}

function setLayers(tables: Tables<typeof specs>, name: string, record: VolumeRecord, layers: readonly Layer[]): void {
  for (const old of record.layers) if (!layers.includes(old)) tables.blobs.delete(old.key)
  for (const { key, bytes } of layers) if (!tables.blobs.has(key)) tables.blobs.set(key, bytes)
  tables.volumes.set(name, { ...record, layers, sequence: record.sequence + 1 })
}

/**
 * The start of a new layer's blob key, in the form `GROUP/TAG-`. The group names the volume. The tag has the only
 * sequence at which the layer can be committed, followed by a random number (`nonce`) that keeps attempts apart.
 */
export function layerPrefix(name: string, { id, sequence }: { id: number; sequence: number }, nonce: number): string {
  return `volume-${name.replace('/', '__')}-${id}/${sequence.toString(16).padStart(10, '0')}${nonce.toString(16).padStart(6, '0')}-`
}

export const nonceLimit = 2 ** 24

/** The volume that a group from `layerPrefix` names, if it still exists. */
export function volumeOfGroup({ volumes }: ReadonlyTables<typeof specs>, group: string): VolumeRecord | undefined {
  const [, name = '', id] = /^volume-(.+)-(\d+)$/.exec(group) ?? []
  // No server's name has two underscores in a row.
  const record = volumes.get(name.replace(/__(?=[^_]+$)/, '/'))
  return record?.id === Number(id) ? record : undefined
}

/** Whether the volume has yet to pass the sequence in this layer's key, so that a commit may still add the layer. */
export function mayBeCommitted(tables: ReadonlyTables<typeof specs>, key: BlobKey): boolean {
  const sequence = Number.parseInt(tagOf(key)?.slice(0, 10) ?? '', 16)
  return sequence >= (volumeOfGroup(tables, groupOf(key))?.sequence ?? Infinity)
}
