import type { NodeId } from '../../../model/ids.ts'
import type { RateLimit } from '../../../model/server/rate-limit.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { SlidingWindow, type Permits } from './core/sliding-window.ts'

/**
 * Cluster-wide rate limits without Raft. One reachable node, chosen by rendezvous hashing, counts for each subject. The
 * others lease permits from it in batches. All unused permits together stay below 5 % of the limit, which bounds the
 * error.
 */
export class RateLimiter {
  readonly #options: RateLimiterOptions
  readonly #accounts = new Map<string, Account>()
  #sweepAtSize = sweepSizeMin

  constructor(options: RateLimiterOptions) {
    this.#options = options
    options.rpc.handle(leasePermits, (request) => this.#grant(request))
  }

  /** Takes one permit. Returns 0 on success, and otherwise the milliseconds until a retry can succeed. */
  take(subject: string, limit: RateLimit): number | Promise<number> {
    const account = this.#account(subject, limit)
    if (account.permits > 0) {
      account.permits -= 1
      return 0
    }
    const waitMs = account.exhaustedUntil - this.#options.clock.monotonic()
    if (waitMs > 0) return Math.ceil(waitMs)
    return new Promise((resolve) => {
      if (account.waiting.push(resolve) === 1) void this.#refill(account, subject, limit)
    })
  }

  /** Returns a permit that was taken for a request that did not run. */
  refund(subject: string, limit: RateLimit): void {
    this.#account(subject, limit).permits += 1
  }

  async #refill(account: Account, subject: string, limit: RateLimit): Promise<void> {
    while (account.waiting.length > 0) {
      const spare = Math.floor((limit.requests * spareShare) / this.#members().length)
      const { granted, retryAfterMs } = await this.#lease({ subject, limit, count: account.waiting.length + spare })
      const admitted = account.waiting.splice(0, granted)
      account.permits += granted - admitted.length
      account.exhaustedUntil = this.#options.clock.monotonic() + retryAfterMs
      for (const resolve of admitted) resolve(0)
      if (retryAfterMs > 0) for (const resolve of account.waiting.splice(0)) resolve(retryAfterMs)
    }
  }

  async #lease(request: LeaseRequest): Promise<Permits> {
    const { node, rpc } = this.#options
    const rank = (each: NodeId): string => sha256Hex(`${each} ${request.subject}`)
    const counter = this.#reachable().reduce((best, each) => (rank(each) > rank(best) ? each : best))
    if (counter === node) return this.#grant(request)
    try {
      return await rpc.request(counter, leasePermits, request, { timeoutMs: leaseTimeoutMs })
    } catch {
      return this.#grant(request, [node])
    }
  }

  /** The side with the quorum may use the whole limit, however many members are down. Another side gets its share. */
  #grant({ subject, limit, count }: LeaseRequest, side = this.#reachable()): Permits {
    const voters = this.#options.voters()
    const hasQuorum = voters.filter((voter) => side.includes(voter)).length > voters.length / 2
    const requests = hasQuorum ? limit.requests : Math.ceil((limit.requests * side.length) / this.#members().length)
    const { window } = this.#account(subject, limit)
    const permits = window.take(count, { ...limit, requests }, this.#options.clock.monotonic())
    // The whole limit may be available again long before the window moves on.
    return hasQuorum ? permits : { ...permits, retryAfterMs: Math.min(permits.retryAfterMs, minorityRetryMs) }
  }

  #members(): NodeId[] {
    return [...new Set([this.#options.node, ...this.#options.members()])]
  }

  #reachable(): NodeId[] {
    return this.#members().filter((each) => each === this.#options.node || this.#options.isReachable(each))
  }

  #account(subject: string, { requests, perMs }: RateLimit): Account {
    const key = `${requests}/${perMs} ${subject}`
    const now = this.#options.clock.monotonic()
    let account = this.#accounts.get(key)
    if (account === undefined) {
      if (this.#accounts.size >= this.#sweepAtSize) this.#sweep(now)
      account = { permits: 0, exhaustedUntil: 0, waiting: [], window: new SlidingWindow(), idleAt: 0 }
      this.#accounts.set(key, account)
    }
    account.idleAt = now + perMs
    return account
  }

  #sweep(now: number): void {
    for (const [key, { idleAt }] of this.#accounts) if (idleAt < now) this.#accounts.delete(key)
    this.#sweepAtSize = Math.max(sweepSizeMin, 2 * this.#accounts.size)
  }
}

export type RateLimiterOptions = {
  readonly node: NodeId
  readonly members: () => readonly NodeId[]
  readonly voters: () => readonly NodeId[]
  readonly isReachable: (node: NodeId) => boolean
  readonly rpc: Rpc
  readonly clock: Pick<Clock, 'monotonic'>
}

type Account = {
  /** Leased and not yet used. */
  permits: number
  exhaustedUntil: number
  idleAt: number
  readonly waiting: ((retryAfterMs: number) => void)[]
  /** Used while this node counts for the subject. */
  readonly window: SlidingWindow
}

type LeaseRequest = { readonly subject: string; readonly limit: RateLimit; readonly count: number }

const leasePermits: RpcMethod<LeaseRequest, Permits> = { name: 'access.lease-permits' }
const spareShare = 0.05
/**
 * Counting locally admits requests beyond the limit, so a slow counter is waited for. A dead one loses its link sooner.
 */
const leaseTimeoutMs = 10_000
const minorityRetryMs = 5000
const sweepSizeMin = 1024
