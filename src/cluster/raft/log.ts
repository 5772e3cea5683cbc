/** Raft's log, as the core sees it in memory. The driver writes it to the disk in batches. */
import type { TermStarts } from '../../model/cluster/term-starts.ts'
import { assert } from '../../std/assert.ts'
import { decodeConfiguration, noConfiguration } from './configuration.ts'
import type { Configuration } from './configuration.ts'
import type { Persist, SnapshotMeta } from './effects.ts'
import { entryBytes } from './entry.ts'
import type { Entry, Index, Term } from './entry.ts'
import { TermList } from './term-list.ts'

/** The log's part of a write batch. */
type Unwritten = Pick<Persist, 'install' | 'compact' | 'truncateFrom' | 'entries'>

/**
 * The in-memory log. It holds the entries after its base, and tracks which of them are being written and which are
 * durable. Indexes are contiguous and terms never decrease. A finished write counts only for entries that have not been
 * replaced since. A snapshot covers the compacted entries, all of which were committed. The owner decides when to
 * truncate, compact or install.
 */
export class RaftLog {
  /** The position before the first retained entry. It is the only compacted position whose term and time are known. */
  #base: { readonly index: Index; readonly term: Term; readonly time: number }
  #snapshot: SnapshotMeta | null
  #entries: Entry[] = []
  /** Cumulative sizes, parallel to `#entries`, counted from some point at or before the base. */
  #bytesUpTo: number[] = []
  #bytesUpToBase = 0
  /** The configuration at the base or snapshot, then all later ones. The last is in effect from its append (R12). */
  #configurations: { readonly index: Index; readonly configuration: Configuration }[]
  readonly #terms = new TermList()
  #durableIndex: Index
  /** The last index included in a batch. Later entries wait for the next one. */
  #writtenIndex: Index
  /** Pending operations for the next batch: see `Persist`. */
  #install: SnapshotMeta | null = null
  #compact: Persist['compact'] = null
  #truncateFrom: Index | null = null
  /** For each batch in flight, the index that it will make durable. Truncation lowers it. */
  readonly #writes: { readonly seq: number; upTo: Index }[] = []

  /** The snapshot and entries are durable and belong to one log, which starts with a configuration or is empty. */
  constructor({ snapshot, entries }: { snapshot: SnapshotMeta | null; entries: readonly Entry[] }) {
    const [first] = entries
    this.#snapshot = snapshot
    this.#configurations = [{ index: snapshot?.index ?? 0, configuration: snapshot?.configuration ?? noConfiguration }]
    if (first === undefined || first.index === 1 || first.index === (snapshot?.index ?? 0) + 1) {
      assert(
        snapshot !== null || first === undefined || first.kind === 'configuration',
        'a log begins with a configuration',
      )
      this.#base = first?.index === 1 ? start : (snapshot ?? start)
      if (snapshot !== null && first?.index !== 1) this.#terms.begin(snapshot, snapshot)
      this.append(entries)
    } else {
      assert(snapshot !== null && first.index <= snapshot.index, 'there is no gap behind the snapshot')
      // The preceding term is unknown, so the first entry becomes the base.
      this.#base = first
      this.#terms.begin(first, snapshot)
      this.append(entries.slice(1))
    }
    this.#durableIndex = this.lastIndex
    this.#writtenIndex = this.lastIndex
    if (snapshot === null) return
    assert(snapshot.index <= this.lastIndex, 'the log reaches the snapshot')
    assert(this.term(snapshot.index) === snapshot.term, 'the log holds what the snapshot stands for')
  }

  /** The index before the first retained entry. */
  get baseIndex(): Index {
    return this.#base.index
  }

  /** The newest local snapshot. Entries up to it may be compacted; later ones never are. */
  get snapshot(): SnapshotMeta | null {
    return this.#snapshot
  }

  get snapshotIndex(): Index {
    return this.#snapshot?.index ?? 0
  }

  get lastIndex(): Index {
    return this.#base.index + this.#entries.length
  }

  get lastTerm(): Term {
    return this.term(this.lastIndex)
  }

  /** The newest terms of this log, compacted ones too (histories.ts). */
  get terms(): TermStarts {
    return this.#terms.newest
  }

  termsUpTo(index: Index): TermStarts {
    return this.#terms.upTo(index)
  }

  /** Log time of the last entry. */
  get lastTime(): number {
    return (this.#entries.at(-1) ?? this.#base).time
  }

  /** Total size of the retained entries. */
  get bytes(): number {
    return this.#bytesUpToLast - this.#bytesUpToBase
  }

  /** The disk matches this log up to this index. */
  get durableIndex(): Index {
    return this.#durableIndex
  }

  /** The last index that has been handed to the disk. */
  get writtenIndex(): Index {
    return this.#writtenIndex
  }

  get configuration(): Configuration {
    return this.#newestConfiguration.configuration
  }

  /** The index of the newest configuration. For one from a snapshot, the snapshot's index. */
  get configurationIndex(): Index {
    return this.#newestConfiguration.index
  }

  /** The configuration in effect at `index`, which must not precede the snapshot. */
  configurationAt(index: Index): Configuration {
    const effective = this.#configurations.findLast((one) => one.index <= index)
    assert(effective !== undefined, () => `the configuration at ${index} is known`)
    return effective.configuration
  }

  /** The term at `index`, which must not precede the base. Index 0 has term 0. */
  term(index: Index): Term {
    return index === this.#base.index ? this.#base.term : this.entry(index).term
  }

  /** The log time at `index`, which must not precede the base. */
  time(index: Index): number {
    return index === this.#base.index ? this.#base.time : this.entry(index).time
  }

  entry(index: Index): Entry {
    const entry = this.#entries[index - this.#base.index - 1]
    assert(entry !== undefined, () => `the log has an entry ${index}`)
    return entry
  }

  /**
   * Whether the entry at `index` has this term; (0, 0) always matches. Indexes before the base match too: they cannot
   * be compared, but they were committed, so every leader has them.
   */
  matches(index: Index, term: Term): boolean {
    return index < this.#base.index || (index <= this.lastIndex && this.term(index) === term)
  }

  /** Whether a log that ends at (lastIndex, lastTerm) is at least as up to date as this one (paper 5.4.1). */
  isUpToDate(lastIndex: Index, lastTerm: Term): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex)
  }

  /** Whether this log is at least as up to date as one that ends at (lastIndex, lastTerm). */
  reaches(lastIndex: Index, lastTerm: Term): boolean {
    return this.lastTerm > lastTerm || (this.lastTerm === lastTerm && this.lastIndex >= lastIndex)
  }

  /** The entries in [from, to]. `from` must be after the base. */
  between(from: Index, to: Index): readonly Entry[] {
    assert(from > this.#base.index || to < from, () => `entry ${from} is not compacted`)
    return this.#entries.slice(from - this.#base.index - 1, Math.max(0, to - this.#base.index))
  }

  /** The entries from `from` on that fit in `bytesMax`, but at least one if any exists. */
  batch(from: Index, bytesMax: number): readonly Entry[] {
    const before = this.#bytesBefore(from)
    let to = from
    while (to < this.lastIndex && this.#bytesBefore(to + 2) - before <= bytesMax) to += 1
    return this.between(from, to)
  }

  /** Total size of the entries after `index`. */
  bytesAfter(index: Index): number {
    return this.#bytesUpToLast - this.#bytesBefore(index + 1)
  }

  /**
   * The highest index at or below `upTo` whose term is at most `term`. Terms never decrease, so this is a binary
   * search. Returns an index before the base if the answer was compacted.
   */
  lastIndexWithTermAtMost(term: Term, upTo: Index): Index {
    let low = Math.max(0, Math.min(upTo, this.#base.index - 1))
    let high = Math.min(upTo, this.lastIndex)
    while (low < high) {
      const middle = Math.ceil((low + high) / 2)
      if (this.term(middle) <= term) low = middle
      else high = middle - 1
    }
    return low
  }

  append(entries: readonly Entry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, () => `entry ${entry.index} follows ${this.lastIndex}`)
      assert(entry.term >= Math.max(1, this.lastTerm), () => `the term of entry ${entry.index} does not fall`)
      if (entry.kind === 'configuration' && entry.index > this.configurationIndex) {
        const configuration = decodeConfiguration(entry.data)
        assert(configuration !== undefined, () => `entry ${entry.index} holds a configuration`)
        this.#configurations.push({ index: entry.index, configuration })
      }
      this.#bytesUpTo.push(this.#bytesUpToLast + entryBytes(entry))
      this.#entries.push(entry)
      this.#terms.appended(entry)
    }
  }

  truncateFrom(index: Index): void {
    const kept = index - 1 - this.#base.index
    assert(kept >= 0 && index > 1 && index <= this.lastIndex, () => `entry ${index} can be truncated`)
    this.#entries.length = kept
    this.#bytesUpTo.length = kept
    this.#terms.truncatedFrom(index)
    while (this.configurationIndex >= index) this.#configurations.pop()
    if (index <= this.#writtenIndex) {
      this.#truncateFrom = Math.min(this.#truncateFrom ?? index, index)
      this.#writtenIndex = index - 1
    }
    this.#invalidateFrom(index)
  }

  /** Drops and returns the entries before `firstIndex`. The local snapshot must cover all of them. */
  compact(firstIndex: Index, snapshot: SnapshotMeta): readonly Entry[] {
    assert(
      firstIndex > this.#base.index && firstIndex <= snapshot.index + 1,
      () => `the log can begin at ${firstIndex}`,
    )
    assert(snapshot.index >= this.snapshotIndex && snapshot.index <= this.#durableIndex, 'a snapshot never moves back')
    assert(this.term(snapshot.index) === snapshot.term, 'the snapshot is of this log')
    const { index, term, time } = {
      index: firstIndex - 1,
      term: this.term(firstIndex - 1),
      time: this.time(firstIndex - 1),
    }
    const dropped = this.#entries.splice(0, index - this.#base.index)
    this.#bytesUpToBase = this.#bytesUpTo.splice(0, dropped.length).at(-1) ?? this.#bytesUpToBase
    this.#base = { index, term, time }
    this.#terms.compactedUpTo(index)
    this.#snapshot = snapshot
    const effective = this.#configurations.findLastIndex((one) => one.index <= snapshot.index)
    this.#configurations = this.#configurations.slice(effective)
    this.#compact = { firstIndex, snapshot }
    return dropped
  }

  /** Replaces the whole log with a leader's snapshot. Writes in flight no longer make it durable. */
  install(snapshot: SnapshotMeta): void {
    this.#base = snapshot
    this.#snapshot = snapshot
    this.#entries = []
    this.#terms.begin(snapshot, snapshot)
    this.#bytesUpTo = []
    this.#bytesUpToBase = 0
    this.#configurations = [{ index: snapshot.index, configuration: snapshot.configuration }]
    this.#install = snapshot
    this.#compact = null
    this.#truncateFrom = null
    this.#writtenIndex = snapshot.index
    this.#invalidateFrom(snapshot.index)
  }

  /** Whether there are unwritten changes that other nodes may come to depend on. */
  get hasUnwritten(): boolean {
    return this.#install !== null || this.#truncateFrom !== null || this.#writtenIndex < this.lastIndex
  }

  /** Whether there is an unwritten compaction, on which no other node depends. */
  get hasUnwrittenCompaction(): boolean {
    return this.#compact !== null
  }

  /** Assigns all unwritten changes to batch `seq`. */
  takeUnwritten(seq: number): Unwritten {
    const unwritten = {
      install: this.#install,
      compact: this.#compact,
      truncateFrom: this.#truncateFrom,
      entries: this.between(this.#writtenIndex + 1, this.lastIndex),
    }
    this.#install = null
    this.#compact = null
    this.#truncateFrom = null
    this.#writtenIndex = this.lastIndex
    this.#writes.push({ seq, upTo: this.lastIndex })
    return unwritten
  }

  /** Batch `seq` is durable. Batches finish in order. */
  written(seq: number): void {
    const write = this.#writes.shift()
    assert(write?.seq === seq, () => `write ${seq} is the oldest one under way`)
    this.#durableIndex = Math.max(this.#durableIndex, write.upTo)
  }

  get #newestConfiguration(): { readonly index: Index; readonly configuration: Configuration } {
    const newest = this.#configurations.at(-1)
    assert(newest !== undefined, 'a log has a configuration')
    return newest
  }

  get #bytesUpToLast(): number {
    return this.#bytesUpTo.at(-1) ?? this.#bytesUpToBase
  }

  #bytesBefore(index: Index): number {
    return this.#bytesUpTo[index - this.#base.index - 2] ?? this.#bytesUpToBase
  }

  #invalidateFrom(index: Index): void {
    this.#durableIndex = Math.min(this.#durableIndex, index - 1)
    for (const write of this.#writes) write.upTo = Math.min(write.upTo, index - 1)
  }
}

const start = { index: 0, term: 0, time: 0 }
