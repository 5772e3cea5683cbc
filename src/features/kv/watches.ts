import { Budget } from '../../std/budget.ts'
import { keyBytesMax } from '../../model/cluster/kv-limits.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { refusalOfSlot } from '../../model/over-share.ts'
import type { KvEvent } from './state/key-values.ts'
import { wildcardMatcher } from '../../std/text/wildcard.ts'

/**
 * Key watches over one shared, bounded history of changes. A watch is only a position in that history, so a slow one
 * uses no memory. It fails with `compacted` once the history has moved past it. Each matching change is delivered once,
 * in revision order, starting at the requested revision.
 */
export class KvWatches {
  readonly #limits: KvHistoryLimits
  readonly #watches = new Set<Watch>()
  readonly #slots = new Budget(watchesMax)
  /** In revision order. Slots before `#start` are empty. */
  #events: (KvEvent | undefined)[] = []
  #start = 0
  #length = 0
  /** The history is complete from this revision on. */
  #since = 1
  #appliedIndex = 0
  #stopped: OperatingError | null = null

  constructor(limits: KvHistoryLimits = historyLimits) {
    this.#limits = limits
  }

  get count(): number {
    return this.#watches.size
  }

  /**
   * `from` is the first revision to deliver; null means future changes only. In `pattern`, `*` matches zero or more
   * characters. Errors: `bad-request`, `compacted` (`details.revision` is the earliest available revision) and
   * `overloaded`.
   */
  open({ pattern, from, holder = '' }: WatchRequest): KvWatch {
    if (this.#stopped !== null) throw this.#stopped
    if (Buffer.byteLength(pattern) > keyBytesMax)
      throw new OperatingError('bad-request', `watch: the pattern is longer than ${keyBytesMax} bytes`)
    const refusal = refusalOfSlot(this.#slots, holder, { limit: 'watches', what: 'watches' }, { retry: 'elsewhere' })
    if (refusal !== undefined) throw refusal
    if (from !== null && from < this.#since) throw this.#compacted(from)
    const watch: Watch = {
      matches: wildcardMatcher(pattern),
      next: from ?? this.#appliedIndex + 1,
      waiting: null,
    }
    this.#watches.add(watch)
    this.#slots.charge(holder)
    return {
      get next() {
        return watch.next
      },
      take: () => this.#take(watch),
      close: () => {
        if (this.#watches.delete(watch)) this.#slots.release(holder)
        watch.waiting?.resolve()
      },
    }
  }

  /** Adds the changes of newly applied entries, up to `appliedIndex`. */
  applied(events: readonly KvEvent[], appliedIndex: number): void {
    this.#appliedIndex = appliedIndex
    for (const event of events) {
      this.#events.push(event)
      this.#length += lengthOf(event)
    }
    for (const watch of this.#watches) {
      if (watch.waiting === null) continue
      if (events.some(({ key }) => watch.matches(key))) wake(watch)
      else watch.next = Math.max(watch.next, appliedIndex + 1)
    }
    this.#trim()
  }

  /** The state was restored at this index, so earlier changes are unknown. Watches at earlier positions fail. */
  reset(appliedIndex: number): void {
    this.#events = []
    this.#start = 0
    this.#length = 0
    this.#since = appliedIndex + 1
    this.#appliedIndex = appliedIndex
    for (const watch of this.#watches) if (watch.next < this.#since) wake(watch)
  }

  stop(why: OperatingError): void {
    this.#stopped = why
    for (const watch of this.#watches) wake(watch)
    this.#watches.clear()
  }

  async #take(watch: Watch): Promise<readonly KvEvent[]> {
    for (;;) {
      if (this.#stopped !== null) throw this.#stopped
      if (!this.#watches.has(watch)) return []
      if (watch.next < this.#since) throw this.#compacted(watch.next)
      const found = this.#find(watch)
      if (found.length > 0) return found
      watch.waiting = Promise.withResolvers()
      await watch.waiting.promise
    }
  }

  /** Returns the watch's next batch of changes, and advances its position past those examined. */
  #find(watch: Watch): KvEvent[] {
    const found: KvEvent[] = []
    let length = 0
    for (let at = this.#placeOf(watch.next); at < this.#events.length; at += 1) {
      const event = this.#events[at]
      if (event === undefined || !watch.matches(event.key)) continue
      found.push(event)
      watch.next = event.revision + 1
      length += lengthOf(event)
      if (length > takenLengthMax) return found
    }
    watch.next = Math.max(watch.next, this.#appliedIndex + 1)
    return found
  }

  #placeOf(revision: number): number {
    let low = this.#start
    let high = this.#events.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#events[middle]?.revision ?? 0) < revision) low = middle + 1
      else high = middle
    }
    return low
  }

  #trim(): void {
    const { eventsMax, lengthMax } = this.#limits
    while (this.#events.length - this.#start > eventsMax || this.#length > lengthMax) {
      const event = this.#events[this.#start]
      if (event === undefined) break
      this.#events[this.#start] = undefined
      this.#start += 1
      this.#length -= lengthOf(event)
      this.#since = event.revision + 1
    }
    if (this.#start <= eventsMax) return
    this.#events = this.#events.slice(this.#start)
    this.#start = 0
  }

  #compacted(from: number): OperatingError {
    const revision = this.#since
    return new OperatingError(
      'compacted',
      `watch: revision ${from} has been compacted; read the keys, then watch from ${revision} or later`,
      { details: { revision } },
    )
  }
}

/** `holder` is the quota owner that the watch counts against. */
export type WatchRequest = { readonly pattern: string; readonly from: number | null; readonly holder?: string }

/**
 * One watch. `take` resolves to the next changes, at least one unless it was closed; errors: `compacted`, `stopped`.
 */
export type KvWatch = {
  /** All changes before this revision have been delivered. */
  readonly next: number
  take(): Promise<readonly KvEvent[]>
  close(): void
}

export type KvHistoryLimits = {
  readonly eventsMax: number
  /** Keys and values together, in UTF-16 units. */
  readonly lengthMax: number
}

type Watch = {
  readonly matches: (key: string) => boolean
  next: number
  waiting: PromiseWithResolvers<void> | null
}

const historyLimits: KvHistoryLimits = { eventsMax: 32_768, lengthMax: 32 * 1024 * 1024 }
const watchesMax = 1200
/** The approximate length of the keys and values in one batch. */
const takenLengthMax = 256 * 1024

function wake(watch: Watch): void {
  watch.waiting?.resolve()
  watch.waiting = null
}

function lengthOf(event: KvEvent): number {
  return event.key.length + (event.kind === 'put' ? event.value.length : 0) + 16
}
