import type { HardState, Index } from '../../src/cluster/raft/entry.ts'
import type { SnapshotMeta } from '../../src/cluster/raft/effects.ts'
import type { QuarantinedLog } from '../../src/cluster/storage/log-store.ts'
import { snapshotName } from '../../src/cluster/storage/snapshot-record.ts'
import type { DirectoryId, NodeId } from '../../src/model/ids.ts'
import { DiskImage } from './disk-image.ts'
import type { Home } from './fault-atlas.ts'
import { judgeLoss } from './loss.ts'
import type { Lost } from './loss.ts'
import { SimRecords } from './sim-records.ts'
import type { IsTold } from './sim-records.ts'
import { SimSlots } from './sim-slots.ts'
import { SimSnapshotFiles } from './sim-snapshots.ts'
import type { Stream } from './streams.ts'

/** The disk space that a node reserves. */
export const reserveBytes = 256 * 1024

/**
 * One node's disk, which outlives its processes. It holds the bytes of the records, vote file and snapshots, and the
 * expected state that the node should find there.
 */
export class SimDisk {
  readonly node: NodeId
  readonly records = new SimRecords()
  readonly votes = new SimSlots()
  readonly snapshots = new SimSnapshotFiles()
  readonly image = new DiskImage()
  /** A snapshot that is being received. */
  partial: { readonly meta: SnapshotMeta; readonly size: number; bytes: Uint8Array; synced: number } | null = null
  /** No write finishes before this time. */
  stalledUntilUs = 0
  /** The next write fails, and its data is either kept or lost. */
  failNext: 'kept' | 'gone' | null = null
  /** The initial state of a requested quarantine, until it is known whether that took effect. */
  quarantining: QuarantinedLog | null = null
  /** The node has marked its own data as untrustworthy. */
  isCondemned = false
  isCondemnedDurably = false
  /** The disk was wiped, and the node does not count as a member again yet. */
  isWiped = false
  /** An undetectable loss was allowed, so the node may lack entries from this index on. */
  silentlyLost: Index | null = null
  /** Where the log of committed entries ended when it was wiped. */
  wipedAt: Index = 0
  /** The last hard state that a write reported as durable. */
  promised: HardState = { term: 0, vote: null, commit: 0, isRecovering: false }
  quarantines = 0
  #wipes = 0
  /** The current process has received a disk error. */
  hasErred = false
  /** Free bytes. Null means unlimited. */
  freeBytes: number | null = null
  readonly stream: Stream
  readonly meanUs: number

  readonly #isHarmless: (lost: Lost) => boolean

  constructor(options: { node: NodeId; stream: Stream; meanUs: number; isHarmless: (lost: Lost) => boolean }) {
    this.node = options.node
    this.stream = options.stream
    this.meanUs = options.meanUs
    this.#isHarmless = options.isHarmless
  }

  /** The id that its log gets. */
  get directory(): DirectoryId {
    return `${this.node.slice(1)}d${this.#wipes}`.padStart(16, '0') as DirectoryId
  }

  /** The homes whose contents differ from what was written. */
  get damaged(): ReadonlySet<Home> {
    const homes = new Set<Home>()
    if (this.records.isDamaged || this.isCondemned) homes.add('records')
    if (this.votes.isDamaged) homes.add('votes')
    if (this.snapshots.isDamaged) homes.add('snapshots')
    return homes
  }

  hasSnapshot(meta: SnapshotMeta): boolean {
    return this.snapshots.has(snapshotName(meta))
  }

  delayUs(nowUs: number, sync: boolean): number {
    const us = sync ? 100 + this.stream.around(this.meanUs) : 20 + this.stream.around(this.meanUs / 10)
    return Math.max(us, this.stalledUntilUs - nowUs)
  }

  /** Whether durable batches may be lost, leaving these records. */
  readonly mayLose: IsTold = (left, now) => {
    const loss = judgeLoss(this, left, now)
    if (loss === 'told') return true
    if (loss === 'hidden' || !this.#isHarmless(loss)) return false
    this.silentlyLost = loss.from
    return true
  }

  crash(how: 'kill' | 'power'): void {
    this.votes.crash(how, this.stream)
    this.records.crash(how, this.stream, this.mayLose)
    if (this.partial === null) return
    const { bytes, synced } = this.partial
    const kept = how === 'kill' ? bytes.length : this.stream.between(synced, bytes.length)
    this.partial.bytes = bytes.slice(0, kept)
  }

  /** Cancels the faults planned for the next write. */
  disarm(): void {
    this.records.disarm()
    this.votes.disarm()
  }

  wipe(wipedAt: Index): void {
    this.records.replace([])
    this.votes.wipe()
    this.snapshots.files.clear()
    this.snapshots.find()
    this.snapshots.settle()
    this.partial = null
    this.isCondemned = false
    this.isCondemnedDurably = false
    this.quarantining = null
    this.silentlyLost = null
    this.image.wipe()
    this.isWiped = true
    this.#wipes += 1
    this.wipedAt = wipedAt
    this.promised = this.image.hardState
  }
}
