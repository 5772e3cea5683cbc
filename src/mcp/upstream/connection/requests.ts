import type { SessionId } from '../../../model/ids.ts'
import { ChurningMap } from '../../../std/churning-map.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { deferred, type Deferred } from '../../../std/deferred.ts'
import { editJson, jsonKind, jsonMember, toJsonText, type JsonText } from '../../../std/json-text.ts'
import type { Random } from '../../../std/random.ts'
import type { Signal } from '../../../std/signal.ts'
import type { Call, CallListener, Flow, Outcome } from '../../calls/call.ts'
import { cancellationOf } from '../../calls/cancellation.ts'
import { notificationText, requestText } from '../../protocol/json-rpc.ts'
import { describeRequest, isWork, withProgressToken } from './call-params.ts'
import { edited, ownId, paramOf, paramRange, type ServerNotification } from '../../protocol/server-messages.ts'
import { resultOutline } from '../../protocol/results.ts'
import { asResponse } from './broken-response.ts'
import type { Link, LinkEnd, LinkFailure } from './link.ts'
import { LogAttribution } from './log-attribution.ts'
import type { Principal } from '../../../model/principal.ts'
import { malformedResponse, notSent, unknownOutcome } from './unanswered.ts'
import type { Transit } from '../../../std/transit.ts'
import { crowdedOut } from '../../calls/transit-limit.ts'

/**
 * A request on one connection. The connection assigns its own ids and progress tokens, so that many callers can share
 * it. Progress and pending server-initiated requests extend the deadline.
 */
export type Request = {
  readonly method: string
  readonly params: JsonText
  readonly time: CallTime
  readonly call?: Call
  /** Null for an internal request. */
  readonly party: Party | null
  /** Null if the request cannot be cancelled. */
  readonly cancelled: Signal | null
}

export type CallTime = {
  readonly leftMs: number
  /** The full timeout. Progress renews it, and error messages quote it. */
  readonly timeoutMs: number
  /** The latest deadline that progress can reach, measured from the start of the request. */
  readonly leftMaxMs: number
  /** How long an abandoned call may stay in flight; see `CallListener.onAbandoned`. */
  readonly overrunMs?: number
  /** Ask for progress even if the caller does not. That progress extends the deadline, and is not relayed. */
  readonly asksForProgress?: boolean
}

/** The caller that waits for a call. */
export type Party = Pick<Call, 'origin' | 'method' | 'params'> & { readonly listener: CallListener }

/** `session-lost`: the server rejected the request unprocessed because it no longer knows the session. */
export type ConnectionOutcome = Outcome | { readonly kind: 'session-lost' }

/** A call in flight, as seen by the code that attributes server messages to calls. */
export type InFlightCall = {
  /** The upstream request id. */
  readonly id: number
  readonly party: Party
  readonly principal: Principal | null | undefined
  readonly isOver: boolean
  /** Delivers a message to the caller. */
  onEvent(message: JsonText): void
  /**
   * Keeps extending the deadline, up to its maximum, while a server-initiated request is pending. Pair with `resume`.
   */
  pause(): void
  resume(): void
}

export type RequestsOptions = {
  readonly server: string
  readonly clock: Clock
  readonly random: Random
  readonly transit?: Transit | undefined
  /** Called with the result of a call that requested a task, its upstream id and the caller's progress token. */
  answered(call: AnsweredCall): void
}

export type AnsweredCall = {
  readonly id: number
  readonly party: Party
  readonly token: JsonText | null
  readonly result: JsonText
}

export class Requests {
  readonly #options: RequestsOptions
  readonly #link: Link
  /** In start order. */
  readonly #pending = new ChurningMap<number, Pending>()
  readonly #events: PendingEvents
  readonly #attribution: LogAttribution
  /** Null unless someone is waiting for `drained`. */
  #drained: Deferred<void> | null = null
  #calls = 0
  #nextId: number

  constructor(options: RequestsOptions, link: Link) {
    this.#options = options
    this.#link = link
    this.#attribution = new LogAttribution(options.clock)
    this.#nextId = 1 + options.random.below(firstIdMax)
    this.#events = {
      timedOut: (pending) =>
        this.#abandon(pending, toJsonText({ requestId: pending.id, reason: 'timed out' }), (delivery) =>
          this.#timedOut(delivery, pending),
        ),
      cancelled: (pending, clientParams) =>
        this.#abandon(pending, cancelParams(pending.id, clientParams), () => ({ kind: 'cancelled' })),
      held: ({ id }, isHeld) => this.#link.setHeld(id, isHeld),
      settled: ({ id, party }) => {
        this.#pending.delete(id)
        if (party !== null) this.#calls -= 1
        if (this.#pending.size > 0) return
        this.#drained?.resolve()
        this.#drained = null
      },
    }
  }

  /** The number of calls in flight, excluding internal requests. */
  get calls(): number {
    return this.#calls
  }

  /** Never rejects. */
  start(request: Request): Promise<ConnectionOutcome> {
    if (request.cancelled?.aborted === true) return Promise.resolve({ kind: 'cancelled' })
    const id = this.#nextId
    this.#nextId += 1
    return new Promise((resolve) => {
      const pending = new Pending(request, { id, clock: this.#options.clock, events: this.#events, resolve })
      this.#pending.set(id, pending)
      if (request.party !== null) this.#calls += 1
      if (request.call !== undefined) this.#attribution.started(request.call.context?.principal?.id)
      const text = requestText(id, request.method, pending.params)
      this.#link.request(id, request.call?.largeParams?.with(text) ?? text, request.call)
    })
  }

  answer(id: number, outcome: ConnectionOutcome): void {
    const pending = this.#pending.get(id)
    // A late response, after a cancellation or timeout.
    if (pending === undefined) return
    const { party, token } = pending
    // Clients discard such a response, and would wait for another.
    if (outcome.kind === 'result' && isWork(pending.method) && jsonKind(resultOutline(outcome)) !== 'object')
      return this.answer(id, this.#malformed(pending, 'its result is not an object'))
    if (pending.wantsTask && outcome.kind === 'result' && party !== null) {
      this.#attribution.lingers(sessionOf(party))
      this.#options.answered({ id, party, token, result: outcome.result })
    }
    pending.settle(outcome)
    this.#link.release(id)
  }

  badAnswer(id: number, excess?: string): void {
    const pending = this.#pending.get(id)
    if (pending === undefined) return
    if (excess === undefined) this.answer(id, this.#malformed(pending, 'it has neither a result nor a valid error'))
    else this.answer(id, this.#unknown(`sent a response that ${excess} for`, id))
  }

  /** Text that is no message may be a broken response. `streamId` is the request whose own stream carried it. */
  unreadable(text: string, streamId: number | null): void {
    if (this.#pending.size === 0) return
    const response = asResponse(text)
    if (streamId !== null) return this.#pending.get(streamId)?.doubt(response.fault, false)
    const named = response.ids.flatMap((id) => this.#pending.get(id) ?? [])
    for (const pending of named) pending.doubt(response.fault, response.isJsonRpc)
    if (named.length === 0 && response.isJsonRpc)
      for (const pending of this.#pending.values()) pending.doubt(response.fault, false)
  }

  /** Delivers progress to its caller. Returns false if it matches no request in flight. */
  progress(notification: ServerNotification): boolean {
    const range = paramRange(notification, 'progressToken')
    const pending = range === undefined ? undefined : this.#pending.get(ownId(paramOf(notification, 'progressToken')))
    if (range === undefined || pending === undefined) return false
    if (pending.expectsProgress) pending.extend()
    if (pending.token !== null) pending.onEvent(edited(notification, [{ ...range, text: pending.token }]))
    return true
  }

  failed(id: number, failure: LinkFailure): void {
    const pending = this.#pending.get(id)
    const isUnexplained = failure.kind === 'unknown' && failure.isComplete === true
    pending?.settle(isUnexplained && pending.fault !== null ? this.#malformed(pending, pending.fault) : failure)
  }

  inFlight(id: number): InFlightCall | null {
    return asCall(this.#pending.get(id))
  }

  /** Excludes internal requests. */
  allInFlight(): readonly InFlightCall[] {
    return [...this.#pending.values()].flatMap((pending) => asCall(pending) ?? [])
  }

  /** The most recent call. Prefers calls with an attached caller, since a message to any other might never be read. */
  newest(): InFlightCall | null {
    const calls = this.allInFlight()
    return calls.findLast(({ party }) => party.listener.hasCaller) ?? calls.at(-1) ?? null
  }

  /** The newest call in flight, unless the server may be working for another session or principal. */
  ownerOfLogMessage(): InFlightCall | null {
    const newest = this.newest()
    if (newest === null || !this.#attribution.allows(sessionOf(newest.party))) return null
    return this.allInFlight().every((call) => call === newest || isOfSameSession(newest, call)) ? newest : null
  }

  /** Resolves when no request is in flight. */
  drained(): Promise<void> {
    if (this.#pending.size === 0) return Promise.resolve()
    this.#drained ??= deferred()
    return this.#drained.promise
  }

  /** Ends all pending requests as `unknown`. The link has already failed those that it never sent. */
  end(end: LinkEnd): void {
    for (const pending of this.#pending.values()) pending.settle(this.#unknown(`${end.reason} during`, pending.id))
  }

  #abandon(pending: Pending, params: JsonText, outcome: (delivery: 'withdrawn' | 'sent') => Outcome): void {
    // MCP does not allow cancelling `initialize`. The connection is closed instead.
    if (pending.method === 'initialize') return pending.settle(outcome('sent'))
    if (pending.mayOverrun)
      return this.#link.withdraw?.(pending.id) === true
        ? pending.settle(outcome('withdrawn'))
        : pending.overrun(outcome('sent'))
    const cancelText = notificationText('notifications/cancelled', params)
    const delivery = this.#link.abandon(pending.id, cancelText)
    if (delivery === 'sent' && pending.party !== null) this.#attribution.lingers(sessionOf(pending.party))
    pending.settle(outcome(delivery))
  }

  #unknown(clause: string, id: number): ConnectionOutcome {
    const label = this.#pending.get(id)?.label() ?? 'a request'
    return unknownOutcome(this.#options.server, `${clause} ${label}`)
  }

  #malformed(pending: Pending, fault: string): Outcome {
    return malformedResponse(this.#options.server, fault, pending.label())
  }

  #timedOut(delivery: 'withdrawn' | 'sent', pending: Pending): Outcome {
    const { server } = this.#options
    const [label, ms] = [pending.label(), pending.tookMs()]
    if (delivery === 'withdrawn') return notSent(server, `did not accept ${label} within ${ms} ms`)
    if (pending.call !== undefined && this.#options.transit?.hasDelayed(pending.call) === true)
      return crowdedOut(`the response of server ${server} to ${label} was not read within ${ms} ms`)
    if (pending.isBroken) return this.#malformed(pending, pending.fault ?? '')
    const hint =
      pending.fault === null
        ? pending.timeoutAdvice()
        : `, but sent a malformed message meanwhile: ${pending.fault}; the node logs it as upstream-rubbish`
    return unknownOutcome(server, `did not answer ${label} within ${ms} ms${hint}`)
  }
}

/**
 * Ids start at a random value below this. A server without sessions may match response streams and cancellations by id
 * alone, across the connections of all nodes. Some servers parse ids as 32-bit integers.
 */
const firstIdMax = 2 ** 30

/** A server that logs its responses to stdout sends the real one right after. */
const brokenGraceMs = 1000

/** The client's cancellation params, with the request id replaced by the upstream id. */
function cancelParams(id: number, clientParams: JsonText | null): JsonText {
  const range = clientParams === null ? undefined : jsonMember(clientParams, 'requestId')
  return clientParams === null || range === undefined
    ? toJsonText({ requestId: id, reason: 'cancelled by the client' })
    : editJson(clientParams, [{ ...range, text: String(id) }])
}

/** Shared by all pending requests, to avoid allocating callbacks per call. */
type PendingEvents = {
  timedOut(pending: Pending): void
  cancelled(pending: Pending, clientParams: JsonText | null): void
  held(pending: Pending, isHeld: boolean): void
  settled(pending: Pending): void
}

type PendingOptions = {
  readonly id: number
  readonly clock: Clock
  readonly events: PendingEvents
  resolve(outcome: ConnectionOutcome): void
}

class Pending implements Flow {
  readonly id: number
  readonly method: string
  readonly params: JsonText
  /** The caller's progress token, or null if it did not request progress. */
  readonly token: JsonText | null
  /** Whether the request asks for a task. If so, its result may carry a task id. */
  readonly wantsTask: boolean
  /** Whether the server got a token, from the caller or from the node. */
  readonly expectsProgress: boolean
  readonly party: Party | null
  readonly principal: Principal | null | undefined
  readonly call: Call | undefined
  /** What is wrong with a message that may have been its response. */
  fault: string | null = null
  /** That message had its id, so no other response is likely to come. */
  isBroken = false
  readonly #time: CallTime
  readonly #cancelled: Signal | null
  readonly #options: PendingOptions
  readonly #startedAt: number
  #deadline: number
  #timer: Timer
  #pauses = 0
  #isHeld = false
  #isExtended = false
  #isOverrunning = false
  #isOver = false

  constructor({ method, params, time, party, cancelled, call }: Request, options: PendingOptions) {
    const { id, clock } = options
    const prepared = withProgressToken(params, id, time.asksForProgress === true && isWork(method))
    this.id = id
    this.method = method
    this.params = prepared.params
    this.token = prepared.token
    this.wantsTask = prepared.wantsTask
    this.expectsProgress = prepared.token !== null || prepared.params !== params
    this.party = party
    this.principal = call?.context?.principal
    this.call = call
    this.#time = time
    this.#cancelled = cancelled
    this.#options = options
    this.#startedAt = clock.monotonic()
    this.#deadline = this.#startedAt + time.leftMs
    this.#timer = clock.after(time.leftMs, this.#onTimer)
    cancelled?.addEventListener('abort', this.#onAbort, { once: true })
  }

  get isOver(): boolean {
    return this.#isOver
  }

  /** A server that waits for its caller's input would never answer, so it is told of the cancellation. */
  get mayOverrun(): boolean {
    const isAwaitingCaller = this.#pauses > Number(this.#isHeld)
    return this.party?.listener.onAbandoned !== undefined && !this.#isOverrunning && !isAwaitingCaller && !this.isBroken
  }

  /** Gives the caller its outcome, and keeps waiting for the server's response. */
  overrun(outcome: Outcome): void {
    const { clock } = this.#options
    const { overrunMs = 0 } = this.#time
    this.#isOverrunning = true
    this.release()
    this.#cancelled?.removeEventListener('abort', this.#onAbort)
    this.#timer.cancel()
    this.#deadline = clock.monotonic() + overrunMs
    this.#timer = clock.after(overrunMs, this.#onTimer)
    this.party?.listener.onAbandoned?.(outcome)
  }

  onEvent(message: JsonText): void {
    this.party?.listener.onEvent(message, this)
  }

  /** The response may be among the unread data, so the deadline keeps extending while the stream is paused. */
  hold(): void {
    if (this.#isHeld || this.#isOver) return
    this.#isHeld = true
    this.pause()
    this.#options.events.held(this, true)
  }

  release(): void {
    if (!this.#isHeld) return
    this.#isHeld = false
    this.resume()
    this.#options.events.held(this, false)
  }

  settle(outcome: ConnectionOutcome): void {
    if (this.#isOver) return
    this.release()
    this.#isOver = true
    this.#timer.cancel()
    this.#cancelled?.removeEventListener('abort', this.#onAbort)
    this.#options.events.settled(this)
    this.#options.resolve(outcome)
  }

  /** Restarts the timeout from now, capped at the maximum deadline. */
  extend(): void {
    const { timeoutMs, leftMaxMs } = this.#time
    const now = this.#options.clock.monotonic()
    const deadline = Math.min(now + timeoutMs, this.#startedAt + leftMaxMs)
    this.isBroken = false
    if (deadline <= this.#deadline) return
    this.#deadline = deadline
    this.#isExtended = true
  }

  /** With `isCertain`, waits only briefly for a valid response. */
  doubt(fault: string, isCertain: boolean): void {
    this.fault = fault
    if (!isCertain || this.isBroken) return
    const { clock } = this.#options
    this.isBroken = true
    if (this.#deadline <= clock.monotonic() + brokenGraceMs) return
    this.#deadline = clock.monotonic() + brokenGraceMs
    this.#timer.cancel()
    this.#timer = clock.after(brokenGraceMs, this.#onTimer)
  }

  /** Names the key that would have given it more time. */
  timeoutAdvice(): string {
    const { leftMs, leftMaxMs } = this.#time
    if (this.method === 'initialize') return '; raise startTimeoutMs if it needs longer'
    if (leftMaxMs <= leftMs || !isWork(this.method) || this.wantsTask) return ''
    if (this.#deadline >= this.#startedAt + leftMaxMs) return '; raise timeoutMaxMs if it needs longer'
    if (this.expectsProgress || this.#isExtended) return ''
    return '; raise timeoutMs, or set timeoutMaxMs, so that the node asks for progress and waits while it comes'
  }

  pause(): void {
    this.#pauses += 1
  }

  resume(): void {
    this.#pauses -= 1
    this.extend()
  }

  /** Describes the request for error messages. Computed on demand, because only failed calls need it. */
  label(): string {
    return describeRequest(this.method, this.params)
  }

  tookMs(): number {
    return this.#isExtended ? Math.round(this.#options.clock.monotonic() - this.#startedAt) : this.#time.timeoutMs
  }

  readonly #onAbort = (): void => {
    const clientParams = this.#cancelled === null ? null : cancellationOf(this.#cancelled)
    this.#options.events.cancelled(this, clientParams)
  }

  readonly #onTimer = (): void => {
    if (this.#pauses > 0) this.extend()
    const leftMs = this.#deadline - this.#options.clock.monotonic()
    if (leftMs <= 0) this.#options.events.timedOut(this)
    else this.#timer = this.#options.clock.after(leftMs, this.#onTimer)
  }
}

function asCall(pending: Pending | undefined): InFlightCall | null {
  return pending === undefined || pending.party === null ? null : (pending as InFlightCall)
}

function sessionOf({ origin }: Party): SessionId | null {
  return origin?.session ?? null
}

function isOfSameSession({ party: { origin } }: InFlightCall, { party }: InFlightCall): boolean {
  return origin !== null && origin.session === party.origin?.session
}
