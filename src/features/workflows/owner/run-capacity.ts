/**
 * Shares the cluster's capacity for runs between principals: the memory of their records, and the number that may be
 * unfinished.
 *
 * When memory is short, finished runs give way first. Then the principals that use the most can start no run. Runs that
 * have started may grow well beyond that point, and fail only where the next step could cost a node its heap.
 */
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import { overShare } from '../../../model/over-share.ts'
import { largerHeap } from '../../../model/cluster/stored-limits.ts'
import { refusalOfKey } from '../../../state/key-share.ts'
import { Budget } from '../../../std/budget.ts'
import { heapBytes } from '../../../std/heap/heap-bytes.ts'
import { limits } from '../base/limits.ts'
import { isOneOff, type RunSpec } from '../state/records.ts'
import { retentionClasses } from '../state/runs.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { mebibytes } from '../../../std/text/bytes.ts'
import { batch, countTasks, DeletionOrder } from './deletion-order.ts'

type Charge = { readonly holder: string; readonly bytes: number; readonly unfinished: 0 | 1 }

/** A run's entries in the indexes, and what its owner keeps for it. */
const runBytes = 1024
/** Whoever started a run gets this long to read it. */
const keepAtLeastMs = 60_000
const searchEveryMs = 1000
const searchedRunsMax = 20_000

export class RunCapacity {
  readonly #options: RuntimeOptions
  readonly #bytes = new Budget()
  readonly #unfinished = new Budget()
  readonly #charges = new Map<string, Charge>()
  /** When a search may follow one that found nothing, by quota owner. */
  readonly #nextSearch = new Map<string, number>()
  #deleting: Promise<void> | undefined

  constructor(options: RuntimeOptions) {
    this.#options = options
    for (const id of options.state.tables.specs.keys()) this.runChanged(id)
  }

  bytesOf(run: string): number {
    return this.#charges.get(run)?.bytes ?? 0
  }

  runChanged(id: string): void {
    const { specs, runs, tasks, blobs, files, definitions, unfinished } = this.#options.state.tables
    const spec = specs.get(id)
    if (spec === undefined) return this.#charge(id, undefined)
    let bytes = runBytes + (isOneOff(spec) ? definitions.usage.bytes.heldBy(spec.digest) : 0)
    for (const { usage } of [specs, runs, tasks, blobs, files]) bytes += usage.bytes.heldBy(id)
    this.#charge(id, { holder: quotaOwnerOf(spec.context), bytes, unfinished: unfinished.has(id) ? 1 : 0 })
  }

  /**
   * Charges a run that is about to be proposed, until `runChanged`. Throws `overloaded`. `text` defines a one-off run.
   */
  async admit(spec: RunSpec, text = ''): Promise<void> {
    const { state, storedLimits, retention } = this.#options
    const { id, context, idempotency } = spec
    const holder = quotaOwnerOf(context)
    const bytes = runBytes + heapBytes(spec) + heapBytes(text)
    const keyLimits = {
      what: 'keys of deleted runs',
      keysMax: limits.expiredRunKeys,
      bytesMax: storedLimits('runKeys'),
    }
    const refusal = (): OperatingError | null =>
      this.refusalOfStart(holder, bytes) ??
      (idempotency === undefined ? null : refusalOfKey(state.tables.expiredRuns.usage, holder, keyLimits))
    if (refusal() !== null) {
      await this.makeRoom(holder, bytes)
      if (idempotency !== undefined) {
        // Commit an entry that changes nothing. This node may not have seen the key of a repeated start yet, and old
        // keys expire only when a new entry advances the log's time.
        if (refusal() !== null) await state.propose('expire', { ids: [], keyTtlMs: retention.idempotencyTtlMs })
        if (state.tables.runKeys.has(idempotency.key) || state.tables.expiredRuns.has(idempotency.key)) return
      }
      const error = refusal()
      if (error !== null) throw error
    }
    this.#charge(id, { holder, bytes, unfinished: 1 })
  }

  /** A child run belongs to work that was admitted, so it may use the headroom for growth. */
  refusalOfStart(holder: string, bytes = runBytes, kind: 'runs' | 'growingRuns' = 'runs'): OperatingError | null {
    if (!this.#unfinished.admits(holder, 1, limits.unfinishedRuns)) {
      const held = this.#unfinished.heldBy(holder)
      const message = `the limit of ${limits.unfinishedRuns} unfinished runs leaves no capacity for a caller that has ${held}; finish or cancel some`
      return overShare(message, { limit: 'unfinishedRuns', holder, held })
    }
    return this.#refusalOfBytes(holder, bytes, this.#isCrowdedOut(holder, bytes) ? 'growingRuns' : kind)
  }

  /**
   * Whether a quota owner that uses little is refused only because another one's runs have grown into the capacity that
   * is reserved for newcomers. Its runs may then start within the higher limit for growing runs.
   */
  #isCrowdedOut(holder: string, bytes: number): boolean {
    const limit = this.#options.storedLimits('runs')
    if (this.#bytes.admits(holder, bytes, limit) || this.#bytes.heldBy(holder) + bytes > limit / 20) return false
    return (this.#bytes.largest(1)[0]?.held ?? 0) > limit / 10
  }

  refusalOfGrowth(holder: string): OperatingError | null {
    return this.#refusalOfBytes(holder, 0, 'growingRuns')
  }

  /**
   * Deletes finished runs if the quota owner is short of memory. Returns nothing to wait for if there is enough, or if
   * none can be freed.
   */
  makeRoom(holder: string, bytes = 0): Promise<void> | undefined {
    const { state, storedLimits, retention, clock, log } = this.#options
    const limit = storedLimits('runs')
    if (this.#bytes.admits(holder, bytes, limit)) return undefined
    if (this.#deleting !== undefined) return this.#deleting
    const nowMs = clock.monotonic()
    for (const [each, at] of this.#nextSearch) if (at <= nowMs) this.#nextSearch.delete(each)
    if (this.#nextSearch.has(holder)) return undefined
    const bytesAbove = (part: number): number => this.#bytes.used + bytes - part * limit
    // A budget admits anybody up to nine tenths of its limit.
    const ids = this.#dispensable(holder, { wantedBytes: bytesAbove(0.85), neededBytes: bytesAbove(0.89) })
    if (ids.length === 0) return void this.#nextSearch.set(holder, nowMs + searchEveryMs)
    return (this.#deleting = state
      .propose('expire', { ids, keyTtlMs: retention.idempotencyTtlMs })
      .then(
        () => log.info('runs-deleted-for-room', { runs: ids.length }),
        () => void this.#nextSearch.set(holder, clock.monotonic() + searchEveryMs),
      )
      .finally(() => (this.#deleting = undefined)))
  }

  /**
   * Finished runs of the largest quota owner, or else the caller's own. One whose rollback failed needs an
   * operator, and stays.
   */
  #dispensable(holder: string, { wantedBytes, neededBytes }: { wantedBytes: number; neededBytes: number }): string[] {
    const { state, clock } = this.#options
    const { tables } = state
    const finished = tables.finished.entries({ prefix: retentionClasses.normal, limit: searchedRunsMax })
    for (const giver of new Set([this.#bytes.largest(1)[0]?.holder, holder])) {
      const ids: string[] = []
      let bytes = 0
      let tasks = 0
      let goalBytes = wantedBytes
      const keys = finished.filter(([, id]) => this.#charges.get(id)?.holder === giver).map(([key]) => key)
      for (const id of new DeletionOrder(tables, keys).ids()) {
        if (bytes >= goalBytes || ids.length >= batch.runs || tasks > batch.tasks) break
        const isYoung = (tables.runs.get(id)?.updatedAt ?? 0) + keepAtLeastMs > clock.now()
        // A later run goes in place of a young one only if the caller would otherwise be refused.
        if (isYoung) {
          goalBytes = neededBytes
          continue
        }
        ids.push(id)
        bytes += this.#bytesWithChildren(id)
        tasks += countTasks(tables, id)
      }
      if (ids.length > 0) return ids
    }
    return []
  }

  #bytesWithChildren(id: string): number {
    const children = this.#options.state.tables.children.values({ prefix: `${id}/` })
    return children.reduce((sum, child) => sum + this.#bytesWithChildren(child), this.bytesOf(id))
  }

  #refusalOfBytes(holder: string, bytes: number, kind: 'runs' | 'growingRuns'): OperatingError | null {
    const limit = this.#options.storedLimits(kind)
    if (this.#bytes.admits(holder, bytes, limit)) return null
    const held = this.#bytes.heldBy(holder)
    const message = `the limit of ${mebibytes(limit)} for the records of runs leaves no capacity for a caller that has ${mebibytes(held)}; retry in a minute, cancel runs, or have an operator delete some or ${largerHeap}`
    return overShare(message, { limit: 'runBytes', holder, held }, { retry: 'after', retryAfterMs: 10_000 })
  }

  #charge(id: string, charge: Charge | undefined): void {
    const before = this.#charges.get(id)
    if (before !== undefined) {
      this.#bytes.release(before.holder, before.bytes)
      this.#unfinished.release(before.holder, before.unfinished)
    }
    if (charge === undefined) return void this.#charges.delete(id)
    this.#charges.set(id, charge)
    this.#bytes.charge(charge.holder, charge.bytes)
    this.#unfinished.charge(charge.holder, charge.unfinished)
  }
}
