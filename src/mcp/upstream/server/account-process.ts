/**
 * One account's connection to a personal server. It has its own listings, and is the parent of the processes of its
 * clients.
 */
import type { SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/server/offer.ts'
import type { Quota } from '../../../process/pool.ts'
import { PooledProcess, type Loss } from '../../../process/pooled-process.ts'
import type { Call } from '../../calls/call.ts'
import { dependsOnState } from '../connection/lost-state.ts'
import type { Account, AccountUser } from './accounts.ts'
import type { ConnectionStatus } from './connections.ts'
import { connectEndpoints, type EndpointSet } from './endpoint-set.ts'
import type { KnownUser } from './owners.ts'
import { ServerUpstreams, type ServerOptions } from './server-upstreams.ts'

export class AccountProcess extends PooledProcess {
  /** The sessions that have called it. */
  readonly sessions = new Set<SessionId>()
  readonly account: Account
  readonly upstream: ServerUpstreams | EndpointSet
  /** Resolves when it is ready, has failed or is stopped. */
  readonly opened = Promise.withResolvers<void>()
  /** The caller of the latest call. */
  caller: AccountUser = {}
  /** Its listings, after the server's filters. Null until it has been ready. */
  offer: Offer | null = null
  /** Why it never became ready. */
  failure: ConnectionStatus | null = null
  wasCalled = false
  readonly #options: ServerOptions
  #isWritten = false

  constructor(account: Account, quota: Quota, options: ServerOptions) {
    super(account.id, { pool: options.pool, quota })
    this.account = account
    this.#options = options
    this.upstream = connectEndpoints({ ...options, account: this })
  }

  get isActive(): boolean {
    return this.upstream instanceof ServerUpstreams ? this.upstream.main.isActive : this.phase !== 'stopping'
  }

  get pid(): number | null {
    return this.upstream instanceof ServerUpstreams ? (this.upstream.main.loop.connection?.pid ?? null) : null
  }

  get loss(): Loss {
    if (this.upstream.holdsState) return 'subscriptions'
    return this.wasCalled && !this.#isWritten ? 'start' : 'state'
  }

  /** Null unless it has connected, or a call waits for that. */
  get user(): KnownUser | null {
    const { key, account, idleMs } = this
    return this.offer === null && idleMs !== null ? null : { key, principal: account.principal, idleMs }
  }

  note(call: Call): void {
    const { upstream } = this
    this.caller = { context: call.context, forwardedHeaders: call.forwardedHeaders }
    this.wasCalled = true
    if (call.origin !== null) this.sessions.add(call.origin.session)
    this.#isWritten ||= dependsOnState(call) && (!(upstream instanceof ServerUpstreams) || upstream.mayWrite(call))
  }

  open(): void {
    const exits = this.#options.pool.awaitedExits(this)
    void Promise.all(exits).then(() => this.phase === 'stopping' || this.upstream.open())
  }

  protected keptMs(unusedMs: number): number {
    const { link, timeoutMaxMs } = this.#options.latest()
    // A task may still be running until `timeoutMaxMs` after its call.
    const idleMs = Math.max(link.kind === 'stdio' ? processIdleMs : httpIdleMs, timeoutMaxMs)
    return this.upstream.holdsState ? idleMs : idleMs - unusedMs
  }

  protected onRemoved(): void {
    this.#options.table.delete(this)
  }

  protected close(): Promise<void> {
    this.opened.resolve()
    return this.upstream.stop()
  }
}

const httpIdleMs = 1_800_000
/** This is long, because ending a process loses its state, and fails a call to report that. */
const processIdleMs = 86_400_000
