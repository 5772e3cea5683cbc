import type { CallEvent, Flow } from '../../calls/call.ts'
import type { Json } from '../../../std/json/large-json.ts'
import type { CallEventId } from '../shared/event-ids.ts'
import type { OperatingError } from '../../../model/operating-error.ts'

/**
 * A transport's destination for one request's events and response. `finish`, `drop` or `release` ends the reply, and
 * later calls are ignored. A request that needs no server gets only `finish`.
 */
export type Reply = {
  /**
   * Called when work on the request starts. `wantsEvents`: the client expects messages before the response. `gone` is
   * called at most once, before the reply ends. Returns whether the client gets event ids from the start, so that the
   * call must be resumable from the start.
   */
  begin(wantsEvents: boolean, gone: (why: DisconnectReason) => void): boolean
  /** Called before each attempt, with the call and its executing node. */
  routed(place: CallPlace): void
  /** The event already uses the client's names. */
  onEvent(event: CallEvent, flow: Flow): void
  /** Sends the complete JSON-RPC response. `failure` lets an HTTP reply choose its status. */
  finish(message: Json, failure?: OperatingError): void
  /** Ends without a response, because the client cancelled the request or resumed it on another stream. */
  drop(): void
  /** Tells the client to resume on another node, because this one is stopping. Returns false if it cannot resume. */
  release(): boolean
}

/** The part of an event id that locates a call. */
export type CallPlace = Pick<CallEventId, 'node' | 'call' | 'server' | 'result'>

/** Why a reply lost its client. A disconnect does not cancel the call; only an explicit cancellation does. */
export type DisconnectReason = 'closed' | 'slow'
