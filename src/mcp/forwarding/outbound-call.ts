import type { CallEvent, Caller, CallRef, Flow, Outcome } from '../calls/call.ts'
import { cancellationOf } from '../calls/cancellation.ts'
import type { JsonText } from '../../std/json-text.ts'
import type { CallId, NodeId } from '../../model/ids.ts'
import { callWindowChars } from '../../net/wire/limits.ts'

/** A call that a peer performs for this node, from this node's question on until its caller has an outcome. */
export class OutboundCall implements Flow {
  readonly node: NodeId
  readonly request: CallRequest
  readonly caller: Caller
  readonly #owner: OutboundCallOwner
  readonly #resolve: (outcome: Outcome) => void
  #heardSeq: number
  #isSettled = false
  #isHeld = false
  /** Characters of messages since it was asked for last, and how many of them its node knows to be taken. */
  #heardChars = 0
  #saidChars = 0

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
    this.#heardSeq = request.after
  }

  get isSettled(): boolean {
    return this.#isSettled
  }

  /** What is left of it at its node; null: nobody can come back for it. */
  get rest(): CallRef | null {
    return this.request.ref && { ...this.request.ref, after: this.#heardSeq }
  }

  /** Follows what becomes of its caller. */
  watch(): void {
    const { cancelled, left } = this.caller
    if (left?.aborted === true) return this.#leave()
    cancelled.addEventListener('abort', this.#cancel)
    left?.addEventListener('abort', this.#leave)
  }

  onEvent(event: CallEvent): void {
    this.#heardSeq = event.seq
    this.#heardChars += event.message.length
    this.caller.onEvent(event, this)
    this.#sayRead()
  }

  hold(): void {
    this.#isHeld = true
  }

  release(): void {
    this.#isHeld = false
    this.#sayRead()
  }

  /** Its node has been asked for the rest, under the same id. */
  askedAgain(): void {
    this.#heardChars = 0
    this.#saidChars = 0
  }

  /** `params`: what its client said; null: nothing. */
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

  #sayRead(): void {
    if (this.#isHeld || this.#isSettled || this.#heardChars - this.#saidChars < callWindowChars / 2) return
    this.#saidChars = this.#heardChars
    this.#owner.read(this, this.#heardChars)
  }

  readonly #cancel = (): void => this.cancel(cancellationOf(this.caller.cancelled))

  readonly #leave = (): void => {
    this.#owner.left(this)
    this.settle({ kind: 'left' })
  }
}

export type CallRequest = {
  /** Of its frames. */
  readonly id: CallId
  readonly what: string
  /** Null: it can not be resumed. */
  readonly ref: Omit<CallRef, 'after'> | null
  /** Null: of a call that is resumed, which its own node finds by it. */
  readonly requestId: JsonText | null
  readonly after: number
}

export type OutboundCallOwner = {
  /** Its caller does not want it any more. */
  cancelled(call: OutboundCall, params: JsonText | null): void
  left(call: OutboundCall): void
  /** Its caller has taken so much of it, and takes more. */
  read(call: OutboundCall, chars: number): void
  settled(call: OutboundCall): void
}
