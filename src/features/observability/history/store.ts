import { rm } from 'node:fs/promises'
import type { Level } from 'level'
import type { Log } from '../../../std/log/log.ts'
import { addFrame, emptyFrame, type Frame } from './core/frame.ts'
import { floorTo, tiers, type Grid } from './core/tiers.ts'

/**
 * One node's frames, in a LevelDB of their own. A flush adds the new frames to every tier in one atomic batch, so the tiers
 * agree after a crash. History is expendable: a failing disk never stops the node, and a corrupt database is discarded.
 */
export class HistoryStore {
  readonly #folder: string
  readonly #log: Log
  readonly #unsaved: Frame[] = []
  #database: Database | null = null
  #queue: Promise<unknown> = Promise.resolve()
  #prunedAt = -Infinity
  #isFailing = false
  #isClosed = false

  constructor(folder: string, log: Log) {
    this.#folder = folder
    this.#log = log
  }

  add(frame: Frame): void {
    if (this.#unsaved.push(frame) > unsavedMax) this.#unsaved.shift()
  }

  flush(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#unsaved.length > 0) await this.#use((database) => this.#save(database))
    })
  }

  /** Visits the frames of the range, saved or not. Only the errors of `visit` are thrown. */
  read({ from, to, tierMs }: Grid, visit: (frame: Frame) => void): Promise<void> {
    return this.#inTurn(async () => {
      for await (const frame of this.#saved(keyOf(tierMs, from), keyOf(tierMs, to))) visit(frame)
      for (const frame of this.#unsaved) if (frame.time >= from && floorTo(frame.time, tierMs) < to) visit(frame)
    })
  }

  close(): Promise<void> {
    return this.#inTurn(async () => {
      this.#isClosed = true
      await this.#database?.close()
    })
  }

  async *#saved(gte: string, lt: string): AsyncGenerator<Frame> {
    try {
      if (!this.#isClosed) yield* (await this.#open()).values({ gte, lt })
    } catch (error) {
      await this.#recover(error)
    }
  }

  async #save(database: Database): Promise<void> {
    const frames = [...this.#unsaved]
    const sums = new Map<string, Frame>()
    for (const { stepMs } of tiers) {
      for (const frame of frames) {
        const time = floorTo(frame.time, stepMs)
        const key = keyOf(stepMs, time)
        const sum = sums.get(key) ?? emptyFrame(time)
        addFrame(sum, frame)
        sums.set(key, sum)
      }
    }
    const before: (Frame | undefined)[] = await database.getMany([...sums.keys()])
    const writes = Array.from(sums, ([key, value], index) => {
      addFrame(value, before[index] ?? emptyFrame(value.time))
      return { type: 'put' as const, key, value }
    })
    await database.batch(writes)
    this.#unsaved.splice(0, this.#unsaved.findLastIndex((frame) => frames.includes(frame)) + 1)
    this.#isFailing = false
    await this.#prune(database, frames.at(-1)?.time ?? 0)
  }

  async #prune(database: Database, now: number): Promise<void> {
    if (Math.abs(now - this.#prunedAt) < pruneEveryMs) return
    this.#prunedAt = now
    for (const { stepMs, keepMs } of tiers)
      await database.clear({ gte: keyOf(stepMs, 0), lt: keyOf(stepMs, floorTo(now - keepMs, stepMs)) })
  }

  async #use(work: (database: Database) => Promise<void>): Promise<void> {
    try {
      if (!this.#isClosed) await work(await this.#open())
    } catch (error) {
      await this.#recover(error)
    }
  }

  async #open(): Promise<Database> {
    if (this.#database !== null) return this.#database
    const { Level } = await import('level')
    this.#database = new Level(this.#folder, { valueEncoding: 'json', cacheSize: 2 ** 18, writeBufferSize: 2 ** 19 })
    await this.#database.open()
    return this.#database
  }

  /** LevelDB refuses all writes after a failed one until it is reopened. */
  async #recover(cause: unknown): Promise<void> {
    const discarded = isCorruption(cause)
    if (!this.#isFailing) this.#log.warn('history-storage-failed', { folder: this.#folder, discarded, error: cause })
    this.#isFailing = true
    await this.#database?.close().catch(() => undefined)
    this.#database = null
    if (discarded) await rm(this.#folder, { recursive: true, force: true }).catch(() => undefined)
  }

  /** A read that overlapped a flush could see a frame twice or not at all. */
  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#queue.then(work)
    this.#queue = done.catch(() => undefined)
    return done
  }
}

type Database = Level<string, Frame>

/** The live tier's length, so that live charts work without a disk. */
const unsavedMax = 480
const pruneEveryMs = 300_000

const keyOf = (stepMs: number, time: number): string =>
  `${stepMs}/${String(Math.max(0, Math.ceil(time))).padStart(15, '0')}`

function isCorruption(error: unknown): boolean {
  if (!(error instanceof Error)) return false
  const { code } = error as NodeJS.ErrnoException
  return code === 'LEVEL_CORRUPTION' || code === 'LEVEL_DECODE_ERROR' || isCorruption(error.cause)
}
