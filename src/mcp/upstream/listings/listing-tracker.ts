import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import type { Log } from '../../../std/log/log.ts'
import { within } from '../../../std/within.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { trailOf, withTrail, type Trail } from '../../protocol/cluster-trail.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import type { LinkSource } from '../connection/link.ts'
import { declares } from '../connection/handshake.ts'
import { doubledDelay } from '../../../std/backoff.ts'
import { allLists, capabilityOf, composeListings, fetchList } from './listings.ts'
import type { FetchedList, ListKind, ListReply, ListSource } from './listings.ts'

/**
 * Keeps the lists of one connection up to date. Each list is fetched on its own, so one that fails or hangs does not
 * affect the others; it keeps its previous entries and is retried.
 */
export type ListingTrackerOptions = ListSource &
  Pick<LinkSource, 'sharedTools'> & {
    readonly log: Log
    readonly clock: Clock
    /** A remote server can be redeployed without notice, so its change notifications are not enough. */
    readonly isRemote: boolean
    /** Called for each page that comes from a Quorate cluster. Throws an OperatingError to refuse it. Returns the trail for the offer. */
    checkTrail(trail: Trail): Trail
    /** Called for each change after `start`. */
    changed(offer: Offer): void
  }

/** Connections that share their tools list nothing else, so they share one offer too. */
const sharedOffers = new WeakMap<FetchedList, ReturnType<typeof composeListings>>()

export class ListingTracker {
  readonly #options: ListingTrackerOptions
  readonly #lists = new Map<ListKind, FetchedList>()
  /** Lists that are due, each with the completion of its next fetch. */
  readonly #stale = new Map<ListKind, PromiseWithResolvers<void>>()
  readonly #fetching = new Map<ListKind, Promise<void>>()
  /** The next poll or retry of each list. */
  readonly #polls = new Map<ListKind, { readonly timer: Timer; readonly failures: number }>()
  readonly #ended = new AbortController()
  #declared: readonly ListKind[] = []
  #tracked: readonly ListKind[] = []
  #polled: readonly ListKind[] = []
  #reported: readonly string[] = []
  #offer: Offer | null = null
  /** That of the latest page. */
  #trail: Trail = []
  #timer: Timer | null = null
  /** The monotonic time at which the full burst of `relistsMax` fetches is allowed again. */
  #burstAtMs = -Infinity
  #refreshedAtMs = -Infinity

  constructor(options: ListingTrackerOptions) {
    this.#options = options
  }

  /** Rejects with an OperatingError if the tools cannot be listed and the server has nothing else to serve. */
  async start(initialize: JsonText): Promise<Offer> {
    const { clock, limits, isRemote } = this.#options
    this.#declared = allLists.filter((kind) => declares(initialize, capabilityOf(kind)))
    // Minimal servers often declare nothing, and the official client lists their tools anyway.
    const declaresNothing = Object.keys(parseObject(initialize)?.['capabilities'] ?? {}).length === 0
    this.#tracked = declaresNothing ? ['tools'] : this.#declared
    this.#polled = this.#tracked.filter(
      (kind) => isRemote || jsonScalarAt(initialize, 'capabilities', capabilityOf(kind), 'listChanged') !== true,
    )
    const fetched = Promise.all(this.#tracked.map((kind) => this.#fetch(kind)))
    if (this.#declared.includes('tools')) await this.#fetching.get('tools')
    if (this.#fetching.size > 0) await within(fetched, { clock, ms: limits.listGraceMs, cancelled: this.#ended.signal })
    const failure = this.#lists.get('tools')?.failure
    if (failure && [...this.#lists.values()].every(({ entries }) => entries.length === 0)) throw failure
    this.#offer = this.#compose(initialize)
    this.#schedule()
    return this.#offer
  }

  /** The current reasons why lists are incomplete or out of date. */
  get listProblems(): readonly string[] {
    return this.#reported
  }

  markStale(kinds: readonly ListKind[]): void {
    if (this.#ended.signal.aborted) return
    for (const kind of kinds)
      if (this.#tracked.includes(kind) && !this.#stale.has(kind)) this.#stale.set(kind, Promise.withResolvers())
    this.#schedule()
  }

  /**
   * Fetches a list now because a client named an unknown entry, even from a server that promises notifications: some
   * never send them. Rate-limited, since any client can trigger it.
   */
  async refresh(kind: ListKind): Promise<void> {
    const { clock, limits } = this.#options
    const isAllowed = clock.monotonic() - this.#refreshedAtMs >= limits.refreshEveryMs
    if (this.#fetching.has(kind) || !this.#tracked.includes(kind) || !isAllowed) return this.#fetching.get(kind)
    this.#refreshedAtMs = clock.monotonic()
    return this.#fetch(kind)
  }

  /** Resolves when every change announced so far has been fetched, or the connection has ended. */
  async settled(): Promise<void> {
    await Promise.all([...this.#fetching.values(), ...[...this.#stale.values()].map(({ promise }) => promise)])
  }

  end(): void {
    this.#ended.abort()
    this.#timer?.cancel()
    for (const { timer } of this.#polls.values()) timer.cancel()
    for (const due of this.#stale.values()) due.resolve()
  }

  #due(): readonly ListKind[] {
    return [...this.#stale.keys()].filter((kind) => !this.#fetching.has(kind))
  }

  #schedule(): void {
    if (this.#offer === null || this.#timer !== null || this.#ended.signal.aborted || this.#due().length === 0) return
    const { clock, limits } = this.#options
    const { relistDelayMs, relistEveryMs, relistsMax } = limits
    const allowedAtMs = this.#burstAtMs - (relistsMax - 1) * relistEveryMs
    this.#timer = clock.after(Math.max(relistDelayMs, allowedAtMs - clock.monotonic()), () => {
      this.#timer = null
      this.#burstAtMs = Math.max(this.#burstAtMs, clock.monotonic()) + relistEveryMs
      for (const kind of this.#due()) void this.#fetch(kind)
    })
  }

  #fetch(kind: ListKind): Promise<void> {
    const done = this.#stale.get(kind) ?? Promise.withResolvers<void>()
    this.#stale.delete(kind)
    this.#fetching.set(kind, done.promise)
    const source: ListSource = { ...this.#options, ask: (method, params) => this.#askPage(method, params) }
    const shared = kind === 'tools' ? this.#options.sharedTools?.() : undefined
    void (shared ?? fetchList(source, kind)).then((list) => {
      this.#fetching.delete(kind)
      if (!this.#ended.signal.aborted && (list.failure === null || this.#declared.includes(kind)))
        this.#store(kind, list)
      this.#schedule()
      done.resolve()
    })
    return done.promise
  }

  async #askPage(method: string, params: JsonText): Promise<ListReply> {
    const reply = await this.#options.ask(method, params)
    const trail = reply.kind === 'result' ? trailOf(reply.text) : []
    if (trail.length > 0) this.#trail = this.#options.checkTrail(trail)
    return reply
  }

  #store(kind: ListKind, list: FetchedList): void {
    const previous = this.#lists.get(kind)?.entries ?? []
    this.#lists.set(kind, list.failure !== null && previous.length > 0 ? { ...list, entries: previous } : list)
    this.#pollLater(kind, list)
    const before = this.#offer
    if (before === null) return
    const offer = this.#compose(before.initialize)
    if (offer.initialize === before.initialize && allLists.every((each) => offer[each] === before[each])) return
    this.#offer = offer
    this.#options.changed(offer)
  }

  #pollLater(kind: ListKind, { failure }: FetchedList): void {
    const hasFailed = failure !== null
    const { clock, limits } = this.#options
    const last = this.#polls.get(kind)
    last?.timer.cancel()
    this.#polls.delete(kind)
    if (!hasFailed && !this.#polled.includes(kind)) return
    const failures = hasFailed ? (last?.failures ?? 0) + 1 : 0
    const usualMs = hasFailed ? doubledDelay(limits.listRetryMs, failures - 1, limits.listPollMs) : limits.listPollMs
    const delayMs = Math.max(usualMs, failure?.retryAfterMs ?? 0)
    this.#polls.set(kind, { failures, timer: clock.after(delayMs, () => this.markStale([kind])) })
  }

  /** Also logs each problem once for as long as it lasts. */
  #compose(initialize: JsonText): Offer {
    const shared = this.#options.sharedTools && this.#lists.get('tools')
    const composed =
      (shared && sharedOffers.get(shared)) ??
      composeListings(this.#options, withTrail(initialize, this.#trail), this.#lists)
    if (shared) sharedOffers.set(shared, composed)
    const { offer, problems } = composed
    for (const error of problems)
      if (!this.#reported.includes(error.message)) this.#options.log.warn('upstream-offer-refused', { error })
    this.#reported = problems.map(({ message }) => message)
    return offer
  }
}
