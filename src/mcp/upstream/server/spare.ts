/**
 * A spare is a process that is started without an owner, so that the next new principal need not wait for a start. It
 * runs only while a user's process does. That shows that users come, and that the spare holds no lock that a user's
 * process needs.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import { callerOwner, keepsSpare, type Owner } from './owners.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'

const spareKey = 'spare'

export class Spare {
  readonly #host: ServerUpstreams
  #isStarting = false

  constructor(host: ServerUpstreams) {
    this.#host = host
  }

  get process(): ServerProcess | undefined {
    return this.#host.options.table.find(spareKey, this.#host)
  }

  /** A user's process has started, or has taken the spare. */
  replenish(beside: ServerProcess): void {
    const host = this.#host
    const { server, latest, version, pool, table } = host.options
    if (beside.key === spareKey || !keepsSpare(latest()) || this.#isStarting) return
    this.#isStarting = true
    void pool.advanceStarts.run(async () => {
      this.#isStarting = false
      if (this.process !== undefined || !host.openProcesses.some(({ pid }) => pid !== null)) return
      // Its links are a principal's, so that its stderr is private.
      const spare = table.use(host, { ...callerOwner(server, spareKey, version), kind: 'spare' }, false, 'free')
      if (!(spare instanceof OperatingError)) await spare.loop.open()
    })
  }

  /**
   * Gives the spare to an owner who has no process. An owner who has written before does not get it, because the spare
   * may have read that user's files before they changed.
   */
  giveTo(owner: Owner): ServerProcess | undefined {
    const { processes, server, table } = this.#host.options
    const spare = owner.home === undefined ? undefined : this.process
    if (spare?.isActive !== true || processes?.has(server.name, owner.key) === true) return undefined
    table.reassign(spare, owner)
    this.replenish(spare)
    return spare
  }

  endIfAlone({ countsClosed = true } = {}): void {
    const { process: spare } = this
    const isOther = (each: ServerProcess): boolean => each !== spare && (countsClosed || each.isActive)
    if (spare !== undefined && !this.#host.openProcesses.some(isOther)) void spare.remove()
  }

  reconfigure(): void {
    const server = this.#host.options.latest()
    if (!keepsSpare(server) || this.#host.openProcesses.length > server.isolatedMax) void this.process?.remove()
  }
}
