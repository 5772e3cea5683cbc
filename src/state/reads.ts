import type { Clock, Timer } from '../std/clock.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Index } from '../cluster/raft/entry.ts'
import { handoverRetryMs, type Handover } from './handover.ts'

/**
 * Linearizable reads. Each read waits for a read index that was requested after the read arrived, then for the state to
 * apply that index. Reads that arrive during a request share the next one. That is sent when the last is answered, or
 * after `overlapAfterMs`, so that no read waits for another's trip to a far leader. Reads have no effect, so every
 * error (`no-leader`, `no-quorum`, `overloaded`) is safe to retry.
 */
export class Reads {
  readonly #options: ReadsOptions
  /** Reads that wait for the next request. */
  #waiting = new Set<Read>()
  /** By id. There are at most `requestTimeoutMs / overlapAfterMs` of them. */
  readonly #inFlight = new Map<number, Request>()
  /** Runs while reads wait behind the newest request. */
  #overlap: Timer | null = null
  /** The reads of requests that were repeated. A slow cluster may still answer those, and never a newer one in time. */
  readonly #overdue = new Map<number, readonly Read[]>()
  /** Confirmed reads that wait for their index to be applied. */
  readonly #confirmed = new Map<Read, Index>()
  #lastId = 0
  #pendingCount = 0
  readonly #stats = { reads: 0, readsFailed: 0, readRequests: 0 }

  constructor(options: ReadsOptions) {
    this.#options = options
  }

  get stats(): ReadStats {
    return this.#stats
  }

  /** The number of pending reads. */
  get waiting(): number {
    return this.#pendingCount
  }

  read(timeoutMs: number): Promise<void> {
    this.#stats.reads += 1
    if (this.#pendingCount >= readsMax)
      return this.#fail(
        new OperatingError('overloaded', `read: ${readsMax} reads are already pending on this node`, retrySoon),
      )
    const read: Read = { settled: Promise.withResolvers<void>(), isOver: false }
    this.#pendingCount += 1
    const timer = this.#options.clock.after(timeoutMs, () => {
      read.isOver = true
      this.#waiting.delete(read)
      const message = this.#confirmed.delete(read)
        ? `read: the cluster has a quorum, but this node did not catch up with it within ${timeoutMs} ms; use another node, or run "quorate status" to find the cause, such as a full disk`
        : `read: no majority confirmed it within ${timeoutMs} ms`
      read.settled.reject(new OperatingError('no-quorum', message, retrySoon))
    })
    this.#waiting.add(read)
    this.#sendRequest()
    return read.settled.promise
      .catch((error: unknown) => this.#fail(error))
      .finally(() => {
        read.isOver = true
        this.#pendingCount -= 1
        timer.cancel()
      })
  }

  /** Called by consensus: the request's reads may proceed once `index` is applied. */
  readable(id: number, index: Index): void {
    for (const read of this.#overdue.get(id) ?? this.#take(id)) {
      this.#waiting.delete(read)
      if (!read.isOver && !this.#confirmed.has(read)) this.#confirmed.set(read, index)
    }
    this.#overdue.delete(id)
    this.applied(this.#options.appliedIndex())
    this.#sendRequest()
  }

  /** Called by consensus: no leader confirmed the request. During a handover, it is repeated shortly. */
  refused(id: number): void {
    const request = this.#inFlight.get(id)
    if (request !== undefined && this.#options.handover.isRecent) {
      request.timer.cancel()
      const timer = this.#options.clock.after(handoverRetryMs, () => this.#retryRequest(id))
      this.#inFlight.set(id, { ...request, timer })
      return
    }
    const why = new OperatingError('no-leader', 'read: no leader confirmed it; an election may be under way', retrySoon)
    for (const read of this.#take(id)) if (!this.#confirmed.has(read)) read.settled.reject(why)
    this.#sendRequest()
  }

  /** Resolves the reads whose index is now applied. */
  applied(index: Index): void {
    for (const [read, awaited] of this.#confirmed) {
      if (awaited > index) continue
      this.#confirmed.delete(read)
      read.settled.resolve()
    }
  }

  stop(why: OperatingError): void {
    const reads = [...this.#waiting, ...this.#confirmed.keys()]
    for (const id of this.#inFlight.keys()) reads.push(...this.#take(id))
    this.#cancelOverlap()
    this.#waiting.clear()
    this.#confirmed.clear()
    for (const read of reads) read.settled.reject(why)
  }

  #sendRequest(): void {
    if (this.#waiting.size === 0) return this.#cancelOverlap()
    const { clock, requestReadIndex } = this.#options
    const nowMs = clock.monotonic()
    const waitMs = (this.#inFlight.get(this.#lastId)?.sentAtMs ?? -Infinity) + overlapAfterMs - nowMs
    if (waitMs > 0) {
      this.#overlap ??= clock.after(Math.ceil(waitMs), () => {
        this.#overlap = null
        this.#sendRequest()
      })
      return
    }
    this.#cancelOverlap()
    const id = (this.#lastId += 1)
    const timer = clock.after(requestTimeoutMs, () => this.#retryRequest(id))
    this.#inFlight.set(id, { reads: this.#waiting, sentAtMs: nowMs, timer })
    this.#waiting = new Set()
    this.#stats.readRequests += 1
    requestReadIndex(id)
  }

  /** The request or its response may have been lost in a leader change. Pending reads join the next request. */
  #retryRequest(id: number): void {
    const lost = [...this.#take(id)].filter((read) => !read.isOver && !this.#confirmed.has(read))
    for (const [earlier, reads] of this.#overdue) if (reads.every(({ isOver }) => isOver)) this.#overdue.delete(earlier)
    this.#overdue.set(id, lost)
    this.#waiting = new Set([...lost, ...this.#waiting])
    this.#sendRequest()
  }

  #take(id: number): ReadonlySet<Read> {
    const request = this.#inFlight.get(id)
    this.#inFlight.delete(id)
    request?.timer.cancel()
    return request?.reads ?? new Set()
  }

  #cancelOverlap(): void {
    this.#overlap?.cancel()
    this.#overlap = null
  }

  #fail(error: unknown): Promise<never> {
    this.#stats.readsFailed += 1
    return Promise.reject(error instanceof Error ? error : new Error(String(error)))
  }
}

export type ReadsOptions = {
  /** Requests a read index. Consensus calls `readable` or `refused` with the id, unless the request is lost. */
  readonly requestReadIndex: (id: number) => void
  readonly appliedIndex: () => Index
  readonly handover: Pick<Handover, 'isRecent'>
  readonly clock: Clock
}

/** Counters since process start. */
export type ReadStats = { readonly reads: number; readonly readsFailed: number; readonly readRequests: number }

type Read = { readonly settled: PromiseWithResolvers<void>; isOver: boolean }
type Request = { readonly reads: ReadonlySet<Read>; readonly sentAtMs: number; readonly timer: Timer }

/** Maximum pending linearizable reads on this node. */
const readsMax = 16_384
/** A request without a response is repeated after this time. */
const requestTimeoutMs = 1000
/** On a local network, a request is answered sooner. */
const overlapAfterMs = 20
const retrySoon = { retry: 'after', retryAfterMs: 1000 } as const
