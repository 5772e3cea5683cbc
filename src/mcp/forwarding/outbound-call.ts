import type { CallEvent, Caller, CallRef, Flow, Outcome } from '../calls/call.ts'
import { cancellationOf } from '../calls/cancellation.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { CallId, NodeId } from '../../model/ids.ts'
import { callWindowChars } from '../../net/wire/limits.ts'

/** A call forwarded to a peer, from its first frame until the caller has an outcome. */
export class OutboundCall implements Flow {
  readonly node: NodeId
  readonly request: CallRequest
  readonly caller: Caller
  readonly #owner: OutboundCallOwner
  readonly #resolve: (outcome: Outcome) => void
  #receivedSeq: number
  #isSettled = false
  #isHeld = false
  /** Event characters received since the last start or resume, and how many of them were acknowledged. */
  #receivedChars = 0
  #ackedChars = 0

  constructor(
    { node, request, caller }: Pick<OutboundCall, 'node' | 'request' | 'caller'>,
    owner: OutboundCallOwner,
    resolve: (outcome: Outcome) => void,
  ) {
    this.node = node
    this.request = request
    this.caller = caller
    this.#owner = owner
    this.#resolve = resolve
    this.#receivedSeq = request.after
  }

  get isSettled(): boolean {
    return this.#isSettled
  }

  /** The reference for resuming the call at its current position, or null if it cannot be resumed. */
  get rest(): CallRef | null {
    return this.request.ref && { ...this.request.ref, after: this.#receivedSeq }
  }

  /** Subscribes to the caller's signals. */
  watch(): void {
    const { cancelled, left } = this.caller
    if (left?.aborted === true) return this.#leave()
    cancelled.addEventListener('abort', this.#cancel)
    left?.addEventListener('abort', this.#leave)
  }

  onEvent(event: CallEvent): void {
    this.#receivedSeq = event.seq
    this.#receivedChars += event.message.length
    this.caller.onEvent(event, this)
    this.#acknowledge()
  }

  hold(): void {
    this.#isHeld = true
  }

  release(): void {
    this.#isHeld = false
    this.#acknowledge()
  }

  /** Resets the flow control window after the call was resumed under the same id. */
  resetWindow(): void {
    this.#receivedChars = 0
    this.#ackedChars = 0
  }

  /** `params` are those of the client's cancellation, or null. */
  cancel(params: JsonText | null): void {
    this.#owner.cancelled(this, params)
    this.settle({ kind: 'cancelled' })
  }

  settle(outcome: Outcome): void {
    this.#isSettled = true
    this.caller.cancelled.removeEventListener('abort', this.#cancel)
    this.caller.left?.removeEventListener('abort', this.#leave)
    this.#owner.settled(this)
    this.#resolve(outcome)
  }

  #acknowledge(): void {
    if (this.#isHeld || this.#isSettled || this.#receivedChars - this.#ackedChars < callWindowChars / 2) return
    this.#ackedChars = this.#receivedChars
    this.#owner.read(this, this.#receivedChars)
  }

  readonly #cancel = (): void => this.cancel(cancellationOf(this.caller.cancelled))

  readonly #leave = (): void => {
    this.#owner.left(this)
    this.settle({ kind: 'left' })
  }
}

export type CallRequest = {
  /** The id in the call's frames. */
  readonly id: CallId
  readonly what: string
  /** The caller whose share of the link it uses. Empty if that is unknown. */
  readonly holder: string
  readonly isStream?: boolean
  /** Null if the call cannot be resumed. */
  readonly ref: Omit<CallRef, 'after'> | null
  /** Null without a session, and for a resumed call, whose executing node matches cancellations itself. */
  readonly requestId: JsonText | null
  readonly after: number
}

export type OutboundCallOwner = {
  /** The caller cancelled the call. */
  cancelled(call: OutboundCall, params: JsonText | null): void
  left(call: OutboundCall): void
  /** The caller has consumed `chars` event characters and is ready for more. */
  read(call: OutboundCall, chars: number): void
  settled(call: OutboundCall): void
}
