/**
 * A server's process may keep a caller's state in memory. When that process is replaced, each of the caller's clients
 * must be told that the state is lost. So a record, under `SERVER/OWNER`, names the caller's process. It lists the
 * clients that have used that process (`current`), and those that have yet to be told (`behind`).
 *
 * The record survives its node only if it was committed. Until then, the node uses its own copy.
 *
 * A node that was frozen or cut off may serve a client from a process that another node has replaced meanwhile. When it
 * learns of that, it marks the client as behind, so that the client's next call gets the notification.
 *
 * A session with a process of its own has no record. Instead, the node pins the session to itself again (pins.ts). That
 * ends the other process, and so causes the notification too. The node does the same if it already knows that the
 * session has moved, but gets a call from a node that does not know.
 */
import { isRunKey, type ProcessRecords, type ProcessUse } from '../../../mcp/upstream/connection/lost-state.ts'
import type { RevocationListener, Revocations } from '../../../model/identity/caller.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop } from '../../../state/reconcile-loop.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Random } from '../../../std/random.ts'
import { lateCommitMs, type LateMoves } from './late-moves.ts'
import { processRecordsMax, processRecordTtlMs, withBehind, type processesState, type ProcessRecord } from './state.ts'

export type RecordsOptions = {
  readonly node: NodeId
  readonly state: ModuleHandle<typeof processesState>
  readonly revocations: Revocations
  readonly onSessionUse?: (server: string, session: string) => void
  readonly lateMoves?: LateMoves
  readonly registry: { readonly entries: ReadonlyMap<string, unknown>; onChange(listener: () => void): unknown }
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

type Local = { readonly server: string; readonly owner: string; readonly record: ProcessRecord; from: string | null }

export class StoredProcessRecords implements ProcessRecords {
  readonly #options: RecordsOptions
  /** Records that the cluster lacks, oldest first. */
  readonly #local = new Map<string, Local>()
  /** When each client last used its caller's process on this node. */
  readonly #uses = new Map<string, Map<string, number>>()
  /** When each session last used a process of its own on this node. */
  readonly #sessionUses = new Map<string, number>()
  /** The sessions whose next call must repeat the lost-state notification. */
  readonly #owedSessions = new Map<string, true>()
  /** By record, the clients that have used a replaced process. */
  readonly #servedLate = new Map<string, readonly string[]>()
  /** By record, the node of the process that this node's has replaced. */
  readonly #formerNodes = new Map<string, string>()
  /** What to do when a client has read its lost-state notification. */
  readonly #receipts = new Map<string, () => void>()
  readonly #unsent = new Set<string>()
  /** Records to delete, with the process that each had when its owner ended. */
  readonly #ended = new Map<string, string>()
  readonly #listeners = new Set<Parameters<ProcessRecords['onMoved']>[0]>()
  readonly #replication: ReconcileLoop

  constructor(options: RecordsOptions) {
    const { state, registry } = options
    this.#options = options
    this.#replication = new ReconcileLoop(() => this.#replicate(), options)
    registry.onChange(() => this.#forgetRemoved())
    state.watch(({ keys }) => {
      for (const key of keys.records) this.#announce(key)
      if (this.#unsent.size + this.#servedLate.size > 0) this.#replication.trigger()
    })
  }

  has(server: string, owner: string): boolean {
    return this.#recordOf(`${server}/${owner}`) !== undefined
  }

  isBroken({ server, owner, client, process }: ProcessUse): boolean {
    const record = this.#recordOf(`${server}/${owner}`)
    if (record === undefined) return false
    if (record.behind.includes(client)) return true
    return record.process !== process && (!isRunKey(client) || record.current.includes(client))
  }

  follow(use: ProcessUse): boolean {
    const { state, clock } = this.#options
    const key = `${use.server}/${use.owner}`
    const record = this.#recordOf(key)
    this.#noteUse(key, use.client)
    const isOwed = this.isBroken(use)
    const until = state.tables.records.get(key)?.until ?? 0
    const isFresh = this.#local.has(key) || until - clock.now() > processRecordTtlMs - renewAfterMs
    const isListed = record?.process === use.process && (isOwed || record.current.includes(use.client))
    if (!isFresh || !isListed) this.#put(use, isOwed ? 'behind' : 'current')
    return isOwed
  }

  told(use: ProcessUse): void {
    const record = this.#recordOf(`${use.server}/${use.owner}`)
    if (record?.process === use.process && record.behind.includes(use.client)) this.#put(use, 'current')
  }

  onReceipt(key: string, listener: () => void): void {
    dropOldest(this.#receipts.set(key, listener), receiptsMax)
  }

  takeReceipt(key: string): void {
    this.#receipts.get(key)?.()
    this.#receipts.delete(key)
  }

  nodeOf(server: string, owner: string): string | undefined {
    return this.#recordOf(`${server}/${owner}`)?.node
  }

  formerNodeOf(server: string, owner: string): string | undefined {
    return this.#formerNodes.get(`${server}/${owner}`)
  }

  /** How many callers have written to a process of the server on that node. */
  countOn(server: string, node: string): number {
    const records = this.#options.state.tables.records.entries({ prefix: `${server}/` })
    return records.filter(([, record]) => record.node === node).length
  }

  usedBySession(server: string, session: string): boolean {
    const key = `${server}/${session}`
    dropOldest(this.#sessionUses.set(key, this.#options.clock.now()), processRecordsMax)
    this.#options.onSessionUse?.(server, session)
    return this.#owedSessions.delete(key)
  }

  repeatSessionNotification(server: string, session: string): void {
    dropOldest(this.#owedSessions.set(`${server}/${session}`, true), processRecordsMax)
  }

  /**
   * Whether this node has served the session after it had moved to another, or beside its first node. Call it once for
   * each pin.
   */
  hasServedSince(pin: { server: string; session: string; node: string; movedAt?: number }): boolean {
    const key = `${pin.server}/${pin.session}`
    const usedAt = this.#sessionUses.get(key) ?? -Infinity
    return pin.node !== this.#options.node && this.#sessionUses.delete(key) && usedAt > (pin.movedAt ?? -Infinity)
  }

  ownerOf(server: string, client: string): string | undefined {
    const prefix = `${server}/`
    const keys = [...this.#local.keys(), ...this.#options.state.tables.records.keys({ prefix })]
    const hasClient = ({ current = [], behind = [] }: Partial<ProcessRecord> = {}): boolean =>
      current.includes(client) || behind.includes(client)
    return keys.find((key) => key.startsWith(prefix) && hasClient(this.#recordOf(key)))?.slice(prefix.length)
  }

  onMoved(listener: (server: string, owner: string) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /**
   * The owner's work is over. Its processes on this node stop, and a later call starts afresh without a lost-state
   * notification.
   */
  end(owner: string): void {
    for (const server of this.#options.registry.entries.keys()) {
      const key = `${server}/${owner}`
      const record = this.#recordOf(key)
      if (record === undefined) continue
      this.#ended.set(key, record.process)
      this.#local.delete(key)
      for (const listener of this.#listeners) listener(server, owner)
    }
    if (this.#ended.size > 0) this.#replication.trigger()
  }

  onRevoked(listener: RevocationListener): () => void {
    return this.#options.revocations.onRevoked(listener)
  }

  stop(): void {
    this.#replication.stop()
    this.#options.lateMoves?.stop()
  }

  #recordOf(key: string): ProcessRecord | undefined {
    const record = this.#local.get(key)?.record ?? this.#options.state.tables.records.get(key)
    return record?.process === this.#ended.get(key) ? undefined : record
  }

  #put({ server, owner, client, process }: ProcessUse, list: 'current' | 'behind'): void {
    const { state, clock, node } = this.#options
    const key = `${server}/${owner}`
    const local = this.#local.get(key)
    const stored = state.tables.records.get(key)
    const from = local === undefined ? (stored?.process ?? null) : local.from
    const before = this.#recordOf(key)
    if (before?.process !== process) this.#formerNodes.delete(key)
    if (before !== undefined && before.node !== node) {
      dropOldest(this.#formerNodes.set(key, before.node), receiptsMax)
      this.#options.lateMoves?.began(key, before.node)
    }
    const record = withProcess(before, { node, process, client }, clock.now())
    this.#local.set(key, { server, owner, record: { ...record, [list]: [...record[list], client] }, from })
    dropOldest(this.#local, processRecordsMax)
    this.#unsent.add(key)
    this.#replication.runNow()
  }

  #noteUse(key: string, client: string): void {
    let uses = this.#uses.get(key)
    if (uses === undefined) dropOldest(this.#uses.set(key, (uses = new Map())), processRecordsMax)
    dropOldest(uses.set(client, this.#options.clock.now()), 2 * clientsMax)
  }

  /** If another node has the process now, tells the listeners, and notes the clients that were served here too late. */
  #announce(key: string): void {
    const record = this.#recordOf(key)
    if (record?.node === this.#options.node) return
    const uses = [...(this.#uses.get(key) ?? [])]
    this.#uses.delete(key)
    if (record === undefined) return
    const replacedAt = replacementTimeOf(this.#options.state.tables.records.get(key))
    const late = uses.flatMap(([client, usedAt]) => (usedAt > replacedAt ? [client] : []))
    if (late.length > 0) this.#servedLate.set(key, late)
    const at = key.indexOf('/')
    for (const listener of this.#listeners) listener(key.slice(0, at), key.slice(at + 1))
  }

  /** A server that is added under an old name has no past. */
  #forgetRemoved(): void {
    const { registry } = this.#options
    for (const [key, { server }] of this.#local) if (!registry.entries.has(server)) this.#local.delete(key)
    if (this.#removed().length > 0) this.#replication.trigger()
  }

  #removed(): string[] {
    const { state, registry } = this.#options
    return state.tables.servers.keys().filter((server) => !registry.entries.has(server))
  }

  async #replicate(): Promise<void> {
    const { state } = this.#options
    await Promise.all(
      Array.from(this.#ended, ([key, process]) =>
        state.propose('end', { key, process }).then(() => this.#ended.delete(key)),
      ),
    )
    await Promise.all([
      ...this.#removed().map((server) => state.propose('forget', server)),
      ...[...this.#unsent].slice(0, batchMax).map((key) => this.#send(key)),
      ...[...this.#servedLate].slice(0, batchMax).map(([key, clients]) => this.#markBehind(key, clients)),
    ])
    if (this.#unsent.size + this.#servedLate.size > 0) this.#replication.trigger()
  }

  /**
   * Marks these clients as behind. Workflow runs are left out: a run needs a majority for each step, so it cannot have
   * used a process on each side of a partition.
   */
  #repeatNotification(key: string, served: readonly string[]): void {
    const clients = served.filter((client) => !isRunKey(client))
    if (clients.length === 0) return
    this.#servedLate.set(key, [...(this.#servedLate.get(key) ?? []), ...clients])
    this.#replication.trigger()
  }

  async #markBehind(key: string, clients: readonly string[]): Promise<void> {
    await this.#options.state.propose('markBehind', { key, clients })
    this.#servedLate.delete(key)
  }

  /** The stored record, if this node's own replaces a process of another node. */
  #replacedRecord(key: string): ProcessRecord | undefined {
    const stored = this.#options.state.tables.records.get(key)
    return stored?.node !== this.#options.node && stored?.process === this.#local.get(key)?.from ? stored : undefined
  }

  /** While this node was cut off, further clients may have used the former process. A `put` would forget them. */
  async #addUnseenClients(key: string): Promise<void> {
    await this.#options.state.barrier()
    const local = this.#local.get(key)
    const replaced = this.#replacedRecord(key)
    if (local === undefined || replaced === undefined) return
    const unseen = [...replaced.current, ...replaced.behind].filter((client) => !local.record.current.includes(client))
    this.#local.set(key, { ...local, record: withBehind(local.record, unseen) })
  }

  /** Proposes this node's copy of a record. If it is stored but has changed meanwhile, it is sent again. */
  async #send(key: string): Promise<void> {
    const { state, lateMoves } = this.#options
    if (this.#replacedRecord(key) !== undefined) await this.#addUnseenClients(key)
    const sent = this.#local.get(key)
    const result = sent && (await state.propose('put', sent))
    const latest = this.#local.get(key)
    // A client that first calls after the commit cannot have used the former process.
    if (result === 'stored')
      lateMoves?.committed(key, () => this.#repeatNotification(key, latest?.record.current ?? []))
    else lateMoves?.abandoned(key)
    if (result === 'stored' && latest !== undefined && latest !== sent) {
      latest.from = sent?.record.process ?? null
      return
    }
    this.#unsent.delete(key)
    if (result !== 'full') this.#local.delete(key)
    this.#announce(key)
    // The other node took its process for the caller's first, so it has told nobody of losing this one.
    const wasUnknown = result === 'replaced' && sent?.from === null && this.#recordOf(key)?.since === undefined
    if (wasUnknown && latest !== undefined)
      this.#servedLate.set(key, [...latest.record.current, ...latest.record.behind])
  }
}

function dropOldest(map: Map<string, unknown>, sizeMax: number): void {
  if (map.size > sizeMax) map.delete(map.keys().next().value ?? '')
}

/**
 * The time of the commit, unless that came late. Clocks differ a little, and a use just before a move must not count as
 * after it.
 */
function replacementTimeOf(stored: (ProcessRecord & { readonly until: number }) | undefined): number {
  const committedAt = (stored?.until ?? Infinity) - processRecordTtlMs
  const since = stored?.since ?? committedAt
  return committedAt - since > lateCommitMs ? since : committedAt
}

/** The record without this client. If the process is new, everybody else who used the previous one is behind. */
function withProcess(
  before: ProcessRecord | undefined,
  { node, process, client }: { readonly node: string; readonly process: string; readonly client: string },
  now: number,
): ProcessRecord {
  const { current = [], behind = [], markedAt } = before ?? {}
  const isSame = before?.process === process
  const since = isSame ? before.since : before && now
  // Runs come and go quickly, and must not displace the other clients.
  const others = (clients: readonly string[]): string[] =>
    [false, true].flatMap((isRun) =>
      clients.filter((each) => each !== client && isRunKey(each) === isRun).slice(1 - clientsMax),
    )
  return {
    node,
    process,
    ...(since !== undefined && { since }),
    ...(markedAt !== undefined && { markedAt }),
    current: others(isSame ? current : []),
    behind: others(isSame ? behind : [...behind, ...current]),
  }
}

/**
 * Beyond it, the oldest client or run of a caller is forgotten. A client is then told only if it is the first to find
 * the new process.
 */
const clientsMax = 64
/** Beyond it, the oldest lost-state notification is given again. */
const receiptsMax = 10_000
const renewAfterMs = 86_400_000
const batchMax = 64
