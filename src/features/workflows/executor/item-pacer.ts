/**
 * Limits how many calls of `forEach` items a server gets at once. If it works on one at a time, the rest would time out
 * while they wait there. They wait in this queue instead, and a call's timeout starts only when it leaves.
 *
 * The calls of one tool at one process share a queue, called a _lane_. Its _window_ is the number of calls that may be
 * in flight, and starts at one. The window grows in two cases. If the server answers pings while it works on a call, it
 * works in parallel, and the lane stops limiting. If calls finish quickly, the window holds as many as the server
 * finishes within `backlogMs`.
 *
 * A tool that blocks its server therefore has a short backlog, so other callers do not wait long. A server that asks to
 * wait gets the smallest window again, which then only doubles, and no more pings.
 *
 * Each outcome tells the run's owner the lane's `Pace`, so that the owner commits only a few more attempts than the
 * window holds (core/item-queues.ts). A lane is deleted whenever it is empty, so the next attempts bring that pace
 * back.
 */
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { spareAttempts } from '../core/item-queues.ts'
import type { Pace } from '../core/ports.ts'
import type { CallEnd, PacedTarget } from '../runtime/options.ts'

export type Slot = {
  /** False: the call is far from the front of the queue, and goes back to the run's owner. */
  readonly isGranted: boolean
  /** How many calls the server could work on now. */
  capacity(): number
  pace(): Pace
  /** The call leaves now. */
  sent(): void
  /** Only the first release counts. */
  release(end: CallEnd): void
}

/** Finite, because a pace is sent as JSON. */
export const unpaced: Pace = { window: 1_000_000, attempts: 1_000_000 }

const backlogMs = 2000
/** One quick call says little about the next ones, so it multiplies the window and the backlog by no more than this. */
const growthMax = 8
const throttledGrowthMax = 2
/** Lets a call reach its handler before a ping, and lets a result arrive that was written together with the pong. */
const settleMs = 25
/** A process that has just started may answer one ping before it begins its first call. */
const pongsNeeded = 2

export class ItemPacer {
  readonly #clock: Clock
  readonly #lanes = new Map<string, Lane>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves when the call reaches the front of the queue. The caller must release the slot. */
  acquire(target: PacedTarget, known: Pace | undefined): Promise<Slot> {
    const lane =
      this.#lanes.get(target.key) ?? new Lane(target, known, this.#clock, () => this.#lanes.delete(target.key))
    this.#lanes.set(target.key, lane)
    return lane.acquire(target, known)
  }
}

/** `depth` counts the calls that were in flight once this one was sent. */
type SentCall = { readonly sentAt: number; readonly depth: number }

class Lane {
  /** Its `callsMax` is that of the latest call, because it can change during a run. */
  #target: PacedTarget
  readonly #clock: Clock
  readonly #onEmpty: () => void
  readonly #emptied = new AbortController()
  readonly #waiting: { readonly known: Pace | undefined; readonly resolve: (slot: Slot) => void }[] = []
  /** Oldest first. */
  readonly #inFlight = new Set<SentCall>()
  #granted = 0
  #window: number
  /** The calls that the server would finish within `backlogMs`, estimated from the latest one. */
  #backlog: number
  #throttledAt: number | null
  #isProbing = false
  #isWatching = false
  #endedCount = 0
  /** When the first ping since the last pong was sent. */
  #unansweredSince = Infinity

  constructor(target: PacedTarget, known: Pace | undefined, clock: Clock, onEmpty: () => void) {
    this.#target = target
    this.#clock = clock
    this.#onEmpty = onEmpty
    this.#window = Math.max(target.windowMin, known?.window ?? 0)
    this.#backlog = (known?.attempts ?? 0) - spareAttempts
    this.#throttledAt = known?.isThrottled ? -Infinity : null
  }

  acquire(target: PacedTarget, known: Pace | undefined): Promise<Slot> {
    this.#target = { ...this.#target, callsMax: target.callsMax }
    return new Promise((resolve) => {
      this.#waiting.push({ known, resolve })
      this.#grant()
      if (!this.#isProbing) void this.#probe()
      if (!this.#isWatching) void this.#watchForStall()
    })
  }

  #grant(): void {
    for (const { resolve } of this.#waiting.splice(0, this.#capacity - this.#granted)) {
      this.#granted += 1
      resolve(this.#newSlot(true))
    }
  }

  get #capacity(): number {
    return Math.min(this.#window, this.#target.callsMax)
  }

  get #pace(): Pace {
    const isThrottled = this.#throttledAt !== null || undefined
    const attempts = Math.max(this.#capacity, isThrottled ? 0 : this.#backlog) + spareAttempts
    return { window: this.#window, attempts, isThrottled }
  }

  #newSlot(isGranted: boolean): Slot {
    let call: SentCall | undefined
    let isHeld = isGranted
    return {
      isGranted,
      capacity: () => this.#capacity,
      pace: () => this.#pace,
      sent: () => {
        call = { sentAt: this.#clock.monotonic(), depth: this.#inFlight.size + 1 }
        this.#inFlight.add(call)
      },
      release: (end) => {
        if (!isHeld) return
        isHeld = false
        if (call !== undefined) this.#ended(call, end)
        this.#granted -= 1
        this.#grant()
        if (this.#granted > 0) return
        this.#emptied.abort()
        this.#onEmpty()
      },
    }
  }

  #ended(call: SentCall, end: CallEnd): void {
    const now = this.#clock.monotonic()
    this.#inFlight.delete(call)
    this.#endedCount += 1
    if (end === 'put-off') this.#throttle()
    else if (end === 'answered' && call.sentAt >= (this.#throttledAt ?? -Infinity)) {
      this.#window = Math.min(unpaced.window, this.#windowAfter(call))
      const fitting = Math.floor((call.depth * backlogMs) / Math.max(1, now - call.sentAt))
      this.#backlog = Math.min(fitting, Math.max(1, this.#backlog) * growthMax)
    }
    this.#handBackSurplus()
  }

  #throttle(): void {
    this.#throttledAt = this.#clock.monotonic()
    this.#window = this.#target.windowMin
    this.#unansweredSince = Infinity
  }

  get #needsProbe(): boolean {
    return this.#waiting.length > 0 && this.#throttledAt === null && this.#window < this.#target.callsMax
  }

  /** Notices when no call ends for a while. A call that hangs gives no duration from which to lower the pace. */
  async #watchForStall(): Promise<void> {
    this.#isWatching = true
    while (this.#waiting.length > 0) {
      const before = this.#endedCount
      await pause(backlogMs, { clock: this.#clock, signal: this.#emptied.signal })
      if (this.#endedCount > before) continue
      this.#backlog = 0
      this.#handBackSurplus()
    }
    this.#isWatching = false
  }

  /** Calls have become slower, so attempts that were committed at an earlier pace are now far back in the queue. */
  #handBackSurplus(): void {
    const keptMax = 2 * this.#pace.attempts
    for (const waiter of this.#waiting.splice(keptMax)) {
      if ((waiter.known?.attempts ?? 0) > keptMax) waiter.resolve(this.#newSlot(false))
      else this.#waiting.push(waiter)
    }
  }

  #windowAfter({ sentAt, depth }: SentCall): number {
    const { timeoutMs, windowMin } = this.#target
    // Such a server cannot show that it works on slow calls in parallel, so assume that it does.
    const ignoresPings = sentAt > this.#unansweredSince + backlogMs && depth === 1
    if (ignoresPings || this.#window === unpaced.window) return unpaced.window
    const durationMs = Math.max(1, this.#clock.monotonic() - sentAt)
    // Without pings, only a wider window can show that the server works on slow calls in parallel.
    const allowedMs = Math.min(this.#throttledAt === null ? backlogMs : Infinity, timeoutMs / 2)
    const growth = this.#throttledAt === null ? growthMax : throttledGrowthMax
    const fitting = Math.floor(depth * Math.min(growth, allowedMs / durationMs))
    if (durationMs <= allowedMs) return Math.max(this.#window, fitting)
    return Math.max(windowMin, Math.min(this.#window, fitting))
  }

  /**
   * Pings the server while a call is in flight. If it answers twice in a row before the call ends, it works in
   * parallel.
   */
  async #probe(): Promise<void> {
    const { ping } = this.#target
    if (ping === null) return
    const timing = { clock: this.#clock, signal: this.#emptied.signal }
    this.#isProbing = true
    for (let pongs = 0; this.#needsProbe;) {
      const [oldest] = this.#inFlight
      await pause(settleMs, timing)
      if (oldest === undefined || !this.#inFlight.has(oldest)) continue
      this.#unansweredSince = Math.min(this.#unansweredSince, this.#clock.monotonic())
      const end = await ping(this.#emptied.signal)
      if (end === 'put-off') this.#throttle()
      const isAnswered = end === 'answered'
      if (isAnswered) this.#unansweredSince = Infinity
      await pause(settleMs, timing)
      pongs = isAnswered && this.#inFlight.has(oldest) ? pongs + 1 : 0
      if (pongs < pongsNeeded || this.#throttledAt !== null) continue
      this.#window = unpaced.window
      this.#grant()
    }
    this.#isProbing = false
  }
}
