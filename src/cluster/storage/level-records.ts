import { mkdir, readdir, rename, rm } from 'node:fs/promises'
import path from 'node:path'
import { Level } from 'level'
import { assert } from '../../std/assert.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { realFiles, syncFolder } from '../../std/os/files.ts'
import { inspectFolder, namesIn, salvage } from './level-files.ts'
import { LevelScrub } from './level-scrub.ts'
import { RecordsDamaged } from './records.ts'
import type { DamagedRecords, FilesReport, RecordBatch, Records, Row, RowIterator } from './records.ts'
import { syncParentOf } from './sync-folder.ts'

/**
 * Records in LevelDB, in `<dataDir>/raft/`. The files are verified before LevelDB opens them, because it may crash on a
 * corrupt table and silently skips lost data. To replace the folder, a complete new one is built as `raft.new`, the old
 * one moves to `<dataDir>/damaged/`, and the new one is renamed last.
 */
export class LevelRecords implements Records {
  readonly #dataDir: string
  readonly #folder: string
  readonly #newFolder: string
  readonly #asideFolder: string
  readonly #scrub: LevelScrub
  #db: Database | null = null
  #writes = 0
  #idleWaiters: (() => void)[] = []

  constructor(dataDir: string) {
    this.#dataDir = dataDir
    this.#folder = path.join(dataDir, 'raft')
    this.#newFolder = path.join(dataDir, 'raft.new')
    this.#asideFolder = path.join(dataDir, 'damaged')
    this.#scrub = new LevelScrub(this.#folder, {
      whenIdle: (inspect) => this.#whenIdle(inspect),
      // This range is beyond the last key, so it only flushes the write-ahead log.
      flush: () => this.compact(Uint8Array.of(0xff), Uint8Array.of(0xff, 0xff)),
    })
  }

  async open(): Promise<DamagedRecords | null> {
    assert(this.#db === null, 'the records are opened twice')
    // Owner-only, because it holds all cluster data. An existing directory keeps its mode.
    await mkdir(this.#dataDir, { recursive: true, mode: 0o700 })
    await this.#finishReplace()
    const found = await this.#inspect()
    if (typeof found === 'object') return { why: found.why, remains: await salvage(this.#folder) }
    try {
      this.#db = await openDatabase(this.#folder)
    } catch (error) {
      if (codeOf(error) === 'LEVEL_LOCKED') throw this.#locked(error)
      if (codeOf(error) !== 'LEVEL_CORRUPTION') throw error
      return { why: `LevelDB cannot open it: ${messageOf(error)}`, remains: await salvage(this.#folder) }
    }
    // LevelDB syncs its files but not their folders, and an earlier process may have died before syncing them.
    for (const at of [this.#folder, this.#dataDir]) await syncFolder(realFiles, at)
    await syncParentOf(this.#dataDir)
    return null
  }

  /** Uses an iterator: LevelDB's `get` trusts unverified Bloom filters, where a flipped bit exposes an older value. */
  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    const [value] = await wrapCorruption(this.#opened().values({ gte: key, lte: key, limit: 1 }).all())
    return value
  }

  iterate(from: Uint8Array, to: Uint8Array): RowIterator {
    const iterator = this.#opened().iterator({ gte: from, lt: to, highWaterMarkBytes: readAheadBytes })
    return { next: () => wrapCorruption(iterator.nextv(rowsPerRead)), close: () => iterator.close() }
  }

  batch(): RecordBatch {
    // A chained batch copies straight into LevelDB's memory. The array form costs four times as much.
    const batch = this.#opened().batch()
    return {
      put: (key, value) => void batch.put(key, value),
      delete: (key) => void batch.del(key),
      write: async ({ sync }) => {
        this.#writes += 1
        try {
          await batch.write({ sync })
        } finally {
          this.#writes -= 1
          if (this.#writes === 0) for (const inspect of this.#idleWaiters.splice(0)) inspect()
        }
      },
    }
  }

  compact(from: Uint8Array, to: Uint8Array): Promise<void> {
    return this.#opened().compactRange(from, to)
  }

  verify(): Promise<FilesReport> {
    return this.#scrub.next()
  }

  async replace(copyName: string, records: Iterable<Row>): Promise<void> {
    await this.close()
    await rm(this.#newFolder, { recursive: true, force: true })
    await fill(this.#newFolder, records)
    await syncFolder(realFiles, this.#newFolder)
    await syncFolder(realFiles, this.#dataDir)
    const kept = path.join(this.#asideFolder, copyName)
    await rm(kept, { recursive: true, force: true })
    await mkdir(kept, { recursive: true })
    if ((await namesIn(this.#folder)).length > 0) await rename(this.#folder, path.join(kept, 'raft'))
    else await rm(this.#folder, { recursive: true, force: true })
    for (const at of [kept, this.#asideFolder, this.#dataDir]) await syncFolder(realFiles, at)
    await rename(this.#newFolder, this.#folder)
    await syncFolder(realFiles, this.#dataDir)
    for (const name of await readdir(this.#asideFolder))
      if (name !== copyName) await rm(path.join(this.#asideFolder, name), { recursive: true })
    this.#db = await openDatabase(this.#folder)
  }

  async removeOldCopies(): Promise<void> {
    await rm(this.#asideFolder, { recursive: true, force: true })
  }

  async close(): Promise<void> {
    const db = this.#db
    this.#db = null
    await db?.close()
  }

  /** Completes or undoes an interrupted `replace`. The new folder is known to be complete once the old one is gone. */
  async #finishReplace(): Promise<void> {
    if ((await namesIn(this.#newFolder)).length === 0) return
    await this.#checkUnlocked(this.#newFolder)
    if ((await namesIn(this.#folder)).length > 0) return rm(this.#newFolder, { recursive: true })
    await rm(this.#folder, { recursive: true, force: true })
    await rename(this.#newFolder, this.#folder)
    await syncFolder(realFiles, this.#dataDir)
  }

  /** A folder that another process is writing looks corrupt, so check the lock and inspect again. */
  async #inspect(): Promise<'new' | 'sound' | { readonly why: string }> {
    const found = await inspectFolder(this.#folder)
    if (found === 'new' || found === 'sound') return found
    await this.#checkUnlocked(this.#folder)
    const again = await inspectFolder(this.#folder)
    if (again !== 'unmade') return again
    await rm(this.#folder, { recursive: true })
    return 'new'
  }

  /** LevelDB takes its lock before it reads any file, so test the lock with an open that is bound to fail. */
  async #checkUnlocked(folder: string): Promise<void> {
    if ((await namesIn(folder)).length === 0) return
    try {
      await openDatabase(folder, { createIfMissing: false, errorIfExists: true }).then((db) => db.close())
    } catch (error) {
      if (codeOf(error) === 'LEVEL_LOCKED') throw this.#locked(error)
    }
  }

  #locked(cause: unknown): OperatingError {
    return new OperatingError(
      'locked',
      `another process holds the data directory ${this.#dataDir}: stop it, or give this node its own node.dataDir`,
      { cause },
    )
  }

  #whenIdle<Result>(inspect: () => Result): Promise<Result> {
    if (this.#writes === 0) return Promise.resolve(inspect())
    return new Promise((resolve) => {
      this.#idleWaiters.push(() => resolve(inspect()))
    })
  }

  #opened(): Database {
    assert(this.#db !== null, 'the records are not open')
    return this.#db
  }
}

/** On Node.js, `level` returns a classic-level database, which its types do not show. */
type Database = Level<Uint8Array, Uint8Array> & { compactRange(from: Uint8Array, to: Uint8Array): Promise<void> }

const rowsPerRead = 1000
const readAheadBytes = 1024 * 1024
const batchBytes = 4 * 1024 * 1024
/** LevelDB's defaults are 4 and 8 MiB. Recent entries are in memory anyway, and the others are read in order, once. */
const memory = { writeBufferSize: 1024 * 1024, cacheSize: 256 * 1024 }

async function openDatabase(
  folder: string,
  how: { createIfMissing?: boolean; errorIfExists?: boolean } = {},
): Promise<Database> {
  const encodings = { keyEncoding: 'view', valueEncoding: 'view', compression: false }
  const db = new Level<Uint8Array, Uint8Array>(folder, { ...encodings, ...memory, ...how }) as Database
  await db.open()
  return db
}

/** Resolves when the records are durable. */
async function fill(folder: string, records: Iterable<Row>): Promise<void> {
  const db = await openDatabase(folder)
  try {
    let batch = db.batch()
    let bytes = 0
    for (const [key, value] of records) {
      batch.put(key, value)
      bytes += value.length
      if (bytes < batchBytes) continue
      await batch.write({ sync: true })
      batch = db.batch()
      bytes = 0
    }
    await batch.write({ sync: true })
  } finally {
    await db.close()
  }
}

async function wrapCorruption<Result>(reading: Promise<Result>): Promise<Result> {
  try {
    return await reading
  } catch (error) {
    if (codeOf(error) !== 'LEVEL_CORRUPTION') throw error
    throw new RecordsDamaged(`LevelDB reports corruption: ${messageOf(error)}`, { cause: error })
  }
}

/** The real code of a failed open is in the error's cause. */
function codeOf(error: unknown): unknown {
  if (!(error instanceof Error)) return undefined
  const code = 'code' in error ? error.code : undefined
  return code === undefined || code === 'LEVEL_DATABASE_NOT_OPEN' ? codeOf(error.cause) : code
}

function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  return error.cause instanceof Error ? error.cause.message : error.message
}
