import type { Call, Caller, CallEvent, CallRef, Calls, Flow, Outcome, Resumable } from '../calls/call.ts'
import { lossNotice } from '../calls/loss-notice.ts'
import type { Log } from '../../std/log/log.ts'
import { InvariantError } from '../../std/assert.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { CallId, NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { encodeCallMessage, frameBytes, type CallFrame } from './call-codec.ts'
import { callWindowChars } from '../../net/wire/limits.ts'
import { InFlightCalls } from './in-flight-calls.ts'
import type { CallLimits } from './in-flight-calls.ts'
import type { CallSender } from './call-sender.ts'
import { crowdedOut } from '../calls/transit-limit.ts'
import { quotaOwnerOf } from '../../model/identity/caller.ts'
import { isEventStream } from '../calls/event-streams.ts'

/**
 * The calls that this node executes for peers. Each request gets exactly one outcome while its link is open. When a
 * link breaks, resumable calls continue and the others are cancelled. A peer that consumes events too slowly is told
 * once that it is behind and resumes from its position, so no event is missed and little is queued.
 */
export class InboundCalls {
  readonly #options: InboundCallsOptions
  readonly #served = new Map<NodeId, InFlightCalls<Served>>()
  readonly #counters = { eventsDropped: 0, peersBehind: 0 }

  constructor(options: InboundCallsOptions) {
    this.#options = options
  }

  get counters(): Readonly<InboundCallsCounters> {
    return this.#counters
  }

  start(peer: NodeId, call: Call, bytes: number): boolean {
    const { id, method, server, origin } = call
    if (this.#inFlight(peer).get(id) !== undefined) return false
    const what = `${method} on ${server}`
    const holder = quotaOwnerOf(call.context)
    const limit = this.#inFlight(peer).limitReached(bytes, holder)
    if (limit !== null) {
      const message = `${what}: ${limit} from one node are already in flight`
      const error = new OperatingError('overloaded', message, { retry: 'elsewhere' })
      this.#end(peer, { id, what, holder }, { kind: 'rejected', error })
      return true
    }
    const ref = origin === null ? null : { id, session: origin.session }
    this.#perform(peer, { id, what, holder, ref, bytes, isStream: isEventStream(call) }, (caller) =>
      this.#options.serve.call(call, caller),
    )
    return true
  }

  resume(peer: NodeId, { id, ref }: { id: CallId; ref: CallRef }, bytes: number): boolean {
    const served = this.#inFlight(peer)
    if (served.get(id)?.isBehind === false) return false
    served.delete(id)
    const what = `call ${ref.id}`
    // A request to resume names no principal, so it is charged to its session. Only the total limit is checked, because
    // its result is already retained within a limit of its own.
    const holder = `session ${ref.session.slice(0, 8)}`
    const limit = served.limitReached(bytes, null)
    if (limit !== null) {
      this.#end(peer, { id, what, holder }, unknown(`${what}: ${limit} from one node are already in flight`))
      return true
    }
    const request = { id, what, holder, ref: { id: ref.id, session: ref.session }, bytes }
    this.#perform(peer, request, (caller) => this.#options.serve.resume(ref, caller))
    return true
  }

  /** Returns false if the call is unknown, for example because it has ended. */
  cancel(peer: NodeId, id: CallId, params: JsonText | null): boolean {
    const served = this.#served.get(peer)
    const each = served?.get(id)
    if (each === undefined) return false
    if (each.isBehind) {
      served?.delete(id)
      this.#cancelBehind(each, params)
    }
    each.isSilent = true
    each.cancelled.abort(params)
    return true
  }

  /** Records the peer's acknowledgement of `chars` event characters. */
  read(peer: NodeId, id: CallId, chars: number): boolean {
    const each = this.#served.get(peer)?.get(id)
    if (each === undefined) return false
    each.readChars = chars
    if (each.held === null || each.sentChars - chars > callWindowChars) return true
    each.held.release()
    each.held = null
    return true
  }

  leave(peer: NodeId, id: CallId): boolean {
    const served = this.#served.get(peer)
    const each = served?.get(id)
    if (each === undefined) return false
    served?.delete(id)
    detachPeer(each)
    return true
  }

  /** Fails a call that could not be decoded. Otherwise the peer would wait for a call that never started. */
  refuseUnreadable(peer: NodeId, id: CallId, kind: 'rejected' | 'unknown'): void {
    if (this.#served.get(peer)?.get(id) !== undefined) return
    const error = new OperatingError('bad-request', `call ${id}: the receiving node cannot decode it`)
    this.#options.sender.send(peer, { kind: 'call-end', id, outcome: { kind, error } })
  }

  peerClosed(peer: NodeId): void {
    const served = this.#served.get(peer)
    this.#served.delete(peer)
    for (const each of served?.all() ?? []) detachPeer(each)
  }

  /** Ends the calls that this node executes for peers with an unknown outcome. */
  abandon(why: OperatingError): void {
    for (const [peer, served] of this.#served) {
      for (const [id, each] of served.entries()) {
        served.delete(id)
        if (each.isSilent && !each.isBehind) continue
        each.isSilent = true
        if (each.isBehind) this.#cancelBehind(each, null)
        each.cancelled.abort()
        const outcome: Outcome = { kind: 'unknown', error: why }
        this.#options.sender.send(peer, { kind: 'call-end', id, outcome })
      }
    }
  }

  #perform(peer: NodeId, request: InboundRequest, begin: (caller: Caller) => Promise<Outcome>): void {
    const served = this.#inFlight(peer)
    const { id, ref, bytes } = request
    const each: Served = {
      ref,
      cancelled: new AbortController(),
      left: ref === null ? null : new AbortController(),
      isSilent: false,
      isBehind: false,
      sentChars: 0,
      readChars: 0,
      held: null,
    }
    served.add(id, each, bytes, request.isStream ? null : request.holder)
    const caller: Caller = {
      onEvent: (event, flow) => {
        if (each.isSilent) return
        this.#send(peer, request, { each, event })
        this.#pace(each, flow)
      },
      cancelled: each.cancelled.signal,
      left: each.left?.signal ?? null,
    }
    void this.#outcomeOf(request, () => begin(caller)).then((outcome) => {
      if (served.get(id) === each && !each.isBehind) served.delete(id)
      if (each.isSilent) return
      each.isSilent = true
      this.#end(peer, request, outcome)
    })
  }

  async #outcomeOf({ id, what }: Pick<InboundRequest, 'id' | 'what'>, begin: () => Promise<Outcome>): Promise<Outcome> {
    try {
      return await begin()
    } catch (error) {
      if (error instanceof InvariantError) throw error
      this.#options.log.error('call-serve-failed', { call: id, what, error })
      const message = `${what}: internal error; see the log for call ${id}`
      return { kind: 'unknown', error: new OperatingError('internal', message, { retry: 'outcome-unknown' }) }
    }
  }

  #send(peer: NodeId, { id, holder }: InboundRequest, { each, event }: { each: Served; event: CallEvent }): void {
    const { sender } = this.#options
    let { message } = event
    let frame = encodeCallMessage({ kind: 'call-event', id, event })
    if (frame.payload.length > sender.frameBytesMax) {
      this.#counters.eventsDropped += 1
      message = lossNotice
      frame = encodeCallMessage({ kind: 'call-event', id, event: { ...event, message } })
    }
    if (sender.sendUnlessFull(peer, id, frame, holder)) {
      each.sentChars += message.length
      return
    }
    if (each.left === null) {
      this.#counters.eventsDropped += 1
      return
    }
    this.#counters.peersBehind += 1
    each.isSilent = true
    each.isBehind = true
    sender.send(peer, { kind: 'call-behind', id })
    each.left.abort()
  }

  /** Pauses the flow when the unacknowledged events exceed the window. */
  #pace(each: Served, flow: Flow): void {
    const isWithin = each.sentChars - each.readChars <= callWindowChars
    if (isWithin || each.held !== null) return
    each.held = flow
    flow.hold()
  }

  /** A call that is behind has no caller attached, so cancelling it requires resuming it first. */
  #cancelBehind({ ref }: Served, params: JsonText | null): void {
    if (ref === null) return
    const cancelled = new AbortController()
    cancelled.abort(params)
    const caller: Caller = { onEvent: () => undefined, cancelled: cancelled.signal, left: null }
    void this.#options.serve.resume({ ...ref, after: Number.MAX_SAFE_INTEGER }, caller)
  }

  /** Always sends an outcome while the link is open. One that does not fit is replaced with an error that says so. */
  #end(peer: NodeId, { id, what, holder }: Pick<InboundRequest, 'id' | 'what' | 'holder'>, outcome: Outcome): void {
    const { sender, outboxBytesMax, log } = this.#options
    if (!sender.isOpen(peer)) return
    const frame = sender.encode({ kind: 'call-end', id, outcome })
    const length = frameBytes(frame)
    const fits = length <= sender.frameBytesMax
    if (fits && sender.sendWithin(peer, id, frame, { holder, substitute: droppedEnd.bind(null, id, what) })) return
    const limit = fits
      ? `more than ${outboxBytesMax} bytes are already queued for node ${peer}`
      : `the frame limit between nodes is ${sender.frameBytesMax}`
    log.warn('call-answer-too-large', { peer, call: id, what, bytes: length })
    const message = `${what} completed, but its response has ${length} bytes and ${limit}`
    // With this value of `limit`, the caller's node does not count it as a failure of the server.
    const error = new OperatingError('outcome-unknown', message, { details: { limit: 'messageBytesMax' } })
    sender.send(peer, { kind: 'call-end', id, outcome: { kind: 'unknown', error } })
  }

  #inFlight(node: NodeId): InFlightCalls<Served> {
    const known = this.#served.get(node)
    if (known !== undefined) return known
    const made = new InFlightCalls<Served>(this.#options)
    this.#served.set(node, made)
    return made
  }
}

/** Executes peers' calls on this node. It never forwards them again, and rejects with `not-here` instead. */
export type ServeCalls = Calls & Resumable

export type InboundCallsOptions = CallLimits & {
  readonly sender: CallSender
  readonly serve: ServeCalls
  readonly log: Log
  /** Maximum bytes queued for one peer. An outcome that does not fit becomes `unknown`. */
  readonly outboxBytesMax: number
}

/** See `CallsLaneCounters`. */
export type InboundCallsCounters = { eventsDropped: number; peersBehind: number }

type InboundRequest = {
  /** The id in the call's frames. */
  readonly id: CallId
  readonly what: string
  /** Whom its bytes in transit are charged to. */
  readonly holder: string
  readonly ref: Omit<CallRef, 'after'> | null
  readonly bytes: number
  readonly isStream?: boolean
}

/** A call that this node executes for a peer. */
type Served = {
  /** Null if the call cannot be resumed. */
  readonly ref: Omit<CallRef, 'after'> | null
  readonly cancelled: AbortController
  readonly left: AbortController | null
  /** Whether no more frames may be sent for the call. */
  isSilent: boolean
  /** Whether the peer has been told to resume the call. */
  isBehind: boolean
  /** Event characters sent and acknowledged. The difference is in transit. */
  sentChars: number
  readChars: number
  /** The flow that is paused until the peer acknowledges more, or null. */
  held: Flow | null
}

/** Detaches the peer from the call, or cancels the call if it cannot be resumed. */
function detachPeer(each: Served): void {
  each.isSilent = true
  if (each.left === null) each.cancelled.abort()
  else each.left.abort()
}

function droppedEnd(id: CallId, what: string): CallFrame {
  const outcome = crowdedOut(`${what} completed, but its response was dropped`)
  return encodeCallMessage({ kind: 'call-end', id, outcome })
}

function unknown(message: string): Outcome {
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', message) }
}
