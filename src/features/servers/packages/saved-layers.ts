/**
 * A server without a volume may save files in its unpacked copy of a package. This file lets the inventory of users'
 * files treat those copies like other storage: list them, delete them, and move their files to another user or server.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { KeepingLimits } from './views.ts'
import { isBase, type Copy } from './copies.ts'
import { launchOf, type LaunchPorts, type PreparedLaunch, type Runnable } from './launch.ts'

type Ports = {
  readonly copies: LaunchPorts['copies']
  readonly prepare: (server: ConfiguredServer, runnable: Runnable) => Promise<PreparedLaunch>
  /** Null unless this node could start the definition now. */
  readonly runnableOf: (server: ConfiguredServer) => Promise<Runnable | null>
  readonly keepingLimits: SavedLayers['keepingLimits']
}

export class SavedLayers {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Leaves out the copies in which no call runs: spares, bases, and those that only list an account's tools. */
  all(): Copy[] {
    return this.#ports.copies
      .all()
      .filter(({ launch, account }) => !launch.startsWith('spare-') && !isBase(account) && !account?.endsWith('+lists'))
  }

  async hasSavedFiles(directory: string): Promise<boolean> {
    return (await this.savedFiles(directory, 1)).length > 0
  }

  async savedFiles(directory: string, countMax: number): Promise<string[]> {
    const { copies } = this.#ports
    return copies.has(directory) ? copies.strayFiles(directory, countMax) : []
  }

  async isUsedBy({ packageId, launch }: Copy, server: ConfiguredServer): Promise<boolean> {
    if (packageId !== server.packageId) return false
    const runnable = await this.#ports.runnableOf(server)
    return runnable !== null && launchOf(server, runnable) === launch
  }

  /** Undefined unless a server with a volume runs in the copy, or did so until it was disabled. */
  keepingLimits(copy: Copy): Promise<KeepingLimits | undefined> {
    return this.#ports.keepingLimits(copy)
  }

  remove({ directory }: Copy): Promise<void> {
    return this.#ports.copies.remove(directory)
  }

  /** `present` is the server's present definition, if it has one. */
  async giveToUser(copy: Copy, account: string, present: ConfiguredServer | undefined): Promise<void> {
    const { copies } = this.#ports
    const target = copies.at({ ...copy, account })
    if (copies.has(target)) return copies.moveWritten(copy.directory, target)
    if (copies.tryRename(copy.directory, target)) return
    if (present !== undefined && (await this.isUsedBy(copy, present)))
      return this.giveToServer({ ...copy, account }, present)
    throw new OperatingError('conflict', 'they belong to an earlier version or a removed server; bring that back first')
  }

  async giveToServer({ directory, account }: Copy, server: ConfiguredServer): Promise<void> {
    const { copies, runnableOf, prepare } = this.#ports
    const runnable = await runnableOf(server)
    if (runnable === null)
      throw new OperatingError('conflict', "the server's package is not installed for this node yet")
    const { copyFor } = await prepare(server, runnable)
    await copies.moveWritten(directory, await copyFor(account))
  }
}
