import type { SnapshotMeta } from '../raft/effects.ts'
import type { Entry } from '../raft/entry.ts'
import type { SnapshotStore } from '../storage/snapshot-store.ts'
import type { ConsensusEvents } from './consensus.ts'

/**
 * Delivers snapshots and committed entries to the state machine in order. While a snapshot is read from disk, later
 * entries are held here. They are also in Raft's log, which is bounded.
 */
export class StateFeed {
  readonly #options: StateFeedOptions
  #pendingSnapshot: SnapshotMeta | null = null
  #reading: Promise<void> | undefined
  #held: Entry[] = []
  #ended = false

  constructor(options: StateFeedOptions) {
    this.#options = options
  }

  /** True until the pending snapshot has been delivered. */
  get isRestoring(): boolean {
    return this.#pendingSnapshot !== null
  }

  restore(snapshot: SnapshotMeta): void {
    this.#pendingSnapshot = snapshot
    this.#held = []
    this.#reading ??= this.#read(snapshot)
  }

  apply(entries: readonly Entry[]): void {
    if (entries.length === 0 || this.#ended) return
    if (this.#pendingSnapshot === null) this.#options.events.committed(entries)
    else for (const entry of entries) this.#held.push(entry)
  }

  /** Stops delivering, and resolves when the read in progress has finished. */
  async end(): Promise<void> {
    this.#ended = true
    await this.#reading
  }

  async #read(first: SnapshotMeta): Promise<void> {
    const { store, events, restored, failed } = this.#options
    try {
      for (let snapshot = first; ; snapshot = this.#pendingSnapshot ?? snapshot) {
        const bytes = await store.read(snapshot).catch((error: unknown) => {
          if (this.#pendingSnapshot === snapshot) throw error
          return null
        })
        if (this.#ended) return
        // A newer snapshot may have arrived meanwhile, and this one may already be deleted.
        if (bytes === null || this.#pendingSnapshot !== snapshot) continue
        const entries = this.#held
        this.#pendingSnapshot = null
        this.#held = []
        this.#reading = undefined
        events.restore({ ...snapshot, bytes })
        this.apply(entries)
        restored()
        return
      }
    } catch (error) {
      if (!this.#ended) failed(error)
    }
  }
}

export type StateFeedOptions = {
  readonly store: SnapshotStore
  readonly events: Pick<ConsensusEvents, 'restore' | 'committed'>
  /** Called after the snapshot and the held entries have been delivered. */
  readonly restored: () => void
  readonly failed: (error: unknown) => void
}
