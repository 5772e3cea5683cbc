import type { CallEvent, Flow } from '../../calls/call.ts'
import type { JsonText } from '../../../std/json-text.ts'
import type { CallEventId } from '../shared/event-ids.ts'
import type { OperatingError } from '../../../model/operating-error.ts'

/**
 * Where the answer to one request goes, and what its server says before it: what each transport makes of a request.
 * `finish`, `drop` or `release` is the last word; what is said after it is ignored. A request that needs no server gets
 * `finish` alone.
 */
export type Reply = {
  /**
   * Servers begin to work on the request. `wantsEvents`: the client expects messages before the answer. `gone` is told at most
   * once, before the last word. Answers whether what arises has to be kept from the start, since the client is given event ids.
   */
  begin(wantsEvents: boolean, gone: (why: Gone) => void): boolean
  /** Before each try of its call: which that is, and the node that performs it now. */
  routed(place: CallPlace): void
  /** With the client's names in it. */
  onEvent(event: CallEvent, flow: Flow): void
  /** The answer: a whole JSON-RPC response. `failure` lets an HTTP reply choose its status. */
  finish(message: JsonText, failure?: OperatingError): void
  /** There is no answer: the client cancelled the request, or gets it on another stream. */
  drop(): void
  /** This node stops: lets the client go so that it comes back for the rest to another. False: it could not. */
  release(): boolean
}

/** What a client has to say to come back for the rest of a call. */
export type CallPlace = Pick<CallEventId, 'node' | 'call' | 'server' | 'result'>

/** Why a reply has lost its client. That cancels nothing: only the client's word does. */
export type Gone = 'closed' | 'slow'
