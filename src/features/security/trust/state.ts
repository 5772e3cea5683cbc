/** Who may give the volume of a removed server to a new one. The server's history, which says what it saw, goes with it. */
import { defineModule, table } from '../../../state/machine/module.ts'

type VolumeHeir = {
  /** The volume's `writer` at the removal. The record is void once another server has claimed the volume. */
  readonly writer: number
  /** The only principal besides admins, or null if the server saw no secrets. */
  readonly only: string | null
}

type Bequest = {
  readonly name: string
  /** Null leaves the volume to admins. */
  readonly heir: VolumeHeir | null
  /** Records of volumes that have been deleted. */
  readonly outdated: readonly string[]
}

export const trustState = defineModule({
  name: 'trust',
  level: 4,
  tables: { volumeHeirs: table<VolumeHeir>() },
  commands: {
    setVolumeHeir({ tables }, { name, heir, outdated }: Bequest) {
      for (const each of [name, ...outdated]) tables.volumeHeirs.delete(each)
      if (heir !== null) tables.volumeHeirs.set(name, heir)
      return null
    },
  },
})
