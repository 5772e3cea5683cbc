/** The requests of one connection. It assigns its own ids and progress tokens, so that many callers can share it. */
import type { SessionId } from '../../../model/ids.ts'
import { ChurningMap } from '../../../std/churning-map.ts'
import type { Clock } from '../../../std/clock.ts'
import { editJson, jsonKind, jsonMember, jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { Random } from '../../../std/random.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { notificationText, parsePayload, requestText } from '../../protocol/json-rpc.ts'
import { isWork } from './call-params.ts'
import { edited, ownId, paramOf, paramRange, type ServerNotification } from '../../protocol/server-messages.ts'
import { resultOutline } from '../../protocol/results.ts'
import { asResponse } from './broken-response.ts'
import type { Link, LinkEnd, LinkFailure } from './link.ts'
import { LogAttribution } from './log-attribution.ts'
import { Pending, type ConnectionOutcome, type Party, type PendingEvents, type Request } from './pending-request.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { malformedResponse, notSent, unknownOutcome } from './unanswered.ts'
import { UnfinishedCalls } from './unfinished-calls.ts'
import type { Transit } from '../../../net/flow/transit.ts'
import { crowdedOut } from '../../calls/transit-limit.ts'
import { isEventStream } from '../../calls/event-streams.ts'
import { eventMethods, eventNotifications, isEventNotification } from '../../protocol/events.ts'
import { lossNotice } from '../../calls/loss-notice.ts'
import { metaKeys } from '../../protocol/modern.ts'

/** A call in flight, as seen by the code that attributes server messages to calls. */
export type InFlightCall = {
  /** The upstream request id. */
  readonly id: number
  readonly party: Party
  readonly principal: Principal | null | undefined
  readonly isOver: boolean
  /** It was cancelled or has timed out, and only the node still waits for its response. */
  readonly isAbandoned: boolean
  /** Whether the server is waiting for the answer to a request of its own. */
  readonly isAwaitingCaller: boolean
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
  readonly isCommand?: boolean | undefined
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
  readonly unfinished: UnfinishedCalls
  readonly #options: RequestsOptions
  readonly #link: Link
  /** In start order. */
  readonly #pending = new ChurningMap<number, Pending>()
  readonly #events: PendingEvents
  readonly #attribution: LogAttribution
  /** Null unless someone is waiting for `drained`. */
  #drained: PromiseWithResolvers<void> | null = null
  #calls = 0
  #streams = 0
  #nextId: number

  constructor(options: RequestsOptions, link: Link) {
    this.#options = options
    this.#link = link
    this.unfinished = new UnfinishedCalls(options.clock)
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
      settled: ({ id, party, call }) => {
        this.#pending.delete(id)
        if (isEventStream(call)) this.#streams -= 1
        else if (party !== null) this.#calls -= 1
        if (this.#pending.size > 0) return
        this.#drained?.resolve()
        this.#drained = null
      },
    }
  }

  /** The number of calls in flight, excluding internal requests and event streams. */
  get calls(): number {
    return this.#calls
  }

  /** The number of event streams. */
  get streams(): number {
    return this.#streams
  }

  find(id: number | null): Pick<Pending, 'method' | 'call'> | undefined {
    return id === null ? undefined : this.#pending.get(id)
  }

  /** Never rejects. */
  start(request: Request): Promise<ConnectionOutcome> {
    if (request.cancelled?.aborted === true) return Promise.resolve({ kind: 'cancelled' })
    const id = this.#nextId
    this.#nextId += 1
    return new Promise((resolve) => {
      const pending = new Pending(request, { id, clock: this.#options.clock, events: this.#events, resolve })
      this.#pending.set(id, pending)
      if (isEventStream(request.call)) this.#streams += 1
      else if (request.party !== null) this.#calls += 1
      if (request.call !== undefined) this.#attribution.started(callerKeys.process(request.call.context) ?? undefined)
      const text = requestText(id, request.method, pending.params)
      this.#link.request(id, request.call?.largeParams?.with(text) ?? text, request.call)
    })
  }

  answer(id: number, outcome: ConnectionOutcome): void {
    const pending = this.#pending.get(id)
    // A late response, after a cancellation or timeout.
    if (pending === undefined) return this.unfinished.endAbandoned(id)
    const { party, token } = pending
    // Clients discard such a response, and would wait for another.
    if (outcome.kind === 'result' && isWork(pending.method) && jsonKind(resultOutline(outcome)) !== 'object')
      return this.answer(id, this.#malformed(pending, 'its result is not an object'))
    if (pending.wantsTask && outcome.kind === 'result' && party !== null) {
      this.#attribution.lingers(sessionOf(party))
      this.unfinished.addTask(jsonScalarAt(outcome.result, 'task', 'taskId'), pending)
      this.#options.answered({ id, party, token, result: outcome.result })
    }
    if (pending.method === 'tasks/result') this.unfinished.endTask(jsonScalarAt(pending.params, 'taskId'))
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
    // An event with too many values is valid JSON, and its subscriber must learn that it is missing.
    if (
      this.#streams > 0 &&
      parsePayload(text, 0).kind === 'message' &&
      jsonScalarAt(text, 'method') === eventNotifications.event
    )
      return this.#streamOf(text, streamId)?.onEvent(lossNotice)
    const response = asResponse(text)
    if (streamId !== null) return this.#pending.get(streamId)?.noteBrokenResponse(response.fault, false)
    const named = response.ids.flatMap((id) => this.#pending.get(id) ?? [])
    for (const pending of named) pending.noteBrokenResponse(response.fault, response.isJsonRpc)
    if (named.length === 0 && response.isJsonRpc)
      for (const pending of this.#pending.values()) pending.noteBrokenResponse(response.fault, false)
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

  /**
   * Delivers a message of an event stream to its caller, or drops it if that stream has ended. Returns false for any
   * other notification.
   */
  streamed(notification: ServerNotification, streamId: number | null): boolean {
    const { method, text } = notification
    if (!isEventNotification(method)) return false
    const stream = this.#streamOf(text, streamId)
    if (stream === undefined) return !Number.isNaN(subscriptionIdOf(text))
    if (method === eventNotifications.active && isEventStream(stream.call)) {
      const heartbeatMs = Number(paramOf(notification, 'heartbeatMs')) || 0
      stream.allowSilence(Math.min(Math.max(3 * heartbeatMs, silenceMinMs), silenceMaxMs))
    }
    stream.extend()
    stream.onEvent(text)
    return true
  }

  /** Ends the event stream that a message belongs to. */
  failStream(message: string, streamId: number | null, error: JsonText): void {
    const stream = this.#streamOf(message, streamId)
    if (stream !== undefined) this.#abandon(stream, cancelParams(stream.id, null), () => ({ kind: 'error', error }))
  }

  #streamOf(message: string, streamId: number | null): Pending | undefined {
    const pending = this.#pending.get(streamId ?? subscriptionIdOf(message))
    return pending?.method === eventMethods.stream ? pending : undefined
  }

  failed(id: number, failure: LinkFailure): void {
    const pending = this.#pending.get(id)
    if (pending !== undefined && failure.kind === 'unknown') this.unfinished.addAbandoned(pending)
    const isUnexplained = failure.kind === 'unknown' && failure.isComplete === true
    pending?.settle(isUnexplained && pending.fault !== null ? this.#malformed(pending, pending.fault) : failure)
  }

  /** Takes back each call that has a refusal, if the link has not sent it yet. */
  refuseUnsent(refusalOf: (call: Call) => Outcome | null): void {
    for (const pending of this.#pending.values()) {
      const refusal = pending.call && refusalOf(pending.call)
      if (refusal && this.#link.withdraw(pending.id)) pending.settle(refusal)
    }
  }

  inFlight(id: number): InFlightCall | null {
    return asCall(this.#pending.get(id))
  }

  /** Excludes internal requests and event streams. */
  allInFlight(): readonly InFlightCall[] {
    return [...this.#pending.values()].flatMap((pending) =>
      isEventStream(pending.call) ? [] : (asCall(pending) ?? []),
    )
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
    this.#drained ??= Promise.withResolvers()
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
      return this.#link.withdraw(pending.id) ? pending.settle(outcome('withdrawn')) : pending.overrun(outcome('sent'))
    const cancelText = notificationText('notifications/cancelled', params)
    const delivery = this.#link.abandon(pending.id, cancelText)
    if (delivery === 'sent' && pending.party !== null) this.#attribution.lingers(sessionOf(pending.party))
    if (delivery === 'sent') this.unfinished.addAbandoned(pending)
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
    const label = pending.label()
    const ms = pending.tookMs()
    if (delivery === 'withdrawn') return notSent(server, `did not accept ${label} within ${ms} ms`)
    if (pending.call !== undefined && this.#options.transit?.hasDelayed(pending.call) === true)
      return crowdedOut(`the response of server ${server} to ${label} was not read within ${ms} ms`)
    if (pending.isBroken) return this.#malformed(pending, pending.fault ?? '')
    const hint =
      pending.fault === null
        ? pending.timeoutAdvice(this.#options.isCommand === true)
        : `, but sent a malformed message meanwhile: ${pending.fault}; the node logs it as upstream-rubbish`
    return unknownOutcome(server, `did not answer ${label} within ${ms} ms${hint}`)
  }
}

/**
 * Ids start at a random value below this. A server without sessions may match response streams and cancellations by id
 * alone, across the connections of all nodes. Some servers parse ids as 32-bit integers.
 */
const firstIdMax = 2 ** 30

/** An event stream ends after three missed heartbeats, within these bounds. */
const silenceMinMs = 90_000
const silenceMaxMs = 86_400_000

function subscriptionIdOf(message: string): number {
  return ownId(jsonScalarAt(message, 'params', '_meta', metaKeys.subscriptionId))
}

/** The client's cancellation params, with the request id replaced by the upstream id. */
function cancelParams(id: number, clientParams: JsonText | null): JsonText {
  const range = clientParams === null ? undefined : jsonMember(clientParams, 'requestId')
  return clientParams === null || range === undefined
    ? toJsonText({ requestId: id, reason: 'cancelled by the client' })
    : editJson(clientParams, [{ ...range, text: String(id) }])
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
