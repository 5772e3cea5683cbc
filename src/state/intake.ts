import type { Clock } from '../std/clock.ts'
import type { SnapshotMeta } from '../cluster/raft/effects.ts'
import type { Entry } from '../cluster/raft/entry.ts'
import type { Malformed, Tagged } from './machine/command-codec.ts'
import type { RecordLists } from './machine/snapshot-codec.ts'
import type { StateMachine } from './machine/state-machine.ts'
import { TimeSlice } from '../std/time-slice.ts'

/**
 * Applies snapshots and committed entries from consensus, in order. A snapshot is decoded and restored in time slices
 * so that the event loop stays responsive. Entries that arrive meanwhile are queued, then also applied in slices. A
 * newer snapshot replaces one in progress. The state is unchanged until the last step of a restore.
 */
export class Intake<Lists extends RecordLists> {
  readonly #options: IntakeOptions<Lists>
  #snapshot: RestoredSnapshot | null = null
  /** Entries queued behind the snapshot. Consensus bounds the number of unapplied entries. */
  #queued: (readonly Entry[])[] = []
  #running: Promise<void> | null = null
  #isEnded = false

  constructor(options: IntakeOptions<Lists>) {
    this.#options = options
  }

  restore(snapshot: RestoredSnapshot): void {
    if (this.#isEnded) return
    this.#snapshot = snapshot
    this.#queued = []
    this.#running ??= this.#run()
  }

  committed(entries: readonly Entry[]): void {
    if (this.#isEnded) return
    if (this.#running === null) return this.#options.apply(entries)
    for (let at = 0; at < entries.length; at += applyBatchSize) {
      this.#queued.push(entries.slice(at, at + applyBatchSize))
    }
  }

  get isBusy(): boolean {
    return this.#running !== null
  }

  /** Resolves once all earlier input has been applied or discarded. */
  async settled(): Promise<void> {
    await this.#running
  }

  /** Discards queued input and ignores further input. */
  end(): void {
    this.#isEnded = true
    this.#snapshot = null
    this.#queued = []
  }

  async #run(): Promise<void> {
    const slice = new TimeSlice(this.#options.clock)
    for (;;) {
      const snapshot = this.#snapshot
      const entries = snapshot === null ? this.#queued.shift() : undefined
      if (snapshot !== null) await this.#restore(snapshot, slice)
      else if (entries !== undefined) this.#options.apply(entries)
      else break
      await slice.yieldIfDue()
    }
    this.#running = null
  }

  async #restore(snapshot: RestoredSnapshot, slice: TimeSlice): Promise<void> {
    const { state, restored, malformed } = this.#options
    const isWanted = (): boolean => this.#snapshot === snapshot
    const decoded = await inSteps(state.decodingSnapshot(snapshot.bytes), { slice, isWanted })
    if (decoded === null) return
    const image = decoded.result
    const { index } = snapshot
    if (isMalformed(image) || image.appliedIndex !== index) {
      this.end()
      malformed(snapshot, isMalformed(image) ? image.malformed : `it contains the state at index ${image.appliedIndex}`)
      return
    }
    const done = await inSteps(state.restoring(image), { slice, isWanted })
    if (done === null) return
    this.#snapshot = null
    restored(snapshot, { ...state.describe(image), sliceMsLongest: slice.longestMs })
  }
}

function isMalformed(decoded: object): decoded is Malformed {
  return 'malformed' in decoded
}

/** Returns null if the work was abandoned before it finished. */
async function inSteps<Result>(
  steps: Generator<void, Result, void>,
  { slice, isWanted }: { readonly slice: TimeSlice; readonly isWanted: () => boolean },
): Promise<{ readonly result: Result } | null> {
  while (isWanted()) {
    const step = steps.next()
    if (step.done === true) return { result: step.value }
    await slice.yieldIfDue()
  }
  return null
}

/** Batch size for queued entries. */
const applyBatchSize = 256

export type RestoredSnapshot = SnapshotMeta & { readonly bytes: Uint8Array }

export type IntakeOptions<Lists extends RecordLists> = {
  readonly state: Pick<StateMachine<Tagged, Lists>, 'decodingSnapshot' | 'restoring' | 'describe'>
  /** Called in index order, starting after the last restored snapshot. */
  readonly apply: (entries: readonly Entry[]) => void
  /** Called once the state has been replaced. */
  readonly restored: (snapshot: RestoredSnapshot, stats: Readonly<Record<string, number>>) => void
  /** The bytes are not a valid snapshot at that index. No further input is accepted. */
  readonly malformed: (snapshot: RestoredSnapshot, why: string) => void
  readonly clock: Clock
}
