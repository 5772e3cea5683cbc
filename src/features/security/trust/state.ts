/** Who may give the name or the volume of a removed server to a new one. The server's history, which says what it saw, goes with it. */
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

/** `heirs` may add a server of that name, besides admins. Null frees the name. */
type Reservation = { readonly name: string; readonly heirs: readonly string[] | null }

export const reservedNamesMax = 10_000

export const trustState = defineModule({
  name: 'trust',
  level: 4,
  tables: {
    volumeHeirs: table<VolumeHeir>(),
    /** Level 5. The heirs of each name. */
    reservedNames: table<readonly string[]>(),
  },
  commands: {
    setVolumeHeir({ tables }, { name, heir, outdated }: Bequest) {
      for (const each of [name, ...outdated]) tables.volumeHeirs.delete(each)
      if (heir !== null) tables.volumeHeirs.set(name, heir)
      return null
    },
    reserveName({ tables }, { name, heirs }: Reservation) {
      if (heirs === null) tables.reservedNames.delete(name)
      else tables.reservedNames.set(name, heirs)
      return null
    },
  },
  commandLevels: { reserveName: 5 },
})
