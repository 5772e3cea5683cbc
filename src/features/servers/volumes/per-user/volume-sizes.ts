/** Follows the records of users' volumes, and enforces `volume.totalBytesMax` on their sum for each server. */
import { sizeText } from '../../../../std/text/bytes.ts'
import { raiseCommand } from '../core/image.ts'
import { readUserVolumeKey } from './state.ts'
import type { UserVolumesOptions } from './user-volumes.ts'

type Options = Pick<UserVolumesOptions, 'state' | 'definitionOf'>

export class VolumeSizes {
  readonly #options: Options
  /** The writer and the size of every volume in the cluster, as last seen. */
  readonly #records = new Map<string, { readonly writer: number; readonly bytes: number }>()
  readonly #bytesByServer = new Map<string, number>()

  constructor(options: Options) {
    this.#options = options
    for (const name of options.state.tables.volumes.keys()) this.follow(name)
  }

  /** Reads the record again, and returns whether its writer has changed. */
  follow(name: string): boolean {
    const [before, after] = [this.#records.get(name), this.#options.state.tables.volumes.get(name)]
    const { server } = readUserVolumeKey(name)
    const total = (this.#bytesByServer.get(server) ?? 0) + (after?.bytes ?? 0) - (before?.bytes ?? 0)
    if (total === 0) this.#bytesByServer.delete(server)
    else this.#bytesByServer.set(server, total)
    if (after === undefined) this.#records.delete(name)
    else this.#records.set(name, after)
    return before?.writer !== after?.writer
  }

  /** Checkpoints that are read at the same time may exceed the limit together. */
  refuseGrowth(name: string, bytes: number): string | null {
    const { server } = readUserVolumeKey(name)
    const { totalBytesMax = Infinity } = this.#options.definitionOf(server)?.volume ?? {}
    const others = (this.#bytesByServer.get(server) ?? 0) - (this.#records.get(name)?.bytes ?? 0)
    if (others + bytes <= totalBytesMax) return null
    return `the volumes of all users of server ${server} would exceed ${sizeText(totalBytesMax)}; delete files through the server, or ask an admin to run ${raiseCommand(server, 'totalBytesMax', 2 * (others + bytes))}`
  }
}
