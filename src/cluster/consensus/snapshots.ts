import { levelOf } from '../../model/cluster/feature-level.ts'
import type { Clock } from '../../std/clock.ts'
import type { Persist, RaftEvent, SnapshotMeta } from '../raft/effects.ts'
import { entryBytes } from '../raft/entry.ts'
import type { Entry, Index } from '../raft/entry.ts'
import type { Raft } from '../raft/raft.ts'
import type { SnapshotStore } from '../storage/snapshot-store.ts'
import type { NodeId } from '../../model/ids.ts'
import { snapshotBytesMax } from '../../net/wire/limits.ts'
import type { SnapshotMessage } from './snapshot-codec.ts'
import type { ConsensusEvents, ConsensusOptions } from './consensus.ts'
import { SnapshotReceiver } from './snapshot-receiver.ts'
import { SnapshotSender } from './snapshot-sender.ts'
import { StateFeed } from './state-feed.ts'
import type { MutableCounters } from './status-report.ts'

/**
 * Manages snapshots for a running Raft. It requests one from the state machine when the log has grown, and makes it
 * durable before telling Raft. It delivers snapshots to the state machine and to peers, deletes those that a newer one
 * supersedes, and replaces a corrupt one. A failed write stops the node (R10 in raft/raft.ts).
 */
export class Snapshots {
  readonly #options: SnapshotsOptions
  readonly #feed: StateFeed
  readonly #sender: SnapshotSender
  readonly #receiver: SnapshotReceiver
  /** Entries and bytes committed since the last snapshot was requested or restored. */
  #entries = 0
  #bytes = 0
  /** `asked`: the state machine is encoding it. `saving`: it is being written. */
  #state: 'waiting' | 'asked' | 'saving' = 'waiting'
  #saving: Promise<void> | undefined
  /** The snapshot that the log on disk is based on. */
  #current: SnapshotMeta | null
  /** A corrupt snapshot to be replaced, possibly at the same index. `isRequested`: the replacement was requested. */
  #damaged: { readonly snapshot: SnapshotMeta; isRequested: boolean } | null = null
  /** Size of the last snapshot if the disk had no space for it. */
  #bytesWithoutSpace: number | null = null
  /** Snapshots older than this are to be deleted. Up to `#prunedUpTo`, only those being sent remain. */
  #toPrune: SnapshotMeta | null = null
  #prunedUpTo: Index = 0
  #pruning: Promise<void> | undefined
  #ended = false

  constructor(options: SnapshotsOptions) {
    const { store, clock, events, electionTicks, raft, send, step, counters, hasSpaceFor } = options
    const log = events.log.bind(events)
    const failed = (error: unknown): void => this.#fail(error)
    this.#options = options
    this.#current = options.current
    this.#feed = new StateFeed({ store, events, restored: () => this.#requestIfDue(), failed })
    this.#sender = new SnapshotSender({
      store,
      clock,
      electionTicks,
      send,
      progressOf: (peer) => raft.status().progress.find(({ node }) => node === peer),
      failed: (peer) => {
        step({ kind: 'snapshot-failed', peer })
        options.suspected()
      },
      counters,
      log,
    })
    this.#receiver = new SnapshotReceiver({
      store,
      send,
      term: () => raft.status().term,
      commitIndex: () => raft.status().commitIndex,
      hasCompared: (termId) => raft.hasCompared(termId),
      received: (received) => step({ kind: 'snapshot-received', ...received }),
      hasSpaceFor,
      failed,
      counters,
      log,
    })
  }

  /** The snapshot that the log on disk is based on, or null if the log starts at entry 1. */
  get current(): SnapshotMeta | null {
    return this.#current
  }

  /** Requests an immediate replacement for a corrupt snapshot. */
  replace(damaged: SnapshotMeta): void {
    this.#damaged = { snapshot: damaged, isRequested: false }
    this.#requestIfDue()
  }

  /** Resets the state machine to this snapshot. */
  restore(snapshot: SnapshotMeta): void {
    this.#entries = 0
    this.#bytes = 0
    this.#feed.restore(snapshot)
  }

  apply(entries: readonly Entry[]): void {
    this.#feed.apply(entries)
    this.#entries += entries.length
    for (const entry of entries) this.#bytes += entryBytes(entry)
    this.#requestIfDue()
  }

  send(peer: NodeId, { term, snapshot }: { term: number; snapshot: SnapshotMeta }): void {
    this.#sender.send(peer, term, snapshot, this.#options.raft.status().terms.at(-1)?.id ?? undefined)
  }

  save({ index, bytes }: { index: Index; bytes: Uint8Array }): void {
    if (this.#state === 'saving') return
    this.#state = 'waiting'
    const { events, hasSpaceFor } = this.#options
    const damaged = this.#damaged?.snapshot ?? null
    const snapshot = this.#newMeta(index) ?? (damaged?.index === index ? damaged : null)
    if (snapshot === null) return this.#requestIfDue()
    if (!hasSpaceFor(bytes.length)) {
      this.#bytesWithoutSpace = bytes.length
      return events.log('error', 'snapshot-without-room', { index, bytes: bytes.length })
    }
    // The next request follows after another full interval of entries.
    if (bytes.length > stateBytesMax) {
      return events.log('error', 'snapshot-too-large', { index, bytes: bytes.length, limit: stateBytesMax })
    }
    this.#state = 'saving'
    this.#saving = this.#save(snapshot, bytes)
  }

  /** Called when these batches are durable. The log's new base snapshot makes older ones obsolete. */
  durable(persists: readonly Persist[]): void {
    for (const { install, compact } of persists) this.#toPrune = compact?.snapshot ?? install ?? this.#toPrune
    this.#current = this.#toPrune ?? this.#current
    this.#prune()
  }

  received(from: NodeId, message: SnapshotMessage): void {
    if (message.kind === 'snapshot-offer') this.#receiver.offered(from, message)
    else if (message.kind === 'snapshot-chunk') this.#receiver.chunk(from, message)
    else this.#sender.received(from, message)
  }

  laneOpened(peer: NodeId): void {
    this.#sender.laneOpened(peer)
  }

  tick(): void {
    this.#sender.tick()
    this.#receiver.resume()
    this.#prune()
    if (this.#bytesWithoutSpace !== null) this.#requestIfDue()
  }

  /** Resolves when all I/O has finished. */
  async end(): Promise<void> {
    this.#ended = true
    this.#sender.end()
    await Promise.all([this.#feed.end(), this.#receiver.end(), this.#saving, this.#pruning])
  }

  /** An earlier release would take the list of terms in the log's snapshot record for damage. */
  #newMeta(index: Index): SnapshotMeta | null {
    const { raft, featureLevel } = this.#options
    const meta = raft.snapshotMeta(index)
    if (meta === null || featureLevel() >= levelOf.histories) return meta
    const { terms: _, ...released } = meta
    return released
  }

  #requestIfDue(): void {
    const { snapshotEntries, logBytesMax, events, hasSpaceFor } = this.#options
    const damaged = this.#damaged
    const isLost = damaged !== null && !damaged.isRequested && damaged.snapshot === this.#current
    const isOwed = this.#bytesWithoutSpace !== null && hasSpaceFor(this.#bytesWithoutSpace)
    const isDue = isLost || isOwed || this.#entries >= snapshotEntries || this.#bytes >= logBytesMax / 2
    // A state machine that awaits a restore has nothing to snapshot, and the request would reset the counts in vain.
    if (!isDue || this.#state !== 'waiting' || this.#feed.isRestoring || this.#ended) return
    this.#state = 'asked'
    if (this.#damaged !== null) this.#damaged.isRequested = true
    this.#entries = 0
    this.#bytes = 0
    this.#bytesWithoutSpace = null
    events.snapshotWanted()
  }

  async #save(snapshot: SnapshotMeta, bytes: Uint8Array): Promise<void> {
    const { store, clock, events, step, counters } = this.#options
    const startMs = clock.monotonic()
    try {
      await store.write(snapshot, bytes)
      if (this.#ended) return
      const durationMs = Math.round(clock.monotonic() - startMs)
      events.log('info', 'snapshot-saved', { index: snapshot.index, bytes: bytes.length, durationMs })
      counters.snapshotsSaved += 1
      counters.snapshotBytesSaved += bytes.length
      this.#damaged = null
      step({ kind: 'snapshotted', snapshot })
      this.#state = 'waiting'
      this.#requestIfDue()
    } catch (error) {
      this.#fail(error)
    }
  }

  /** A snapshot that is being sent is kept until the transfer ends. */
  #prune(): void {
    const newest = this.#toPrune
    if (newest === null || this.#pruning !== undefined || this.#ended) return
    const kept = this.#sender.snapshots.filter(({ index }) => index < newest.index)
    if (kept.length > 0 && this.#prunedUpTo === newest.index) return
    this.#prunedUpTo = newest.index
    if (kept.length === 0) this.#toPrune = null
    this.#pruning = this.#options.store.prune(newest, kept).then(
      () => (this.#pruning = undefined),
      (error: unknown) => this.#fail(error),
    )
  }

  #fail(error: unknown): void {
    if (!this.#ended) this.#options.failed(error)
  }
}

/** Leaves space for the snapshot's header and configuration. */
const stateBytesMax = snapshotBytesMax - 2 * 1024 * 1024

export type SnapshotsOptions = Pick<ConsensusOptions, 'snapshotEntries' | 'logBytesMax'> & {
  readonly store: SnapshotStore
  /** The log's base snapshot at startup. */
  readonly current: SnapshotMeta | null
  readonly clock: Clock
  readonly raft: Raft
  readonly counters: MutableCounters
  /** Whether the disk has space for a file of this size. */
  readonly hasSpaceFor: (bytes: number) => boolean
  readonly electionTicks: number
  /** The cluster's feature level. */
  readonly featureLevel: () => number
  readonly events: Pick<ConsensusEvents, 'restore' | 'committed' | 'snapshotWanted' | 'log'>
  readonly send: (to: NodeId, message: SnapshotMessage) => void
  readonly step: (event: RaftEvent) => void
  /** A transfer failed, so the local snapshot may be corrupt. */
  readonly suspected: () => void
  readonly failed: (error: unknown) => void
}
