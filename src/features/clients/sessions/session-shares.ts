/**
 * Shares the cluster's capacity for sessions between principals. Without this, one script that opens sessions and never
 * closes them would lock everybody else out. A session counts against its _quota owner_ (`holder` in the code), which
 * is the principal that opened it. There are two limits:
 *
 * - The number of sessions, `mcp.sessionsMax`. Suppose that it is 1,000, that a script has 990, and that others have
 *   the rest. When somebody else connects, one of the script's sessions ends (`makeRoomFor`). The script's own next
 *   session is refused.
 * - The memory for what sessions store, such as subscriptions. That is never taken away. Instead, the last part of the
 *   limit is refused to the quota owners that already use the most (`admit`, `admitText`).
 *
 * A session's record does not name its principal, so the node that opened it records that in a later command
 * (`recordHolders`). Until then, the other nodes see the session without its quota owner. Each node counts for itself,
 * and its count may be a second old, so the shares are approximate.
 */
import type { SessionOpening, SessionRecord } from '../../../model/client-session.ts'
import type { NodeId, SessionId } from '../../../model/ids.ts'
import { overShare } from '../../../model/over-share.ts'
import { largerHeap, type StoredLimits } from '../../../model/cluster/stored-limits.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { firstBatch } from '../../../state/reconcile-loop.ts'
import { Budget } from '../../../std/budget.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { pause } from '../../../std/pause.ts'
import { mebibytes } from '../../../std/text/bytes.ts'
import type { ClientSessions } from './client-sessions.ts'
import { sessionLength } from './state/session-fields.ts'
import type { sessionSettingsState } from './state/settings.ts'

/** What a session does on one node. */
export type SessionUse = 'idle' | 'listening' | 'calling'

export type SessionSharesOptions = {
  readonly state: ModuleHandle<typeof sessionSettingsState>
  readonly sessions: Pick<ClientSessions, 'count' | 'all' | 'find' | 'close'>
  readonly useOf: (id: SessionId) => SessionUse
  readonly rpc: Rpc
  /** The other nodes that are reachable now. */
  readonly peers: () => readonly NodeId[]
  /** Schedules a call of `recordHolders`. */
  readonly holdersChanged: () => void
  readonly storedLimits: StoredLimits
  readonly clock: Clock
  readonly log: Log
}

/** The sessions and their bytes by quota owner, as counted at the monotonic time `at`. */
type Tally = { readonly sessions: Budget; readonly bytes: Budget; readonly at: number }

const askUses: RpcMethod<readonly SessionId[], SessionUse[]> = { name: 'sessions.uses' }
const askMs = 1000
const candidatesMax = 256
const tallyMs = 1000
const recountMs = 100
const recountsMax = 5
/** A record, its entries in the indexes, and its part on a node. */
const recordBytes = 1024
/** A subscription or a pin, without its text. */
const itemBytes = 100

export class SessionShares {
  readonly #options: SessionSharesOptions
  /** The quota owners of sessions that this node has opened, until they are committed. */
  readonly #unrecorded = new Map<string, string>()
  /** Sessions that are being closed. Two newcomers at once must not both count on the end of the same one. */
  readonly #ending = new Set<SessionId>()
  #tally: Tally | undefined

  constructor(options: SessionSharesOptions) {
    this.#options = options
    options.rpc.handle(askUses, (ids) => ids.map((id) => options.useOf(id)))
  }

  /** Charges the memory of a new session to its quota owner. Throws `overloaded`. */
  admit({ clientInfo, capabilities }: SessionOpening, holder: string): void {
    this.#charge(holder, recordBytes + 2 * (clientInfo.length + capabilities.length))
  }

  /** Throws `overloaded` unless the session may store this much more text. */
  admitText(id: SessionId, length: number): void {
    this.#charge(this.holderOf(id), itemBytes + 2 * length)
  }

  opened(id: SessionId, holder: string): void {
    const { holdersChanged } = this.#options
    if (holder === '') return
    this.#tally?.sessions.charge(holder)
    this.#unrecorded.set(id, holder)
    holdersChanged()
  }

  async recordHolders(): Promise<void> {
    const { state, sessions, holdersChanged } = this.#options
    for (const id of this.#unrecorded.keys()) if (!sessions.find(id as SessionId)) this.#unrecorded.delete(id)
    const batch = firstBatch([...this.#unrecorded])
    if (batch.length > 0) await state.propose('setHolders', batch)
    for (const [id] of batch) this.#unrecorded.delete(id)
    if (this.#unrecorded.size > 0) holdersChanged()
  }

  /**
   * Ends the least recently used session of the largest quota owner, if that has at least two more than `holder`.
   * Returns whether it has ended one. A client may use its session through any node, so all are asked what it is doing.
   * An idle session goes before one that listens for notifications, and one with a call in flight never goes.
   */
  async makeRoomFor(holder: string): Promise<boolean> {
    const { sessions, log } = this.#options
    const tally = await this.#countsWithLargest(holder)
    const victim = tally?.victimFor(holder)
    if (tally === undefined || victim === undefined) return false
    const ids: SessionId[] = []
    for (const { id } of sessions.all()) {
      if (this.holderOf(id) === victim && !this.#ending.has(id)) ids.push(id)
      if (ids.length === candidatesMax) break
    }
    const uses = await this.#usesOf(ids)
    const firstWithout = (...excluded: SessionUse[]): SessionId | undefined =>
      ids.find(
        (id, at) =>
          !this.#ending.has(id) && sessions.find(id) && !uses.some((ofNode) => excluded.includes(ofNode[at] ?? 'idle')),
      )
    const id = firstWithout('calling', 'listening') ?? firstWithout('calling')
    if (id === undefined) return false
    if (tally.heldBy(victim) > 0) tally.release(victim)
    this.#ending.add(id)
    await sessions.close(id).finally(() => this.#ending.delete(id))
    log.info('session-gave-way', { session: id.slice(0, 8), principal: victim })
    return true
  }

  /**
   * The sessions by quota owner, or undefined if so many have no known quota owner that the largest could be any. This
   * happens when a script has just opened hundreds of sessions through another node. That node records their quota
   * owner within moments, so a newcomer waits for it instead of being refused.
   */
  async #countsWithLargest(holder: string): Promise<Budget | undefined> {
    const { sessions, clock } = this.#options
    const knowsLargest = (counts: Budget): boolean => sessions.count - counts.used < (counts.largest(1)[0]?.held ?? 0)
    const waitsMax = holder === '' ? 0 : recountsMax
    for (let waits = 0; ; waits += 1) {
      const counts = this.#current(knowsLargest(this.#current().sessions) ? tallyMs : recountMs).sessions
      if (knowsLargest(counts)) return counts
      if (waits === waitsMax) return undefined
      await pause(recountMs, { clock })
    }
  }

  /** One list for each node. A node that does not answer serves no client either. */
  async #usesOf(ids: readonly SessionId[]): Promise<SessionUse[][]> {
    const { rpc, peers, useOf } = this.#options
    const asked = peers().map((peer) => rpc.request(peer, askUses, ids, { timeoutMs: askMs }).catch(() => []))
    return [...(await Promise.all(asked)), ids.map((id) => useOf(id))]
  }

  #charge(holder: string, amount: number): void {
    const { bytes } = this.#current()
    const limit = this.#options.storedLimits('sessions')
    if (bytes.admits(holder, amount, limit)) return bytes.charge(holder, amount)
    const held = bytes.heldBy(holder)
    const message = `the limit of ${mebibytes(limit)} for sessions and their subscriptions allows no more for a caller that already has ${mebibytes(held)}; end some sessions, or ${largerHeap}`
    throw overShare(message, { limit: 'sessionBytes', holder, held }, { retry: 'after', retryAfterMs: 10_000 })
  }

  /** Empty without authentication, and until the node that opened the session has recorded its quota owner. */
  holderOf(id: SessionId): string {
    return this.#options.state.tables.holders.get(id) ?? this.#unrecorded.get(id) ?? ''
  }

  /**
   * Counting visits every session, which is too slow to do for each request. So a count is used for `ageMaxMs`, and in
   * between this node adds what it admits.
   */
  #current(ageMaxMs = tallyMs): Tally {
    const { sessions, clock } = this.#options
    const nowMs = clock.monotonic()
    if (this.#tally !== undefined && nowMs < this.#tally.at + ageMaxMs) return this.#tally
    const tally = { sessions: new Budget(), bytes: new Budget(), at: nowMs }
    for (const session of sessions.all()) {
      const holder = this.holderOf(session.id)
      if (holder !== '') tally.sessions.charge(holder)
      tally.bytes.charge(holder, this.#bytesOf(session))
    }
    return (this.#tally = tally)
  }

  #bytesOf(session: SessionRecord): number {
    const { roots, unmounted } = this.#options.state.tables
    const { id, subscriptions, pins } = session
    const settings = roots.usage.bytes.heldBy(id) + unmounted.usage.bytes.heldBy(id)
    return recordBytes + 2 * sessionLength(session) + itemBytes * (subscriptions.length + pins.size) + settings
  }
}
