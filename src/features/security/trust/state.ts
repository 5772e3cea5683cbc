/**
 * What the trust rule must remember: who may give the name or the volume of a removed server to a new one, since the
 * server's history goes with it; the names that protected servers have served; and which of them an operator has
 * disabled.
 */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../state/machine/module.ts'
import { sha256Hex } from '../../../std/hash.ts'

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

/** For the volume of a server's only user. A server's name has no slash. */
export const userVolumeHeirKey = (server: string): string => `${server}/`
export const serverOfHeirKey = (key: string): string => key.replace(/\/$/, '')

export const reservedNamesMax = 10_000

const servedNamesMax = { ofServer: 20_000, inAll: 200_000 }

/** A name at one endpoint. It is a digest, because a personal server's lists are private to each user. */
export const servedNameOf = (path: string, list: string, name: string): string =>
  sha256Hex(`${path} ${list} ${name}`).slice(0, 32)
export const servedNameKey = (server: string, served: string): string => `${server} ${served}`

export const trustState = defineModule({
  name: 'trust',
  level: 4,
  tables: {
    /** By the server's name, or by `userVolumeHeirKey`. */
    volumeHeirs: table<VolumeHeir>(),
    /** The heirs of each name. */
    reservedNames: table<readonly string[]>(),
    /** By `servedNameKey`. */
    servedNames: table<true>(),
    /**
     * The protected servers that were last disabled by a principal who may not widen access to
     * them.
     */
    disabledByOperator: table<true>(),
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
    serveNames({ tables: { servedNames } }, { server, names }: { server: string; names: readonly string[] }) {
      const keys = names.map((name) => servedNameKey(server, name)).filter((key) => !servedNames.has(key))
      const own = servedNames.keys({ prefix: servedNameKey(server, '') }).length
      const namesLeft = Math.min(servedNamesMax.ofServer - own, servedNamesMax.inAll - servedNames.size)
      for (const key of keys.slice(0, Math.max(0, namesLeft))) servedNames.set(key, true)
      return keys.length <= namesLeft ? 'done' : 'full'
    },
    /** Returns how many there were. */
    freeNames({ tables: { servedNames } }, server: string): number {
      const { size } = servedNames
      servedNames.clear({ prefix: servedNameKey(server, '') })
      return size - servedNames.size
    },
    setDisabledByOperator({ tables }, { name, isOperator }: { name: string; isOperator: boolean }) {
      if (isOperator) tables.disabledByOperator.set(name, true)
      else tables.disabledByOperator.delete(name)
      return null
    },
  },
  commandLevels: {
    reserveName: 5,
    serveNames: levelOf.protectedNames,
    freeNames: levelOf.protectedNames,
    setDisabledByOperator: levelOf.protectedNames,
  },
})
