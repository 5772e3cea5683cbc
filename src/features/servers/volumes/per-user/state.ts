/**
 * The replicated records of users' volumes, by `SERVER/OWNER`. The owner is the key of the user's credential. The
 * records and most commands are those of servers' volumes (../state.ts).
 *
 * A node claims a volume before it writes to it, and each claim has a number, its epoch. A server's volume gets that
 * from the server's placement. Here, a new claim must name the epoch after the last one. So if two nodes have seen the
 * same record, only one succeeds.
 */
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import type { ServerName } from '../../../../model/ids.ts'
import type { HandOverMethod } from '../hand-over.ts'
import { emptyVolume, volumesState, withPath, type Creation, type VolumeRecord } from '../state.ts'
import type { ApplyContext, StateModule } from '../../../../state/machine/module.ts'
import type { Layer, Usage } from '../core/image.ts'
import type { VolumeAccess } from '../../../../model/server/volume-access.ts'

export const userVolumesMax = 100_000

/** Asks a node to end the user's process, and to store its files. `epoch` is that of the claim which is to follow. */
export const releaseUserVolume: HandOverMethod<{ name: string; epoch: number }> = { name: 'user-volumes.release' }

type Specs = typeof volumesState.tables
type Checkpoint = Pick<VolumeRecord, 'id' | 'sequence'> & { readonly name: string }

/** `layer` holds the files of both volumes. `isWhole` says that none of the first is missing from it. */
type Transfer = {
  readonly from: Checkpoint
  readonly to: Checkpoint
  readonly layer: Layer
  readonly usage: Usage
  readonly isWhole: boolean
}

/** Returns false if either volume has changed since it was read. */
function transfer(context: ApplyContext<Specs>, { from, to, layer, usage, isWhole }: Transfer): boolean {
  const isCurrent = ({ name, id, sequence }: Checkpoint): boolean => {
    const record = context.tables.volumes.get(name)
    return record?.id === id && record.sequence === sequence
  }
  if (!isCurrent(from) || !isCurrent(to)) return false
  volumesState.commands.replace(context, { ...to, layer, usage })
  if (isWhole) volumesState.commands.delete(context, from)
  return true
}

type AccessReport = { readonly name: string; readonly writer: number; readonly access: VolumeAccess }

function setAccess({ tables }: ApplyContext<Specs>, { name, writer, access }: AccessReport): null {
  const record = tables.volumes.get(name)
  if (record?.writer === writer) tables.volumes.set(name, { ...record, access })
  return null
}

type Commands = typeof volumesState.commands & { transfer: typeof transfer; setAccess: typeof setAccess }

export const userVolumesState: StateModule<Specs, Commands> = {
  ...volumesState,
  name: 'user-volumes',
  level: levelOf.userVolumes,
  commandLevels: { transfer: levelOf.keptFiles, setAccess: levelOf.volumeAccess },
  commands: {
    ...volumesState.commands,
    transfer,
    setAccess,
    create(context, input) {
      const { volumes } = context.tables
      const record = volumes.get(input.name) ?? emptyUserVolume(context, input)
      volumes.set(input.name, withPath(record, input))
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
      tables.volumes.set(name, { ...withPath(record, input), node, epoch, writer: index, problem: null })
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
