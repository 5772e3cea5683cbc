/**
 * The replicated records of users' volumes, by `SERVER/OWNER`. The owner is the key of the user's credential. The records and most
 * commands are those of servers' volumes. No placement gives out epochs here, so a claim must name the epoch after the last one, and
 * of two nodes that have seen the same record only one succeeds.
 */
import { levelOf } from '../../../../model/feature-level.ts'
import type { ServerName } from '../../../../model/ids.ts'
import type { HandOverMethod } from '../hand-over.ts'
import { emptyVolume, volumesState, type Creation, type VolumeRecord } from '../state.ts'

export const userVolumesMax = 100_000

/** Asks a node to end the user's process, and to store its files. `epoch` is that of the claim which is to follow. */
export const releaseUserVolume: HandOverMethod<{ name: string; epoch: number }> = { name: 'user-volumes.release' }

export const userVolumesState: typeof volumesState = {
  ...volumesState,
  name: 'user-volumes',
  level: levelOf.userVolumes,
  commands: {
    ...volumesState.commands,
    create(context, input) {
      const { volumes } = context.tables
      const record = volumes.get(input.name) ?? emptyUserVolume(context, input)
      volumes.set(input.name, record)
      return record.id
    },
    /** The node of the last claim may repeat its epoch. */
    claim(context, input) {
      const { tables, index } = context
      const { name, node, epoch } = input
      const record = tables.volumes.get(name) ?? emptyUserVolume(context, input)
      if (epoch !== record.epoch + 1 && (epoch !== record.epoch || node !== record.node)) return 'fenced'
      // Only a volume that exists has a known principal, and a repeated claim must not bring a deleted one back.
      if (input.principal === undefined && !tables.volumes.has(name)) return 'fenced'
      tables.volumes.set(name, { ...record, node, epoch, writer: index, problem: null })
      return index
    },
  },
}

/** Stands in place of an owner in the name of a directory that is not stored. */
export const scratchPrefix = 'scratch-'

export function userVolumeKey(server: string, owner: string): string {
  return `${server}/${owner}`
}

export function readUserVolumeKey(key: string): { readonly server: ServerName; readonly owner: string } {
  const at = key.indexOf('/')
  return { server: key.slice(0, at) as ServerName, owner: key.slice(at + 1) }
}

function emptyUserVolume({ index, time }: { index: number; time: number }, { principal = '' }: Creation): VolumeRecord {
  return { ...emptyVolume(index), user: { principal, since: time } }
}
