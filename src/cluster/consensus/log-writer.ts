import { assert } from '../../std/assert.ts'
import type { Clock } from '../../std/clock.ts'
import type { Persist } from '../raft/effects.ts'
import type { Entry, Index } from '../raft/entry.ts'
import type { LogBatch, LogStore } from '../storage/log-store.ts'
import type { MutableCounters } from './status-report.ts'
import { SyncTimes } from './sync-times.ts'

/**
 * The log's only writer (R4 in raft/raft.ts). Batches that arrive during a write are merged into the next one (group
 * commit). Other writes run between batches. After a failed write it never writes again (R10). Raft's log limits bound
 * the queue.
 */
export class LogWriter {
  readonly #options: LogWriterOptions
  readonly #syncTimes: SyncTimes
  #queued: Persist[] = []
  /** Stays short, because each caller waits for one write before it queues another. */
  readonly #others: OtherWrite[] = []
  #inFlight: Promise<void> | undefined
  /** Monotonic times at which the running write, and the oldest queued batch, were requested. */
  #inFlightSinceMs: number | null = null
  #queuedSinceMs: number | null = null
  #ended = false

  constructor(options: LogWriterOptions) {
    this.#options = options
    this.#syncTimes = new SyncTimes(options.clock)
  }

  /** Whether writes are queued. Batches that need no sync do not count. */
  get hasWaiting(): boolean {
    return this.#mustWrite || this.#others.length > 0
  }

  /** The age of the oldest unfinished write, or 0. */
  get oldestMs(): number {
    return this.#inFlightSinceMs === null ? 0 : this.#options.clock.monotonic() - this.#inFlightSinceMs
  }

  /** The p99 duration of recent synced writes, or 0. */
  get syncP99Ms(): number {
    return this.#syncTimes.p99Ms
  }

  write(persist: Persist): void {
    this.#queued.push(persist)
    if (persist.mustSync) this.#queuedSinceMs ??= this.#options.clock.monotonic()
    if (persist.mustSync && this.#inFlight === undefined) this.#begin(() => this.#writeQueued())
  }

  /** Writes the queued commit hints: batches that need no sync, and otherwise wait for the next one that does. */
  writeHints(): void {
    if (this.#queued.length > 0 && this.#inFlight === undefined) this.#begin(() => this.#writeQueued())
  }

  /** Queues a write other than a batch. It runs before the queued batches. */
  perform(write: OtherWrite['write'], done: OtherWrite['done']): void {
    this.#others.push({ write, done })
    if (this.#inFlight === undefined) this.#startNext()
  }

  /** Whether no queued batch affects the entries up to this index, so that the disk matches Raft's log there. */
  isSettled(upTo: Index): boolean {
    return this.#queued.every(({ install, compact, truncateFrom, entries }) => {
      const from = truncateFrom ?? entries[0]?.index ?? Infinity
      return install === null && compact === null && from > upTo
    })
  }

  /** Starts no further write, and resolves when the running one has finished. */
  async end(): Promise<void> {
    this.#ended = true
    await this.#inFlight
  }

  #begin(work: () => Promise<void>, done: () => void = () => undefined): void {
    if (!this.#ended) this.#inFlight = this.#run(work, done)
  }

  async #run(work: () => Promise<void>, done: () => void): Promise<void> {
    try {
      await work()
      this.#inFlight = undefined
      this.#inFlightSinceMs = null
      if (!this.#ended) done()
      // Start any write that was queued meanwhile.
      if (this.#inFlight === undefined) this.#startNext()
    } catch (error) {
      if (this.#ended) return
      this.#ended = true
      this.#options.failed(error)
    }
  }

  #startNext(): void {
    const other = this.#others.shift()
    if (other !== undefined) this.#begin(() => this.#timed(true, other.write), other.done)
    else if (this.#mustWrite) this.#begin(() => this.#writeQueued())
  }

  async #writeQueued(): Promise<void> {
    while (!this.#ended) {
      const persists = this.#queued
      this.#queued = []
      this.#inFlightSinceMs = this.#queuedSinceMs
      this.#queuedSinceMs = null
      const batch = mergePersists(persists)
      await this.#timed(batch.sync, (store) => store.write(batch))
      this.#options.counters.appendedEntries += batch.entries.length
      if (!this.#ended) this.#options.durable(persists)
      const isOtherWriteWaiting = this.#others.length > 0
      if (isOtherWriteWaiting || !this.#mustWrite) return
    }
  }

  get #mustWrite(): boolean {
    return this.#queued.some((persist) => persist.mustSync)
  }

  async #timed(isSynced: boolean, write: (store: LogStore) => Promise<void>): Promise<void> {
    const { store, clock, counters, pausedMs = () => 0 } = this.#options
    const startMs = clock.monotonic()
    const pausedBeforeMs = pausedMs()
    this.#inFlightSinceMs ??= startMs
    await write(store)
    counters.persistBatches += 1
    if (!isSynced) return
    counters.persistSyncs += 1
    counters.persistMs += this.#syncTimes.add(startMs, pausedMs() - pausedBeforeMs)
  }
}

type OtherWrite = { readonly write: (store: LogStore) => Promise<void>; readonly done: () => void }

export type LogWriterOptions = {
  readonly store: LogStore
  readonly clock: Clock
  readonly counters: MutableCounters
  /** The total time for which the process was paused, which says nothing about the disk. */
  readonly pausedMs?: () => number
  /** Called once for each batch, in `seq` order. */
  readonly durable: (persists: readonly Persist[]) => void
  /** Called at most once. Nothing becomes durable afterwards. */
  readonly failed: (error: unknown) => void
}

/** Merges batches into one with the same effect on the log. */
export function mergePersists(persists: readonly Omit<Persist, 'then'>[]): LogBatch {
  const last = persists.at(-1)
  assert(last !== undefined, 'a batch is made of something')
  let install: LogBatch['install'] = null
  let compact: LogBatch['compact'] = null
  let truncateFrom: number | null = null
  const entries: Entry[] = []
  for (const persist of persists) {
    if (persist.install !== null) {
      install = persist.install
      compact = null
      truncateFrom = null
      entries.length = 0
    }
    compact = persist.compact ?? compact
    const from = persist.truncateFrom
    if (from !== null) {
      truncateFrom = Math.min(truncateFrom ?? from, from)
      while ((entries.at(-1)?.index ?? 0) >= from) entries.pop()
    }
    for (const entry of persist.entries) entries.push(entry)
  }
  const sync = persists.some((persist) => persist.mustSync)
  return { hardState: last.hardState, install, compact, truncateFrom, entries, sync }
}
