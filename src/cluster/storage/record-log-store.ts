import { InvariantError, assert } from '../../std/assert.ts'
import type { Clock } from '../../std/clock.ts'
import type { SnapshotMeta } from '../raft/effects.ts'
import type { Entry } from '../raft/entry.ts'
import type { ClusterId, DirectoryId, NodeId } from '../../model/ids.ts'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import { openFiles } from '../../std/os/open-files.ts'
import { EncodingBuffer, encodeEntries, hashAt, hashOfEntry } from './entry-record.ts'
import { LogCleaner } from './log-cleaner.ts'
import { foreignError, loadLog } from './log-loading.ts'
import type { LoadedLog } from './log-loading.ts'
import * as record from './log-record.ts'
import type { Damage, Head, OpenMeta, StoredQuarantine } from './log-record.ts'
import { LogIndex } from './log-index.ts'
import { LogScrub } from './log-scrub.ts'
import type {
  BootstrapPromise,
  LogBatch,
  LogStore,
  Quarantine,
  QuarantinedLog,
  ScrubReport,
  StoredNode,
} from './log-store.ts'
import { advanceTail, assertFree, assertSamePromise, keptIndex } from './log-tail.ts'
import type { LogTail } from './log-tail.ts'
import { randomDirectoryId, settleNodeId } from './node-id.ts'
import { quarantineAfter, quarantinedRecords } from './quarantined-log.ts'
import type { RecordBatch, Records, SlotFile } from './records.ts'
import { disagreement, knownEnd, knownHardState, knownIdentity } from './vote-cross-check.ts'
import { VoteFile } from './vote-file.ts'
import type { VoteRecord } from './vote-record.ts'

/**
 * A LogStore over a record database and a vote file. The database makes a synced batch atomic and durable, but detects
 * neither a lost batch nor a flipped bit. Each entry therefore has a checksum and a chain hash, each batch rewrites the
 * head record, and `open` verifies all of these and that the vote file is not ahead. Compacted entries are gone as soon
 * as the head record says so. Their keys are deleted in the background.
 */
export class RecordLogStore implements LogStore {
  readonly #where: string
  readonly #firstGeneration: number
  readonly #newDirectory: DirectoryId
  readonly #records: Records
  readonly #vote: VoteFile
  readonly #cleaner: LogCleaner
  readonly #scrub: LogScrub
  readonly #buffer = new EncodingBuffer()
  #meta: OpenMeta | null = null
  #head: Head = emptyHead
  #places = new LogIndex(1, record.chainStart)
  #snapshot: SnapshotMeta | null = null
  #condemned: string | null = null
  #damaged: Damaged | null = null
  /** No write has changed the log since it was opened. */
  #isUntouched = true
  #lastQuarantine: StoredQuarantine | null = null
  #writing = false
  /** The error of the first failed write. Every later write fails with it too. */
  #fatalError: Error | null = null

  constructor({ where, records, voteFile, clock, firstGeneration = 1, newDirectory }: RecordLogStoreOptions) {
    this.#where = where
    this.#newDirectory = newDirectory ?? randomDirectoryId()
    // Generation 0 means that no start has completed, so it must not result from a clock that starts at 0.
    this.#firstGeneration = Math.max(1, firstGeneration)
    this.#records = records
    const failed = (error: unknown): void => void this.#fail(error)
    this.#vote = new VoteFile({ file: voteFile, clock, failed })
    this.#cleaner = new LogCleaner(records, failed)
    this.#scrub = new LogScrub(records, this.#vote, {
      expected: () => this.#expected(),
      isIdle: () => !this.#writing,
    })
  }

  get lastQuarantine(): Quarantine | null {
    return this.#lastQuarantine === null ? null : quarantineOf(this.#lastQuarantine)
  }

  async open(options: { nodeId: NodeId | null }): Promise<StoredNode> {
    assert(this.#meta === null && this.#damaged === null, 'the log store is opened twice')
    try {
      const broken = await this.#records.open()
      const log = await loadLog(broken?.remains ?? this.#records, this.#where)
      const found = await this.#openVote(broken === null && log.isEmpty)
      const isVoteDamaged = found !== null && record.isDamage(found)
      if (isVoteDamaged && found.isForeign) throw foreignError(this.#where, 'the vote file', found)
      const vote = isVoteDamaged ? null : found
      const condemned = vote?.condemned ?? null
      const why = condemned ?? broken?.why ?? log.why ?? disagreement(log, found)
      const known = knownIdentity(log, vote)
      if (why !== null && known === null)
        throw this.#noIdentity(`${why}, and neither the log nor the vote file identifies the node`)
      if (known !== null && known.nodeId === null)
        throw this.#noIdentity('the log and the vote file have different node ids')
      const nodeId = settleNodeId({ given: options.nodeId, stored: known?.nodeId ?? null, where: this.#where })
      const { generation, promise, joined } = known ?? { generation: 0, promise: null, joined: null }
      const identity = { nodeId, directory: known?.directory ?? this.#newDirectory, generation, promise, joined }
      if (why === null) return await this.#begin(log, identity)
      this.#damaged = { why, log, vote, identity }
      const { snapshot, entries } = log
      const damage = { why, isMarkedForDeletion: condemned !== null }
      const hardState = knownHardState(log, vote)
      const quarantine = log.meta?.quarantine ?? null
      const previous = quarantine === null ? null : quarantineOf(quarantine)
      return { ...this.#damaged.identity, hardState, snapshot, entries, damage, quarantine: previous }
    } catch (error) {
      await Promise.allSettled([this.#vote.close(), this.#records.close()])
      if (isOwn(error)) throw error
      throw this.#failure('open', 'it must be a writable directory on a healthy disk with free space', error)
    }
  }

  async quarantine(begin: QuarantinedLog): Promise<StoredNode> {
    const { log, vote, identity } = this.#damaged ?? this.#intactLog()
    const generation = this.#generationAfter(identity)
    const seq = Math.max(log.head?.seq ?? 0, vote?.seq ?? 0) + 1
    const end = knownEnd(log, vote)
    const next = quarantinedRecords({ begin, log, end, seq, identity: { ...identity, generation } })
    try {
      await this.#records.replace(String(generation), next.rows)
      this.#meta = next.meta
      this.#head = next.head
      this.#places = next.places
      this.#snapshot = begin.snapshot
      this.#lastQuarantine = next.meta.quarantine
      await this.#vote.saveTwice(this.#voteRecord(next.meta))
    } catch (error) {
      throw this.#fail(error)
    }
    this.#damaged = null
    const { hardState, snapshot, entries } = begin
    const { quarantine: _, ...node } = next.meta
    return { ...node, hardState, snapshot, entries, damage: null, quarantine: this.lastQuarantine }
  }

  write(batch: LogBatch): Promise<void> {
    return this.#exclusively(async (meta) => {
      const before = this.#head
      const writing = this.#records.batch()
      const { hardState, snapshot, firstIndex, lastIndex } = this.#stageLogChange(writing, batch)
      const nextMeta = this.#withVerification(meta, batch.install !== null)
      const changesMeta = nextMeta !== meta
      if (changesMeta) writing.put(record.metaKey, record.encodeMeta(nextMeta))
      const head: Head = {
        seq: before.seq + 1,
        hardState,
        firstIndex,
        lastIndex,
        snapshotIndex: snapshot?.index ?? 0,
        lastHash: this.#places.hash(lastIndex),
        anchor: this.#places.anchor,
      }
      writing.put(record.headKey, record.encodeHead(head))

      // Always sync a change of the first index, because no key may be deleted before that is durable.
      const sync = batch.sync || firstIndex !== before.firstIndex || changesMeta
      await writing.write({ sync })
      this.#head = head
      this.#snapshot = snapshot
      this.#meta = nextMeta

      const { term, vote, isRecovering } = before.hardState
      const changesVote = hardState.term !== term || hardState.vote !== vote || hardState.isRecovering !== isRecovering
      if (changesVote && sync) await this.#vote.saveDurably(this.#voteRecord(nextMeta))
      else if (sync) this.#vote.save(this.#voteRecord(nextMeta))
      // Cleanup waits for the first write, because until then the log may still be quarantined.
      if (this.#isUntouched) this.#cleaner.deleteBelow(firstIndex)
      else this.#cleaner.deleteRange(before.firstIndex, Math.min(firstIndex - 1, before.lastIndex))
      this.#isUntouched = false
    })
  }

  /** Adds the batch's truncation, entries and snapshot to `writing`, and updates the index in memory to match. */
  #stageLogChange(writing: RecordBatch, batch: LogBatch): LogTail {
    const places = this.#places
    const tail = this.#tail()
    const installsSnapshot = batch.install !== null
    const lastKept = keptIndex(tail, batch)
    const keepsEntries = !installsSnapshot && lastKept >= places.firstIndex
    const lastKeptTerm = keepsEntries ? places.term(lastKept) : (this.#snapshot?.term ?? 0)
    const next = advanceTail(tail, batch, lastKeptTerm)

    for (let index = lastKept + 1; index <= this.#head.lastIndex; index += 1) writing.delete(record.entryKey(index))
    if (installsSnapshot) this.#places = new LogIndex(lastKept + 1, record.chainStart)
    else places.truncate(lastKept)
    this.#append(writing, batch.entries)
    if (!installsSnapshot) places.begin(next.firstIndex)

    const { snapshot } = next
    const hasNewSnapshot = snapshot !== null && snapshot !== tail.snapshot
    if (hasNewSnapshot) writing.put(record.snapshotKey, record.encodeSnapshotMeta(snapshot))
    return next
  }

  writePromise(promise: BootstrapPromise): Promise<void> {
    return this.#exclusively(async (meta) => {
      assert(meta.joined === null, () => `joined ${meta.joined}, now to form ${promise.clusterId}`)
      assertSamePromise(meta.promise, promise)
      await this.#writeMeta({ ...meta, promise })
    })
  }

  writeJoined(clusterId: ClusterId): Promise<void> {
    return this.#exclusively(async (meta) => {
      assertFree(meta, clusterId)
      await this.#writeMeta({ ...meta, joined: clusterId })
    })
  }

  renewGeneration(): Promise<void> {
    return this.#exclusively((meta) =>
      this.#writeMeta({ ...meta, generation: Math.max(meta.generation, this.#firstGeneration) }),
    )
  }

  async markForDeletion(why: string): Promise<void> {
    const meta = this.#opened()
    this.#condemned = why
    try {
      await this.#vote.saveTwice(this.#voteRecord(meta))
    } catch (error) {
      throw this.#fail(error)
    }
  }

  async scrub(): Promise<ScrubReport> {
    this.#opened()
    try {
      // Wait for the compaction after a repair, which removes the corrupt copy.
      await this.#cleaner.idle()
      return await this.#scrub.next()
    } catch (error) {
      throw isOwn(error) ? error : this.#failure('verify', 'check the health of its disk', error)
    }
  }

  rewrite(entries: readonly Entry[]): Promise<void> {
    return this.#exclusively(async (meta) => {
      const writing = this.#records.batch()
      const first = entries[0]?.index ?? 0
      const written = entries.length === 0 ? [] : encodeEntries(entries, this.#places.hash(first - 1))
      for (const [at, bytes] of written.entries()) {
        const index = first + at
        assert(this.#places.isHash(index, hashOfEntry(bytes)), () => `entry ${index} is not what was written before`)
        writing.put(record.entryKey(index), bytes)
      }
      writing.put(record.metaKey, record.encodeMeta(meta))
      writing.put(record.directoryKey, record.encodeDirectory(meta.directory))
      if (this.#snapshot !== null) writing.put(record.snapshotKey, record.encodeSnapshotMeta(this.#snapshot))
      writing.put(record.headKey, record.encodeHead(this.#head))
      await writing.write({ sync: true })
      const range = this.#scrub.takeCorruptRange()
      if (range !== null) this.#cleaner.compact(range.from, range.to)
    })
  }

  async close(): Promise<void> {
    assert(!this.#writing, 'the log store is closed during a write')
    await this.#cleaner.end()
    try {
      await this.#vote.close()
    } finally {
      await this.#records.close()
    }
  }

  /** If there are no records yet, an unreadable vote file is the torn first write. */
  async #openVote(isNew: boolean): Promise<VoteRecord | Damage | null> {
    const found = await this.#vote.open()
    const isBroken = found !== null && record.isDamage(found) && !found.isForeign
    return isNew && isBroken && this.#vote.hasOneSlot ? null : found
  }

  /** Generation 0 means that no start has completed. */
  #generationAfter({ generation }: Identity): number {
    return generation === 0 ? this.#firstGeneration : generation + 1
  }

  /** Durably records this start, in the log and the vote file. */
  async #begin(log: LoadedLog, identity: Identity): Promise<StoredNode> {
    const hardState = log.head?.hardState ?? emptyHead.hardState
    const kept = log.meta?.quarantine ?? null
    const quarantine = hardState.isRecovering ? kept : null
    const meta: OpenMeta = { ...identity, generation: this.#generationAfter(identity), quarantine }
    this.#head = log.head ?? emptyHead
    this.#places = log.places
    this.#snapshot = log.snapshot
    this.#lastQuarantine = kept
    // Create the vote file before the first record, so that records without it always mean corruption.
    if (log.isEmpty) await this.#vote.saveDurably(this.#voteRecord({ ...meta, generation: 0 }))
    const writing = this.#records.batch()
    writing.put(record.metaKey, record.encodeMeta(meta))
    writing.put(record.directoryKey, record.encodeDirectory(meta.directory))
    writing.put(record.headKey, record.encodeHead(this.#head))
    await writing.write({ sync: true })
    await this.#vote.saveDurably(this.#voteRecord(meta))
    if (kept === null && !hardState.isRecovering) await this.#records.removeOldCopies()
    this.#meta = meta
    const { snapshot, entries } = log
    const { quarantine: _, ...node } = meta
    return { ...node, hardState, snapshot, entries, damage: null, quarantine: this.lastQuarantine }
  }

  /** Describes an intact log that must be quarantined because its snapshot is lost. */
  #intactLog(): Damaged {
    const meta = this.#opened()
    assert(this.#isUntouched, 'a log is set aside before anything is written')
    const { quarantine: _, ...identity } = meta
    const snapshot = this.#snapshot
    const log = { meta, head: this.#head, snapshot, entries: [], places: this.#places, isEmpty: false, why: null }
    return { why: 'the snapshot is lost', log, vote: null, identity }
  }

  #append(writing: RecordBatch, entries: readonly Entry[]): void {
    if (entries.length === 0) return
    const places = this.#places
    const key = new Uint8Array(record.entryKeyBytes)
    let at = 0
    let size = 0
    for (const bytes of encodeEntries(entries, places.hash(places.lastIndex), this.#buffer)) {
      const entry = entries[at]
      assert(entry !== undefined, 'each record is one of the entries')
      writing.put(record.entryKey(entry.index, key), bytes)
      places.append(entry.term, bytes, hashAt)
      at += 1
      size += bytes.length
    }
    this.#cleaner.written(size)
  }

  /** Updates the quarantine's verification result. Returns the same object if nothing changed. */
  #withVerification(meta: OpenMeta, isInstall: boolean): OpenMeta {
    if (meta.quarantine === null) return meta
    const quarantine = quarantineAfter(meta.quarantine, this.#places, isInstall)
    if (quarantine === meta.quarantine) return meta
    this.#lastQuarantine = quarantine
    return { ...meta, quarantine }
  }

  async #writeMeta(meta: OpenMeta): Promise<void> {
    const writing = this.#records.batch()
    writing.put(record.metaKey, record.encodeMeta(meta))
    await writing.write({ sync: true })
    this.#meta = meta
    await this.#vote.saveDurably(this.#voteRecord(meta))
  }

  #voteRecord(meta: OpenMeta): VoteRecord {
    const { quarantine: _, ...identity } = meta
    const { seq, hardState, lastIndex, lastHash } = this.#head
    const { term, vote, isRecovering } = hardState
    const condemned = this.#condemned
    return { ...identity, seq, term, vote, isRecovering, condemned, lastIndex, lastHash }
  }

  #tail(): LogTail {
    const { hardState, firstIndex, lastIndex } = this.#head
    const snapshot = this.#snapshot
    const lastTerm = lastIndex >= firstIndex ? this.#places.term(lastIndex) : (snapshot?.term ?? 0)
    return { hardState, snapshot, firstIndex, lastIndex, lastTerm }
  }

  #expected(): { readonly places: LogIndex; readonly others: readonly (readonly [Uint8Array, Uint8Array])[] } {
    const others: [Uint8Array, Uint8Array][] = [
      [record.metaKey, record.encodeMeta(this.#opened())],
      [record.headKey, record.encodeHead(this.#head)],
      [record.directoryKey, record.encodeDirectory(this.#opened().directory)],
    ]
    if (this.#snapshot !== null) others.push([record.snapshotKey, record.encodeSnapshotMeta(this.#snapshot)])
    return { places: this.#places, others }
  }

  /**
   * One write at a time (R4 in raft/raft.ts). Any error fails the store permanently (R10), because a retry could hide
   * lost data.
   */
  async #exclusively(write: (meta: OpenMeta) => Promise<void>): Promise<void> {
    const meta = this.#opened()
    if (this.#fatalError !== null) throw this.#fatalError
    assert(!this.#writing, 'a second write is started before the first has ended')
    this.#writing = true
    try {
      await write(meta)
    } catch (error) {
      throw this.#fail(error)
    } finally {
      this.#writing = false
      this.#scrub.written()
    }
  }

  #fail(error: unknown): Error {
    this.#fatalError ??= isOwn(error) ? error : this.#failure('write to', remedyFor(error), error)
    return this.#fatalError
  }

  #opened(): OpenMeta {
    assert(this.#meta !== null, 'the log store is not open')
    return this.#meta
  }

  #noIdentity(what: string): OperatingError {
    return new OperatingError(
      'storage-failed',
      `open ${this.#where}: ${what}: nothing was changed; remove this node from the cluster and let it join under a new id with an empty data directory`,
    )
  }

  #failure(verb: string, what: string, cause: unknown): OperatingError {
    return new OperatingError('storage-failed', `${verb} ${this.#where} failed: ${what}`, { cause })
  }
}

export type RecordLogStoreOptions = {
  /** The folder, for error messages. */
  readonly where: string
  readonly records: Records
  readonly voteFile: SlotFile
  readonly clock: Clock
  /** At least 1. Peers remember generations, so a node that lost its disk must not look like an earlier start. */
  readonly firstGeneration?: number
  /** The id for a directory that has none. Random by default. */
  readonly newDirectory?: DirectoryId
}

type Identity = Omit<OpenMeta, 'quarantine'>

type Damaged = {
  readonly why: string
  readonly log: LoadedLog
  readonly vote: VoteRecord | null
  /** As of the last start. */
  readonly identity: Identity
}

function isOwn(error: unknown): error is Error {
  return error instanceof InvariantError || error instanceof OperatingError
}

function quarantineOf({ why, lostUpTo, verified }: StoredQuarantine): Quarantine {
  return { why, lostUpTo, verified }
}

const emptyHead: Head = {
  seq: 0,
  hardState: { term: 0, vote: null, commit: 0, isRecovering: false },
  firstIndex: 1,
  lastIndex: 0,
  snapshotIndex: 0,
  anchor: record.chainStart,
  lastHash: record.chainStart,
}

function remedyFor(error: unknown): string {
  const lacksFiles = /too many open files/i.test(describeError(error))
  return `${lacksFiles ? openFiles().advice : 'free disk space or replace the disk'}, then restart the node`
}
