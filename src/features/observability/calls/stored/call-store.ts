/**
 * Keeps a node's calls beyond its memory.
 *
 * A successful call is already in the audit log, and is read there (audit-calls.ts). Any other is queued here, and
 * written in a batch with its masked error (failure-files.ts), so no call waits for the disk. Whatever reaches neither
 * place is noted as a period (coverage.ts). A search (search.ts) merges these sources with memory. A call has the same
 * time and id in all of them, so it is listed once, and a cursor stays valid across restarts.
 */
import { dirname } from 'node:path'
import type { CallsConfig } from '../../../../config/sections/calls.ts'
import { ReconcileLoop, type LoopPorts } from '../../../../state/reconcile-loop.ts'
import { syncFolder, type Files } from '../../../../std/os/files.ts'
import type { GapReason } from '../gaps.ts'
import type { CallRecord } from '../recent-calls.ts'
import { Coverage, lossMergeMs, type Loss } from './coverage.ts'
import { FailureFiles, seriesOf } from './failure-files.ts'
import { Activity } from './activity.ts'

export type CallStoreOptions = LoopPorts & {
  readonly files: Files
  readonly folder: string
  /** Whether the node has run before. */
  readonly hasEarlier: boolean
}

type Contents = { readonly coverage: Coverage; readonly failures: FailureFiles; loading?: Promise<void> | undefined }

const writeDelayMs = 100
const retryMs = 5000
const trimEveryMs = 3_600_000
const queuedPerSeriesMax = 2000
/** Once so many records wait, a series may queue only a few. At twice as many, it may queue none. */
const crowdedAt = 10_000
const queuedIfCrowdedMax = 20

export class CallStore {
  readonly activity: Activity
  readonly #options: CallStoreOptions
  readonly #writes: ReconcileLoop
  #queues = new Map<string, CallRecord[]>()
  #queued = 0
  #keepMs: number
  #contents: Contents
  /** The current period of successes that the audit log lacks. */
  #unaudited: Loss | null = null
  #writing = Promise.resolve()
  #erasing = Promise.resolve()
  #isFailing = false

  constructor(config: CallsConfig, options: CallStoreOptions) {
    this.#options = options
    this.#keepMs = keepMsOf(config)
    this.#contents = this.#newContents(options.hasEarlier)
    this.#writes = new ReconcileLoop(() => this.flush(), options)
    this.activity = new Activity(options.clock, () => this.#writes.trigger())
    if (this.#keepMs === 0) this.#erase()
    else this.#writes.trigger()
  }

  /** 0 if nothing is stored. */
  get keepMs(): number {
    return this.#keepMs
  }

  /** Calls are kept slightly longer than `keepMs`, so that a request for exactly that long is complete on arrival. */
  get expiredUntil(): number {
    return this.#options.clock.now() - this.#keepMs - Math.min(60_000, this.#keepMs / 100)
  }

  /** Discards what the new settings would not have kept. */
  configure(config: CallsConfig): void {
    const wasOn = this.#keepMs > 0
    this.#keepMs = keepMsOf(config)
    if (wasOn && this.#keepMs === 0) this.#erase()
    if (!wasOn) this.#contents = this.#newContents(true)
    this.#writes.trigger()
  }

  addFailure(record: CallRecord): void {
    if (this.#keepMs === 0) return
    const queue = this.#queues.get(seriesOf(record)) ?? []
    const lengthMax = this.#queued < crowdedAt ? queuedPerSeriesMax : queuedIfCrowdedMax
    if (queue.length >= lengthMax || this.#queued >= 2 * crowdedAt) this.#drop(record)
    else {
      if (queue.push(record) === 1) this.#queues.set(seriesOf(record), queue)
      this.#queued += 1
    }
    if (!this.#isFailing) this.#writes.trigger(writeDelayMs)
  }

  /** `reason` says why the audit log lacks the call, and is null if it has it. Only a change causes a write. */
  noteSuccess(time: number, reason: GapReason | null): void {
    const open = this.#unaudited
    if (open === null && (reason === null || this.#keepMs === 0)) return
    if (open?.reason === reason && time >= open.from && time <= open.to + lossMergeMs) {
      open.to = Math.max(open.to, time)
      return
    }
    if (open !== null) open.isOpen = false
    this.#unaudited = reason && this.#contents.coverage.add({ reason, outcome: 'ok', from: time, to: time })
    if (this.#unaudited !== null) this.#unaudited.isOpen = true
    this.#writes.trigger()
  }

  /** The failures that may not be in a file yet. */
  queued(): CallRecord[] {
    return [...this.#queues.values()].flat()
  }

  async open(): Promise<Contents> {
    const contents = this.#contents
    await (contents.loading ??= this.#load(contents).catch((error: unknown) => {
      contents.loading = undefined
      throw error
    }))
    return contents
  }

  /** Never rejects. A failed write is retried. */
  flush(): Promise<void> {
    return (this.#writing = this.#writing.then(async () => {
      if (this.#keepMs === 0) return
      try {
        await this.#write()
        this.#isFailing = false
      } catch (error) {
        if (!this.#isFailing) this.#options.log.warn('call-store-failed', { error })
        this.#isFailing = true
      }
      this.#writes.trigger(this.#isFailing ? retryMs : trimEveryMs)
    }))
  }

  async stop(): Promise<void> {
    this.#writes.stop()
    this.activity.stop()
    if (this.#unaudited !== null) this.#unaudited.isOpen = false
    await this.flush()
    if (!this.#isFailing || this.#contents.loading === undefined) return
    for (const record of this.queued()) this.#drop(record)
    await this.#contents.coverage.save().catch(() => undefined)
  }

  #drop({ owner, principal, outcome, time }: CallRecord): void {
    const reason = this.#isFailing ? 'storage-failed' : 'failures-dropped'
    this.#contents.coverage.add({ reason, owner, principal, outcome, from: time, to: time })
  }

  #newContents(hasEarlier: boolean): Contents {
    const { files, folder, clock } = this.#options
    const coverage = new Coverage(files, folder, { since: clock.now(), hasEarlier })
    return { coverage, failures: new FailureFiles(files, folder, coverage) }
  }

  async #load({ coverage, failures }: Contents): Promise<void> {
    const { files, folder } = this.#options
    await this.#erasing
    await files.mkdir(folder, { recursive: true, mode: 0o700 })
    await syncFolder(files, dirname(folder))
    await failures.load()
    await coverage.load()
  }

  async #write(): Promise<void> {
    const { files, folder } = this.#options
    const queues = this.#queues
    const { coverage, failures } = await this.open()
    if (this.#isFailing) {
      await files.mkdir(folder, { recursive: true, mode: 0o700 })
      // Nothing is added while the limits cannot be enforced.
      await failures.trim(this.expiredUntil)
    }
    // A series that keeps growing waits for the next pass, so that it delays no other.
    for (const [series, queue] of Array.from(queues)) {
      for (let left = queue.length; left > 0;) {
        const count = await failures.append(queue)
        if (queues !== this.#queues) return
        queue.splice(0, count)
        this.#queued -= count
        left -= count
      }
      if (queue.length === 0) queues.delete(series)
    }
    const { expiredUntil } = this
    if (coverage.losses.some(({ to, isOpen }) => to < expiredUntil && !isOpen)) coverage.forgetUntil(expiredUntil)
    coverage.busyAt = this.activity.busyAt
    await failures.trim(expiredUntil)
    await coverage.save()
  }

  #erase(): void {
    const { files, folder, log } = this.#options
    this.#queues = new Map()
    this.#queued = 0
    this.#unaudited = null
    this.#erasing = this.#writing
      .then(() => files.rm(folder, { force: true, recursive: true }))
      .catch((error: unknown) => log.warn('call-store-failed', { error }))
    this.#writing = this.#erasing
  }
}

const keepMsOf = ({ enabled, keepMs }: CallsConfig): number => (enabled ? keepMs : 0)
