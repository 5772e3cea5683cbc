/**
 * Keeps this node's blob files in line with the replicated state. It runs five loops:
 * - `catchUp` runs once. The disk may be an old image, so it has every referenced blob checked and fetched at once.
 * - `repair` fetches the blobs that the state refers to and that this node lacks. Those that no node has are lost.
 * - `report` tells `onMissing` how many those are.
 * - `removal` deletes released blobs (those that have lost their reference) after a grace period.
 * - `sweep` scans the disk for unused and damaged files.
 */
import pLimit from 'p-limit'
import { OperatingError } from '../model/operating-error.ts'
import { ReconcileLoop } from '../state/reconcile-loop.ts'
import { groupOf, type BlobKey, type StoredBlob } from './keys.ts'
import type { BlobStoreOptions } from './store.ts'

/** What one feature refers to. Several sources may share a group. */
export type BlobSource = {
  /** Sizes by key, usually a replicated table. */
  readonly referenced: { get(key: BlobKey): number | undefined; keys(): Iterable<BlobKey> }
  /** Whether the group's owner exists. A group that no source owns is deleted whole. */
  ownsGroup(group: string): boolean
  /**
   * Whether a later command may still refer to an unreferenced blob of an owned group. Otherwise the blob is kept for
   * at least ten minutes after it was written.
   */
  mayBeCommitted(key: BlobKey): boolean
  /** How long a blob stays after its reference is deleted, for reads in progress. */
  readonly graceMs: number
  /** If a group's released blobs exceed this size, the older ones are deleted without waiting for `graceMs`. */
  readonly graceBytesMax?: number
  /** Whether its blobs are the content of volumes, which nobody can upload or compute again. */
  readonly holdsVolumes?: boolean
}

/** The referenced blobs that no node has. */
export type LostBlobs = { readonly count: number; readonly includesVolume: boolean }

/** The referenced blobs that this node lacks. `fetching` leaves out those that no reachable node could supply. */
export type MissingBlobs = { readonly count: number; readonly fetching: number }

type Missing = {
  readonly since: number
  isUnavailable: boolean
  retryAt?: number
  /** Set once every node has answered that it has no intact copy. */
  loss?: 'suspected' | 'confirmed'
}

type Released = { dueAt: number; readonly withGroup: boolean; readonly bytesMax: number; bytes?: number }

type UpkeepOptions = BlobStoreOptions & {
  readonly fetch: (blob: StoredBlob) => Promise<void>
  /** A blob has got or lost a reference. */
  readonly settled: (key: BlobKey) => void
}

const repairDelayMs = 500
const trimDelayMs = 20
const repairIntervalMs = 5000
const repairConcurrency = 4
/** How often a blob that no node has is asked for. */
const lostRetryMs = 60_000
/** A node outside a write's majority is always a little behind. A blob counts as missing after this long. */
const overdueMs = 500
/**
 * A blob is stored before its reference is committed, so an unreferenced one is deleted only when two sweeps find it.
 */
const sweepIntervalMs = 600_000
/** How much one sweep verifies. The next one continues from there. */
const scrubBytes = 256 * 1024 * 1024

export class BlobUpkeep {
  readonly #options: UpkeepOptions
  readonly #sources: BlobSource[] = []
  readonly #loops: Record<'catchUp' | 'repair' | 'report' | 'removal' | 'sweep', ReconcileLoop>
  /** Referenced blobs that may be missing here. */
  readonly #unchecked = new Set<BlobKey>()
  /** Referenced blobs that were found missing. */
  readonly #missing = new Map<BlobKey, Missing>()
  /** When each blob that lost its reference may be deleted. */
  readonly #released = new Map<BlobKey, Released>()
  readonly #pins = new Set<{ readonly keys: ReadonlySet<BlobKey>; readonly groups: ReadonlySet<string> }>()
  /** The keys and groups that the last sweep found unused. */
  #suspects = new Set<string>()
  /** The blobs that were referenced when this process caught up. Null before that, and once it has them all. */
  #awaited: readonly BlobKey[] | null = null
  #lastScrubbed: BlobKey = ''
  #isStopped = false

  constructor(options: UpkeepOptions) {
    this.#options = options
    this.#loops = {
      catchUp: new ReconcileLoop(() => this.#catchUp(), options),
      repair: new ReconcileLoop(() => this.#repair(), options),
      report: new ReconcileLoop(() => this.#report(), options),
      removal: new ReconcileLoop(() => this.#removeReleased(), options),
      sweep: new ReconcileLoop(() => this.#sweep(), options),
    }
    this.#loops.sweep.trigger(repairIntervalMs)
  }

  register(source: BlobSource): (changed: Iterable<BlobKey>) => void {
    this.#sources.push(source)
    const changed = (keys: Iterable<BlobKey>): void => {
      for (const key of keys) {
        this.#options.settled(key)
        if (source.referenced.get(key) === undefined) this.#release(key, source)
        else this.#check(key)
      }
    }
    changed(source.referenced.keys())
    return changed
  }

  catchUp(): void {
    this.#loops.catchUp.trigger()
  }

  get missing(): MissingBlobs {
    const before = this.#options.clock.monotonic() - overdueMs
    const overdue = [...this.#missing].filter(([key, { since }]) => since <= before && this.sizeOf(key) !== undefined)
    return { count: overdue.length, fetching: overdue.filter(([, { isUnavailable }]) => !isUnavailable).length }
  }

  get lost(): LostBlobs {
    const keys = [...this.#missing].flatMap(([key, { loss }]) => (loss === 'confirmed' ? [key] : []))
    const hasLost = ({ referenced }: BlobSource): boolean => keys.some((key) => referenced.get(key) !== undefined)
    return { count: keys.length, includesVolume: this.#sources.some((each) => each.holdsVolumes && hasLost(each)) }
  }

  get referencedCount(): number {
    return this.#sources.reduce((sum, { referenced }) => sum + [...referenced.keys()].length, 0)
  }

  referenced(): StoredBlob[] {
    return this.#sources.flatMap(({ referenced }) =>
      [...referenced.keys()].map((key) => ({ key, bytes: referenced.get(key) ?? 0 })),
    )
  }

  /** Undefined if nothing refers to the blob. */
  sizeOf(key: BlobKey): number | undefined {
    return this.#sources.map(({ referenced }) => referenced.get(key)).find((bytes) => bytes !== undefined)
  }

  /** This node has a verified copy. */
  fetched(key: BlobKey): void {
    this.#missing.delete(key)
  }

  /** Every node has answered that it has no intact copy. */
  notFound(key: BlobKey): void {
    if (this.sizeOf(key) === undefined) return
    const now = this.#options.clock.monotonic()
    const record: Missing = this.#missing.get(key) ?? { since: now, isUnavailable: true, retryAt: now + lostRetryMs }
    this.#missing.set(key, record)
    record.loss ??= 'suspected'
    if (record.loss === 'suspected') this.#loops.repair.trigger()
  }

  /** A blob that was written or requested just now may be about to get a reference again. */
  stored(key: BlobKey): void {
    this.#released.delete(key)
    this.#suspects.delete(key)
    this.#suspects.delete(groupOf(key))
  }

  pin(keys: readonly BlobKey[]): () => void {
    const pin = { keys: new Set(keys), groups: new Set(keys.map(groupOf)) }
    this.#pins.add(pin)
    return () => {
      if (this.#pins.delete(pin) && this.#released.size > 0) this.#loops.removal.trigger(repairDelayMs)
    }
  }

  stop(): void {
    this.#isStopped = true
    for (const loop of Object.values(this.#loops)) loop.stop()
  }

  #check(key: BlobKey): void {
    this.#unchecked.add(key)
    this.#loops.repair.trigger(repairDelayMs)
  }

  #release(key: BlobKey, source: BlobSource): void {
    if (this.sizeOf(key) === undefined) this.#missing.delete(key)
    const withGroup = !source.ownsGroup(groupOf(key))
    const delayMs = withGroup ? repairDelayMs : source.graceMs
    const { graceBytesMax: bytesMax = Infinity } = source
    this.#released.set(key, { dueAt: this.#options.clock.monotonic() + delayMs, withGroup, bytesMax })
    this.#loops.removal.trigger(bytesMax === Infinity ? delayMs : trimDelayMs)
  }

  async #catchUp(): Promise<void> {
    await this.#options.barrier()
    this.#awaited = this.referenced().map(({ key }) => key)
    for (const key of this.#awaited) this.#unchecked.add(key)
    // An attempt from before the barrier may have failed only because the links were still opening.
    for (const record of this.#missing.values()) record.retryAt = 0
    this.#loops.repair.runNow()
  }

  /** Nothing is gained by waiting for a blob that no node has. */
  #reportCaughtUp(): void {
    const isSettled = (key: BlobKey): boolean =>
      !this.#unchecked.has(key) && (!this.#missing.has(key) || this.#missing.get(key)?.loss === 'confirmed')
    if (this.#awaited?.every(isSettled) !== true) return
    this.#awaited = null
    this.#options.onCaughtUp?.()
  }

  /** Finds out what is missing before it fetches anything, so that the count is complete. */
  async #repair(): Promise<void> {
    const { files, clock } = this.#options
    for (const key of Array.from(this.#unchecked)) {
      this.#unchecked.delete(key)
      const bytes = this.sizeOf(key)
      if (bytes === undefined || (await files.sizeOf(key)) === bytes) this.#missing.delete(key)
      else if (!this.#missing.has(key)) this.#missing.set(key, { since: clock.monotonic(), isUnavailable: false })
    }
    if (this.#missing.size > 0) this.#loops.report.trigger(overdueMs)
    const now = clock.monotonic()
    const due = [...this.#missing].filter(([, { retryAt = 0 }]) => retryAt <= now)
    await pLimit(repairConcurrency).map(due, ([key, record]) => this.#fetchMissing(key, record))
    await this.#confirmLosses()
    this.#reportCaughtUp()
    if (this.#missing.size > 0) this.#loops.repair.trigger(repairIntervalMs)
  }

  /** A node whose state is behind may still refer to a blob that the others have rightly deleted. */
  async #confirmLosses(): Promise<void> {
    const { barrier, files, log } = this.#options
    const suspected = [...this.#missing].filter(([, { loss }]) => loss === 'suspected')
    if (suspected.length === 0 || !(await barrier().then(() => true, ignoreRefusal))) return
    const lost = suspected.filter(
      ([key, record]) => this.#missing.get(key) === record && this.sizeOf(key) !== undefined,
    )
    for (const [, record] of lost) record.loss = 'confirmed'
    for (const group of new Set(lost.map(([key]) => groupOf(key))))
      log.error('stored-data-lost', { folder: files.folderOf(group) })
    this.#loops.report.trigger()
  }

  async #fetchMissing(key: BlobKey, record: Missing): Promise<void> {
    const { clock } = this.#options
    const bytes = this.sizeOf(key)
    try {
      if (bytes !== undefined && !this.#isStopped) await this.#options.fetch({ key, bytes })
      this.#missing.delete(key)
    } catch (error) {
      const { code } = error as OperatingError
      record.isUnavailable = code === 'not-found' || code === 'no-quorum'
      record.retryAt = clock.monotonic() + (code === 'not-found' ? lostRetryMs : repairIntervalMs)
    }
  }

  async #report(): Promise<void> {
    this.#options.onMissing?.(this.missing)
    if (this.#missing.size > 0) this.#loops.report.trigger(overdueMs)
  }

  /** Ends the grace of the older blobs of a group that has released too much. */
  async #trimReleased(): Promise<void> {
    const held = new Map<string, number>()
    for (const [key, released] of [...this.#released].toReversed()) {
      if (released.bytesMax === Infinity) continue
      released.bytes ??= (await this.#options.files.sizeOf(key)) ?? 0
      const bytes = (held.get(groupOf(key)) ?? 0) + released.bytes
      held.set(groupOf(key), bytes)
      if (bytes > released.bytesMax) released.dueAt = -Infinity
    }
  }

  async #removeReleased(): Promise<void> {
    const { files, clock } = this.#options
    await this.#trimReleased()
    for (const [key, { dueAt, withGroup }] of this.#released) {
      const leftMs = dueAt - clock.monotonic()
      if (leftMs > 0) this.#loops.removal.trigger(Math.max(leftMs, repairDelayMs))
      if (leftMs > 0 || this.#isPinned(key)) continue
      this.#released.delete(key)
      if (withGroup && this.#isGroupUnused(groupOf(key))) await files.removeGroup(groupOf(key))
      else if (this.sizeOf(key) === undefined) await files.remove(key)
    }
  }

  /**
   * Finds what changes do not report: blobs that were never committed, were released before a restart, or are damaged.
   */
  async #sweep(): Promise<void> {
    const { files, barrier } = this.#options
    const stored = new Map<string, BlobKey[]>()
    for (const group of await files.groups()) stored.set(group, await files.scan(group))
    const keys = new Set([...stored.values()].flat())
    // The files are listed before the barrier, so the state includes the commands that preceded their writes.
    if (keys.size > 0 && !(await barrier().then(() => true, ignoreRefusal)))
      return this.#loops.sweep.trigger(sweepIntervalMs / 10)
    const suspects = new Set<string>()
    for (const [group, members] of stored) {
      for (const unused of this.#isGroupUnused(group) ? [group] : members.filter((key) => this.#isUnused(key))) {
        if (!this.#suspects.has(unused)) suspects.add(unused)
        else if (unused === group) await files.removeGroup(group)
        else if (this.#isUnused(unused)) await files.remove(unused)
      }
    }
    this.#suspects = suspects
    for (const { referenced } of this.#sources)
      for (const key of referenced.keys()) if (!keys.has(key)) this.#check(key)
    await this.#scrub([...keys].sort())
    this.#loops.sweep.trigger(sweepIntervalMs)
  }

  /** Fetching a blob verifies the local copy, and replaces a damaged one. */
  async #scrub(keys: readonly BlobKey[]): Promise<void> {
    const rest = keys.filter((key) => key > this.#lastScrubbed)
    let budget = scrubBytes
    for (const key of rest) {
      if (budget <= 0) return
      const bytes = this.sizeOf(key)
      this.#lastScrubbed = key
      if (bytes === undefined) continue
      // Opening a small file costs as much as reading a larger one.
      budget -= Math.max(bytes, 256 * 1024)
      await this.#options.fetch({ key, bytes }).catch(ignoreRefusal)
    }
    this.#lastScrubbed = ''
  }

  #isPinned(key: BlobKey): boolean {
    return [...this.#pins].some(({ keys }) => keys.has(key))
  }

  #isUnused(key: BlobKey): boolean {
    if (this.sizeOf(key) !== undefined || this.#isPinned(key)) return false
    return !this.#sources.some((source) => source.ownsGroup(groupOf(key)) && source.mayBeCommitted(key))
  }

  #isGroupUnused(group: string): boolean {
    const isPinned = [...this.#pins].some(({ groups }) => groups.has(group))
    return !isPinned && !this.#sources.some((source) => source.ownsGroup(group))
  }
}

function ignoreRefusal(error: unknown): false {
  if (error instanceof OperatingError) return false
  throw error
}
