import type { Index } from '../raft/entry.ts'
import { entryKey, entryKeyBytes, indexOfKey } from './log-record.ts'
import type { Records } from './records.ts'

/**
 * Deletes the keys of compacted entries in the background, and reclaims their disk space. Those keys are never written
 * again, so the order of these batches does not matter.
 */
export class LogCleaner {
  readonly #records: Records
  readonly #failed: (error: unknown) => void
  readonly #work: (() => Promise<void>)[] = []
  #running: Promise<void> | null = null
  /** Entry bytes written since space was last reclaimed. */
  #writtenBytes = 0
  #isEnding = false

  constructor(records: Records, failed: (error: unknown) => void) {
    this.#records = records
    this.#failed = failed
  }

  written(bytes: number): void {
    this.#writtenBytes += bytes
  }

  /** Deletes the entries in [from, to]. */
  deleteRange(from: Index, to: Index): void {
    if (from > to) return
    this.#begin(async () => {
      for (let at = from; at <= to && !this.#isEnding; at += keysPerBatch)
        await this.#delete(entryKeys(at, Math.min(to, at + keysPerBatch - 1)))
      await this.#reclaim(to)
    })
  }

  /** Deletes any entries below the index that an earlier process left behind. */
  deleteBelow(firstIndex: Index): void {
    this.#begin(async () => {
      const rows = this.#records.iterate(entryKey(0), entryKey(firstIndex))
      try {
        while (!this.#isEnding) {
          const keys = (await rows.next()).map(([key]) => key)
          if (keys.length === 0) return
          await this.#delete(keys.filter((key) => indexOfKey(key) !== undefined))
        }
      } finally {
        await rows.close()
      }
    })
  }

  /** Compacts a key range. */
  compact(from: Uint8Array, to: Uint8Array): void {
    this.#begin(() => this.#records.compact(from, to))
  }

  /** Resolves when no work is in progress. */
  async idle(): Promise<void> {
    await this.#running
  }

  /** Starts no further work, and resolves when the current work has finished. */
  async end(): Promise<void> {
    this.#isEnding = true
    await this.#running
  }

  #begin(work: () => Promise<void>): void {
    this.#work.push(work)
    this.#running ??= this.#run()
  }

  async #run(): Promise<void> {
    try {
      for (let work = this.#work.shift(); work !== undefined && !this.#isEnding; work = this.#work.shift()) await work()
    } catch (error) {
      this.#isEnding = true
      this.#failed(error)
    }
    // Cleared in the same tick as the last queue check, so that later work starts a new run.
    this.#running = null
  }

  async #delete(keys: Iterable<Uint8Array>): Promise<void> {
    const batch = this.#records.batch()
    for (const key of keys) batch.delete(key)
    await batch.write({ sync: false })
  }

  /** LevelDB keeps deleted entries until it happens to compact their files. */
  async #reclaim(to: Index): Promise<void> {
    if (this.#writtenBytes < reclaimBytes || this.#isEnding) return
    this.#writtenBytes = 0
    await this.#records.compact(entryKey(0), entryKey(to + 1))
  }
}

const keysPerBatch = 1000

/** Entry bytes written after which a forced compaction is worthwhile. */
const reclaimBytes = 4 * 1024 * 1024

/** Reuses one buffer, so each key is valid only until the next. */
function* entryKeys(from: Index, to: Index): Generator<Uint8Array> {
  const key = new Uint8Array(entryKeyBytes)
  for (let at = from; at <= to; at += 1) yield entryKey(at, key)
}
