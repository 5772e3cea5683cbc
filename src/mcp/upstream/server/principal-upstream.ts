import type { Offer } from '../../../model/offer.ts'
import type { RequestContext } from '../../../model/principal.ts'
import { deferred } from '../../../std/deferred.ts'
import type { Mask } from '../mask.ts'
import type { Account } from './accounts.ts'
import { EndpointSet } from './endpoint-set.ts'
import { ServerUpstreams, type ServerOptions } from './server-upstreams.ts'
import type { ConnectionStatus } from './connections.ts'

/** One principal's copy of a personal server on this node, with its own shared and per-session connections. */
export class PrincipalUpstream {
  readonly account: Account
  readonly upstream: ServerUpstreams | EndpointSet
  readonly mask: Mask
  /** That of the latest call. */
  context: RequestContext | undefined
  /** The calls that use the connection or wait for it to open. */
  callers = 0
  /** Monotonic time. */
  usedAt: number
  /** Its listings, after the server's filters. Null until it has been ready. */
  offer: Offer | null = null
  /** Why it never became ready. */
  failure: string | null = null
  readonly #events: PrincipalUpstreamEvents
  readonly #opened = deferred<void>()
  readonly #closed = deferred<void>()
  #isLeaving = false
  #isStopped = false

  constructor(account: Account, options: ServerOptions, events: PrincipalUpstreamEvents) {
    this.account = account
    this.mask = options.mask
    this.usedAt = options.clock.monotonic()
    this.#events = events
    const Upstream = options.server.endpoints.length > 1 ? EndpointSet : ServerUpstreams
    this.upstream = new Upstream({ ...options, reconnects: true, onStatus: (status) => this.#onStatus(status) })
  }

  /** Resolves when it is ready, has failed or is stopped. */
  get opened(): Promise<void> {
    return this.#opened.promise
  }

  get closed(): Promise<void> {
    return this.#closed.promise
  }

  /** Its share of `isolatedMax`. */
  get weight(): number {
    return Math.max(1, this.upstream.perSessionCount)
  }

  start(): void {
    if (!this.#isStopped) this.upstream.open()
  }

  callEnded(now: number): void {
    this.callers -= 1
    this.usedAt = now
    if (this.#isLeaving) this.leave()
  }

  /** Stops once the calls in flight have ended. */
  leave(): void {
    this.#isLeaving = true
    if (this.callers === 0) void this.stop()
  }

  stop(): Promise<void> {
    if (!this.#isStopped) void this.upstream.stop().finally(() => this.#closed.resolve())
    this.#isStopped = true
    this.#opened.resolve()
    return this.closed
  }

  #onStatus({ status, reason, offer }: ConnectionStatus): void {
    if (this.#isStopped || status === 'starting') return
    if (status === 'ready' && offer !== null && offer !== this.offer) {
      this.offer = offer
      this.#events.listed(this)
    } else if (this.offer === null) {
      this.failure = reason
      this.#events.failed(this)
    }
    this.#opened.resolve()
  }
}

export type PrincipalUpstreamEvents = {
  listed(upstream: PrincipalUpstream): void
  /** Its first start has failed. */
  failed(upstream: PrincipalUpstream): void
}
