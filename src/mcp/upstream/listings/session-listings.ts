import type { SessionId } from '../../../model/ids.ts'
import { sha256Hex } from '../../../std/hash.ts'
import {
  asJsonText,
  jsonElements,
  jsonMembers,
  jsonScalarAt,
  sliceJson,
  type JsonText,
} from '../../../std/json/json-text.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { Offer } from '../../../model/server/offer.ts'
import type { Outcome } from '../../calls/call.ts'
import { cancellationOf } from '../../calls/cancellation.ts'
import type { Log } from '../../../std/log/log.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import { declares } from '../connection/handshake.ts'
import { changeOf, type ListKind, capabilityOf, composeListings, fetchList, type FetchedList } from './listings.ts'

/**
 * Tracks the lists that sessions have seen on their per-session connections to one server. The catalog announces
 * changes to the shared listings. This class notifies a session when the difference between its lists and the shared
 * ones changes. A session has seen its connection's last response or, if that came too late, the catalog's list.
 */
export type SessionListingsOptions = {
  readonly server: string
  readonly clock: Clock
  readonly log: Log
  readonly limits: UpstreamLimits
  /** The session's connection, if it accepts calls. */
  find(session: SessionId): McpConnection | null
  /** Resolves with the shared connection's listings once all announced changes have been fetched. */
  offered(): Promise<Offer | null>
  /** Filters a list down to what clients may see. */
  allowed(kind: ListKind, list: JsonText): JsonText
  notifySession(session: SessionId, message: JsonText): void
}

export type ListCaller = { readonly session: SessionId; readonly cancelled: AbortSignal }

export class SessionListings {
  readonly #options: SessionListingsOptions
  /** Sessions that have requested a list or whose lists have changed. Entries last until the session ends. */
  readonly #bySession = new Map<SessionId, SeenLists>()
  readonly #answers = new WeakMap<McpConnection, Map<ListKind, Answer>>()

  constructor(options: SessionListingsOptions) {
    this.#options = options
  }

  /** Runs a request for the first page and records what the session saw: the result or, failing that, the catalog's. */
  async during({ session, cancelled }: ListCaller, kind: ListKind, perform: () => Promise<Outcome>): Promise<Outcome> {
    const known = this.#of(session)
    const outcome = await perform()
    // After a server error or an explicit cancellation, the session has received no list at all.
    const sawList = outcome.kind !== 'error' && (outcome.kind !== 'cancelled' || cancellationOf(cancelled) === null)
    if (sawList) void this.#ended(known, kind, outcome).then(() => this.recheck(session))
    return outcome
  }

  /** Handles a `list_changed` notification from the session's connection. */
  changed(session: SessionId, kinds: readonly ListKind[]): void {
    const known = this.#of(session)
    for (const kind of kinds) {
      known.stale.add(kind)
      known.unmeasured.delete(kind)
    }
    this.recheck(session)
  }

  /** Schedules a check of the session's stale lists, for example once its connection has opened. */
  recheck(session: SessionId): void {
    const known = this.#bySession.get(session)
    if (known === undefined || known.stale.size === 0 || known.isChecking || known.timer !== null) return
    const { clock, limits } = this.#options
    known.timer = clock.after(limits.relistDelayMs, () => {
      known.timer = null
      void this.#check(session, known)
    })
  }

  /**
   * Resolves with a connection's filtered list if it differs from the shared one, and otherwise with null. Rejects with
   * an OperatingError. The answer is cached until `outdate` is called or the shared list changes. If the server does
   * not announce changes, it is cached for at most one polling interval.
   */
  async differing(connection: McpConnection, kind: ListKind): Promise<JsonText | null> {
    const { clock, limits } = this.#options
    const { initialize } = connection
    if (!declares(initialize, capabilityOf(kind))) return null
    const answers = this.#answers.get(connection) ?? new Map<ListKind, Answer>()
    this.#answers.set(connection, answers)
    const shared = await this.#sharedList(kind)
    const kept = answers.get(kind)
    if (kept?.shared === shared && clock.monotonic() < kept.until) return kept.list
    const list = this.#fetch(connection, [kind]).then(async (offer) => {
      const own = this.#options.allowed(kind, offer[kind])
      return difference(own, await this.#sharedList(kind)) === '' ? null : own
    })
    const announces = jsonScalarAt(initialize, 'capabilities', capabilityOf(kind), 'listChanged') === true
    answers.set(kind, { list, shared, until: announces ? Infinity : clock.monotonic() + limits.listPollMs })
    void list.catch(() => {
      if (answers.get(kind)?.list === list) answers.delete(kind)
    })
    return list
  }

  /** Clears the cached lists. Call it after an announced change, and after a call, which may have changed them. */
  outdate(connection: McpConnection | null): void {
    if (connection !== null) this.#answers.get(connection)?.clear()
  }

  async #sharedList(kind: ListKind): Promise<JsonText> {
    return (await this.#options.offered())?.[kind] ?? asJsonText('[]')
  }

  /** Forgets a session that has ended or moved to another node. */
  forget(session: SessionId): void {
    this.#bySession.get(session)?.timer?.cancel()
    this.#bySession.delete(session)
  }

  stop(): void {
    for (const session of this.#bySession.keys()) this.forget(session)
  }

  #of(session: SessionId): SeenLists {
    let known = this.#bySession.get(session)
    if (known === undefined) {
      known = { differences: new Map(), stale: new Set(), unmeasured: new Set(), isChecking: false, timer: null }
      this.#bySession.set(session, known)
    }
    return known
  }

  /** Records what the session saw. If the result was only one page, the full list must be fetched. */
  async #ended(known: SeenLists, kind: ListKind, outcome: Outcome): Promise<void> {
    if (outcome.kind !== 'result') {
      // The session received the catalog's list, which replaces whatever it saw before.
      known.differences.delete(kind)
      known.unmeasured.delete(kind)
      known.stale.add(kind)
      return
    }
    const members = jsonMembers(outcome.result)
    const list = members.get(kind)
    if (list === undefined) return
    if (!members.has('nextCursor')) {
      const shared = await this.#options.offered()
      known.differences.set(kind, this.#differenceOf(kind, sliceJson(outcome.result, list), shared))
      return
    }
    known.stale.add(kind)
    known.unmeasured.add(kind)
  }

  async #check(session: SessionId, known: SeenLists): Promise<void> {
    const { log } = this.#options
    const connection = this.#options.find(session)
    if (connection === null) return
    const kinds = [...known.stale]
    known.stale.clear()
    known.isChecking = true
    try {
      const shared = await this.#options.offered()
      const offer = await this.#fetch(connection, kinds)
      if (this.#bySession.get(session) === known) this.#notify(session, known, { kinds, offer, shared })
      known.isChecking = false
      this.recheck(session)
    } catch (error) {
      // The lists stay stale until the connection announces another change or is replaced.
      log.debug('own-lists-unknown', { error })
      for (const kind of kinds) known.stale.add(kind)
      known.isChecking = false
      if (this.#options.find(session) !== connection) this.recheck(session)
    }
  }

  /** Rejects with an OperatingError. */
  async #fetch(connection: McpConnection, kinds: readonly ListKind[]): Promise<Offer> {
    const { initialize } = connection
    const { server, limits } = this.#options
    const ask = (method: string, params: JsonText): ReturnType<McpConnection['ask']> => connection.ask(method, params)
    const source = { server, limits, ask, isListed: () => true }
    const fetched = new Map<ListKind, FetchedList>()
    for (const kind of kinds.filter((each) => declares(initialize, capabilityOf(each)))) {
      const list = await fetchList(source, kind)
      if (list.failure !== null) throw list.failure
      fetched.set(kind, list)
    }
    return composeListings(source, initialize, fetched).offer
  }

  #notify(
    session: SessionId,
    known: SeenLists,
    {
      kinds,
      offer,
      shared,
    }: { readonly kinds: readonly ListKind[]; readonly offer: Offer; readonly shared: Offer | null },
  ): void {
    const changes = new Set<string>()
    for (const kind of kinds) {
      const digest = this.#differenceOf(kind, offer[kind], shared)
      if (!known.unmeasured.delete(kind) && digest !== (known.differences.get(kind) ?? '')) changes.add(changeOf(kind))
      known.differences.set(kind, digest)
    }
    for (const method of changes) this.#options.notifySession(session, notificationText(method))
  }

  #differenceOf(kind: ListKind, own: JsonText, shared: Offer | null): string {
    return difference(this.#options.allowed(kind, own), shared?.[kind] ?? asJsonText('[]'))
  }
}

type Answer = { readonly list: Promise<JsonText | null>; readonly shared: JsonText; readonly until: number }

type SeenLists = {
  /** A digest of each list's difference from the shared list. Empty or absent if they are equal. */
  readonly differences: Map<ListKind, string>
  /** Lists to fetch as soon as the connection accepts calls. */
  readonly stale: Set<ListKind>
  /** Stale lists that the client is paging through. Their fetch sets the baseline and triggers no notification. */
  readonly unmeasured: Set<ListKind>
  isChecking: boolean
  timer: Timer | null
}

function difference(own: JsonText, shared: JsonText): string {
  if (own === shared) return ''
  const a = itemsOf(own)
  const b = itemsOf(shared)
  const more = [...a].filter((item) => !b.has(item))
  const less = [...b].filter((item) => !a.has(item))
  return more.length + less.length === 0 ? '' : sha256Hex(JSON.stringify([more.sort(), less.sort()]))
}

function itemsOf(list: JsonText): Set<string> {
  return new Set(jsonElements(list).map((range) => sliceJson(list, range)))
}
