import { detachJson, type JsonText } from '../../std/json/json-text.ts'
import type { CallId } from '../../model/ids.ts'
import type { CallEvent, Caller, CallListener, CallOrigin, Flow, Outcome } from './call.ts'
import { cancellationOf } from './cancellation.ts'
import { lossNotice } from './loss-notice.ts'
import { sessionEndedError } from './session-end.ts'
import { resultOutcome } from '../protocol/results.ts'

/**
 * One call on its executing node, with its events and outcome. It forwards them to the attached caller, and replays
 * missed ones to a caller that attaches later. Its owner decides what is retained and for how long.
 */
export class ResumableCall implements CallListener {
  readonly id: CallId
  readonly origin: CallOrigin
  /** The caller that its retained bytes are charged to. */
  readonly holder: string
  /** Monotonic time. */
  readonly startedAtMs: number
  readonly #owner: ResumableCallOwner
  readonly #cancelled = new AbortController()
  #events: CallEvent[] = []
  #lastSeq = 0
  #droppedSeq = 0
  #eventBytes = 0
  #attached: Attached | null = null
  /** Null before the first event and after the end, when it would keep the upstream request and its params alive. */
  #flow: Flow | null = null
  #wasLeft = false
  #outcome: Outcome | null = null

  constructor(
    begun: { id: CallId; origin: CallOrigin; holder: string; startedAtMs: number },
    owner: ResumableCallOwner,
  ) {
    this.id = begun.id
    this.origin = begun.origin
    this.holder = begun.holder
    this.startedAtMs = begun.startedAtMs
    this.#owner = owner
  }

  /** The signal to pass to the upstream. */
  get cancelled(): AbortSignal {
    return this.#cancelled.signal
  }

  get isEnded(): boolean {
    return this.#outcome !== null
  }

  get hasCaller(): boolean {
    return this.#attached !== null
  }

  /** Whether a client may resume the call, because it may know an event id or has detached. */
  get mayBeResumed(): boolean {
    return this.origin.isKept || this.#wasLeft || this.#lastSeq > 0
  }

  /** The size of the retained events: one byte per character, plus a fixed overhead each. */
  get eventBytes(): number {
    return this.#eventBytes
  }

  /** The size of the retained events and the outcome. */
  get bytes(): number {
    return this.#eventBytes + (this.#outcome === null ? 0 : sizeOf(this.#outcome) + messageBytes)
  }

  /** The `seq` of the newest dropped event, or 0 if none was dropped. */
  get droppedSeq(): number {
    return this.#droppedSeq
  }

  get flow(): Flow | null {
    return this.#flow
  }

  /** Records a server message and forwards it to the attached caller. */
  onEvent(message: JsonText, flow: Flow): void {
    if (this.#outcome !== null) return
    this.#flow = flow
    this.#lastSeq += 1
    const event = { seq: this.#lastSeq, message: detachJson(message) }
    this.#events.push(event)
    this.#eventBytes += bytesOf(message)
    this.#owner.grew(this, bytesOf(message))
    this.#attached?.onEvent(event)
  }

  /**
   * Replaces the attached caller. Replays the events after `after`, preceded by a notification of the loss if some were
   * dropped.
   */
  attach(caller: Caller, after: number): Promise<Outcome> {
    this.#settle({ kind: 'left' })
    return new Promise((resolve, reject) => {
      const attached = new Attached(this, caller, { resolve, reject })
      this.#attached = attached
      attached.watch()
      if (after < this.#droppedSeq && this.#attached === attached)
        attached.onEvent({ seq: this.#droppedSeq, message: lossNotice })
      for (const event of this.#events.slice(indexAfter(this.#events, after))) {
        // A slow caller may detach during the replay.
        if (this.#attached !== attached) return
        attached.onEvent(event)
      }
      if (this.#outcome !== null && this.#attached === attached) this.#settle(this.#outcome)
    })
  }

  /** Only the first outcome counts. */
  end(outcome: Outcome): void {
    if (this.#outcome !== null) return
    this.#outcome = outcome
    // Tell the owner first, so that a call it does not retain is gone before the caller acts on the outcome.
    this.#owner.ended(this, outcome)
    this.#settle(outcome)
    this.#flow = null
  }

  /** Copies the outcome for retention, so that it does not keep the text that it was sliced from alive. */
  keep(): void {
    const outcome = this.#outcome
    if (outcome?.kind === 'result') this.#outcome = resultOutcome(outcome.large ?? detachJson(outcome.result))
    else if (outcome?.kind === 'error') this.#outcome = { ...outcome, error: detachJson(outcome.error) }
  }

  /** Ends the call after an internal error. The attached caller reports it, and without one it is thrown. */
  fail(error: unknown): void {
    const attached = this.#attached
    this.#attached = null
    this.end({ kind: 'cancelled' })
    if (attached === null) throw error
    attached.fail(error)
  }

  /** `params` are those of the client's cancellation. */
  cancel(params: JsonText | null = null): void {
    this.end({ kind: 'cancelled' })
    // Detach the caller even if the call had already ended.
    this.#settle({ kind: 'cancelled' })
    this.#cancelled.abort(params)
  }

  /** Ends the call because its session has ended and nobody can resume it. */
  endWithSession(): void {
    this.end({ kind: 'unknown', error: sessionEndedError })
    this.#cancelled.abort()
  }

  leave(): void {
    this.#wasLeft = true
    this.#settle({ kind: 'left' })
    if (this.#outcome === null) this.#owner.left(this)
  }

  /** Drops the oldest event. Returns the bytes freed, or 0 if there was none. */
  dropOldest(): number {
    const oldest = this.#events.shift()
    if (oldest === undefined) return 0
    const bytes = bytesOf(oldest.message)
    this.#droppedSeq = oldest.seq
    this.#eventBytes -= bytes
    return bytes
  }

  #settle(outcome: Outcome): void {
    const attached = this.#attached
    this.#attached = null
    attached?.settle(outcome)
  }
}

export type ResumableCallOwner = {
  grew(call: ResumableCall, bytes: number): void
  ended(call: ResumableCall, outcome: Outcome): void
  /** The caller detached while the call was in flight. */
  left(call: ResumableCall): void
}

/** An attached caller. Its hold on the flow is released when it detaches, because it may never return. */
class Attached implements Flow {
  readonly caller: Caller
  readonly #call: ResumableCall
  readonly #ends: { resolve(outcome: Outcome): void; reject(error: unknown): void }
  #isOver = false

  constructor(
    call: ResumableCall,
    caller: Caller,
    ends: { resolve(outcome: Outcome): void; reject(error: unknown): void },
  ) {
    this.#call = call
    this.caller = caller
    this.#ends = ends
  }

  watch(): void {
    const { cancelled, left } = this.caller
    if (cancelled.aborted) return this.#cancel()
    if (left?.aborted === true) return this.#call.leave()
    cancelled.addEventListener('abort', this.#cancel)
    left?.addEventListener('abort', this.#leave)
  }

  onEvent(event: CallEvent): void {
    this.caller.onEvent(event, this)
  }

  hold(): void {
    if (!this.#isOver) this.#call.flow?.hold()
  }

  release(): void {
    if (!this.#isOver) this.#call.flow?.release()
  }

  settle(outcome: Outcome): void {
    this.#unwatch()
    this.#ends.resolve(outcome)
  }

  fail(error: unknown): void {
    this.#unwatch()
    this.#ends.reject(error)
  }

  #unwatch(): void {
    this.release()
    this.#isOver = true
    this.caller.cancelled.removeEventListener('abort', this.#cancel)
    this.caller.left?.removeEventListener('abort', this.#leave)
  }

  readonly #cancel = (): void => this.#call.cancel(cancellationOf(this.caller.cancelled))
  readonly #leave = (): void => this.#call.leave()
}

/** The approximate overhead of a message beyond its text, so that many small ones count too. */
const messageBytes = 100

function bytesOf(message: string): number {
  return message.length + messageBytes
}

function sizeOf(outcome: Outcome): number {
  if (outcome.kind === 'result') return outcome.large?.size ?? outcome.result.length
  if (outcome.kind === 'error') return outcome.error.length
  return 'error' in outcome ? (outcome.error.said ?? outcome.error.message).length : 0
}

/** The index of the first event after `after`. Events are sorted and have no gaps. */
function indexAfter(events: readonly CallEvent[], after: number): number {
  const [first] = events
  return first === undefined ? 0 : Math.max(0, after - first.seq + 1)
}
