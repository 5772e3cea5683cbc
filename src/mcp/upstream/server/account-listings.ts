/**
 * The node cannot connect to a personal server in its own name, so an account has no main connection. The user's own
 * process supplies the account's listings and status. It is an ordinary entry of the process table, so it may end at
 * any time. The last listings then stay valid, and the next call that needs the process starts it again.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import type { Timer } from '../../../std/clock.ts'
import { allLists } from '../listings/listings.ts'
import type { ConnectedAccount, Purpose } from './connected-account.ts'
import type { LoopOptions, Loss } from './connection-loop.ts'
import { ListingSource, type SourceOptions } from './listing-source.ts'
import { accountOwner, type Owner } from './owners.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerUpstreams } from './server-upstreams.ts'

export class AccountListings extends ListingSource {
  /** The owner of the user's own process. */
  readonly owner: Owner
  readonly #options: SourceOptions
  readonly #host: ServerUpstreams
  readonly #account: ConnectedAccount
  #isKept = false
  #retry: Timer | null = null

  constructor(host: ServerUpstreams, account: ConnectedAccount, options: SourceOptions) {
    super(options)
    this.owner = accountOwner(options, account)
    this.#options = options
    this.#host = host
    this.#account = account
  }

  /** The health of the user's process is that of the account. */
  get loopOptions(): Pick<LoopOptions, 'health' | 'putOff'> {
    return {
      health: { otherCalls: this.#options.otherCalls, changed: (reason) => this.report({ reason }) },
      putOff: (reason, wait) => {
        if (this.status.status === 'starting') this.report({ reason, wait })
      },
    }
  }

  open(): void {
    void this.#start(this.#account.purpose)
  }

  close(): void {
    this.untrack()
    this.#retry?.cancel()
    this.status = this.closedStatus(this.status.offer)
  }

  async stop(): Promise<void> {
    this.stopped.abort()
    this.close()
  }

  /** The user's calls are about to come, so the process must run, and must not go on standby. */
  keep(): Promise<OperatingError | null> {
    this.#isKept = true
    return this.#start('advance')
  }

  /** Where each session has a process, a user with one session should need only one. */
  standBy(): readonly Promise<void>[] {
    const process = this.#process
    if (process?.isActive && process.isUnused && this.mayStandBy && !this.#isKept) {
      this.untrack()
      process.disconnect()
    }
    return process?.loop.exits ?? []
  }

  relist(): void {
    this.markStale(allLists)
    if (this.status.status === 'ready' && this.tracker === null) void this.#start('advance')
  }

  /** After a failed status, the account's next call connects it again from the start, which is the test. */
  verify(): void {
    if (this.status.status !== 'ready') return
    this.#account.hasFailedToStart = false
    this.report({ status: 'failed', reason: `server ${this.#options.server.name} did not start for a client` })
  }

  /** The user's process has ended, or has failed to start. */
  lost(process: ServerProcess, { reason, cause, wait, wasReady, wasSpawned, isRenewable }: Loss): void {
    if ((this.#process ?? process) !== process) return
    const { log, latest, isEndpoint } = this.#options
    this.untrack()
    log.warn('upstream-ended', { reason })
    // Calls must leave an endpoint that is down. Otherwise only a failed start matters, and only while nothing runs.
    const isServing = this.status.status === 'ready' && (wasReady || this.#host.openProcesses.some(isActive))
    if (isRenewable || (isServing && !isEndpoint)) return
    // A volume that could not be claimed says nothing about the server or the account.
    this.#account.hasFailedToStart = !wasReady && (wasSpawned || !hasUserVolumes(latest()))
    this.report({ status: 'failed', reason, cause, wait })
  }

  /** The user's process has left the table, and stops now. */
  stopping(): void {
    if (this.#process !== undefined) return
    this.untrack()
    if (this.status.status === 'ready') return
    this.#retryLater()
    if (this.status.status === 'starting')
      this.report({ status: 'failed', reason: `server ${this.#options.server.name} was stopped` })
  }

  get #process(): ServerProcess | undefined {
    return this.#options.table.find(this.owner.key, this.#host)
  }

  #start(purpose: Purpose): Promise<OperatingError | null> {
    const { table } = this.#options
    const process =
      typeof purpose === 'object'
        ? table.useForCall(this.#host, this.owner, true, purpose.claim)
        : table.useIfFree(this.#host, this.owner, purpose === 'trial' ? 'trial' : 'free')
    if (!(process instanceof OperatingError)) return process.during(() => process.loop.open())
    this.#account.refusal ??= process
    if (this.status.status !== 'ready') {
      this.#retryLater()
      this.report({ status: 'failed', reason: process.message })
    }
    return Promise.resolve(process)
  }

  /** No call goes to an endpoint that is not ready, so it has to come back by itself. */
  #retryLater(): void {
    const { clock, limits, isEndpoint } = this.#options
    if (!isEndpoint || this.#host.isStopped) return
    this.#retry?.cancel()
    this.#retry = clock.after(limits.isolatedRetryAfterMs, () => void this.#start('advance'))
  }
}

const isActive = (process: ServerProcess): boolean => process.isActive
