/**
 * One account at a personal server: its credentials, and what the server lists for it. Its processes are in the process
 * table like those of any user. It ends with the last of them, or when its credentials change.
 */
import type { Offer } from '../../../model/server/offer.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import type { CapacityClaim, Quota } from '../../../process/pool.ts'
import type { Account, AccountUser } from './accounts.ts'
import type { ConnectionStatus } from './connections.ts'
import { connectEndpoints, type EndpointSet } from './endpoint-set.ts'
import type { ServerProcess } from './server-process.ts'
import type { ServerOptions, ServerUpstreams } from './server-upstreams.ts'

/**
 * Why an account is connected: for a call with this claim on the pool, in advance of a move, or only as a trial of a new
 * version.
 */
export type Purpose = { readonly claim: CapacityClaim } | 'advance' | 'trial'

export class ConnectedAccount {
  readonly account: Account
  readonly purpose: Purpose
  readonly quota: Quota
  readonly upstream: ServerUpstreams | EndpointSet
  /** Those that take calls. */
  readonly processes = new Set<ServerProcess>()
  /** Resolves when it is ready, has failed or is stopped. */
  readonly opened = Promise.withResolvers<void>()
  readonly stopped = Promise.withResolvers<void>()
  phase: 'open' | 'leaving' | 'stopping' = 'open'
  /** The caller of the latest call. */
  caller: AccountUser = {}
  callers = 0
  wasCalled = false
  /** Its listings, after the server's filters. Null until it has been ready. */
  offer: Offer | null = null
  /** Its status, while that is `failed`. */
  failure: ConnectionStatus | null = null
  /** Whether that failure is a start for which the server or the credentials are to blame. */
  hasFailedToStart = false
  /** Why the pool had no capacity for a process. */
  refusal: OperatingError | null = null
  readonly #options: ServerOptions
  /** Monotonic time. */
  #usedAt: number

  constructor(given: Pick<ConnectedAccount, 'account' | 'purpose' | 'quota'>, options: ServerOptions) {
    this.account = given.account
    this.purpose = given.purpose
    this.quota = given.quota
    this.#options = options
    this.#usedAt = options.clock.monotonic()
    this.upstream = connectEndpoints({ ...options, account: this })
  }

  get isConnected(): boolean {
    return this.processes.values().some(({ loop }) => loop.connection !== null)
  }

  /** How long none of its processes has had a call. */
  get unusedMs(): number {
    return this.callers > 0 ? 0 : this.#options.clock.monotonic() - this.#usedAt
  }

  /** Keeps it until the work has ended. */
  async during<Result>(work: () => Promise<Result>): Promise<Result> {
    this.callers += 1
    try {
      return await work()
    } finally {
      this.callers -= 1
      this.#usedAt = this.#options.clock.monotonic()
      this.endIfUnneeded()
    }
  }

  endIfUnneeded(): void {
    if (this.callers === 0 && (this.phase === 'leaving' || this.processes.size === 0)) void this.remove()
  }

  /** It stops once its calls have ended, or with `now` at once. Resolves when no process or socket is left. */
  remove({ now = false } = {}): Promise<void> {
    if (this.phase === 'stopping') return this.stopped.promise
    this.phase = now || this.callers === 0 ? 'stopping' : 'leaving'
    if (this.phase === 'stopping') {
      this.opened.resolve()
      void this.upstream.stop().finally(() => this.stopped.resolve())
    }
    return this.stopped.promise
  }
}
