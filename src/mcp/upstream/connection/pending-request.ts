/**
 * One request in flight on a connection, with its deadline. Progress and pending server-initiated requests extend that
 * deadline.
 */
import type { Principal } from '../../../model/identity/principal.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { Call, CallListener, Flow, Outcome } from '../../calls/call.ts'
import { cancellationOf } from '../../calls/cancellation.ts'
import { describeRequest, isWork, withProgressToken } from './call-params.ts'
import { startTimeoutsMax } from '../../../process/start-turns.ts'

export type Request = {
  readonly method: string
  readonly params: JsonText
  readonly time: CallTime
  readonly call?: Call
  /** Null for an internal request. */
  readonly party: Party | null
  /** Null if the request cannot be cancelled. */
  readonly cancelled: AbortSignal | null
}

export type CallTime = {
  readonly leftMs: number
  /** The full timeout. Progress renews it, and error messages quote it. */
  readonly timeoutMs: number
  /** The latest deadline that progress can reach, measured from the start of the request. */
  readonly leftMaxMs: number
  /** How long an abandoned call may stay in flight; see `CallListener.onAbandoned`. */
  readonly overrunMs?: number
  /** How long the server may go on with a call that nobody waits for; see unfinished-calls.ts. */
  readonly unfinishedMs?: number
  /** Ask for progress even if the caller does not. That progress extends the deadline, and is not relayed. */
  readonly asksForProgress?: boolean
  /**
   * For a request at startup: returns the time lost because other servers were starting, which extends the deadline.
   */
  readonly overtimeMs?: (() => number) | undefined
}

/** The caller that waits for a call. */
export type Party = Pick<Call, 'origin' | 'method' | 'params'> & { readonly listener: CallListener }

/** `session-lost`: the server rejected the request unprocessed because it no longer knows the session. */
export type ConnectionOutcome = Outcome | { readonly kind: 'session-lost'; readonly status?: number }

/** Shared by all pending requests, to avoid allocating callbacks per call. */
export type PendingEvents = {
  timedOut(pending: Pending): void
  cancelled(pending: Pending, clientParams: JsonText | null): void
  held(pending: Pending, isHeld: boolean): void
  settled(pending: Pending): void
}

/** A server that was written to listen on a port starts well, and never reads its input. */
const silentCommandAdvice =
  '; a command must speak MCP over stdio, or over HTTP on the port that --listen names (listen.port in its entry); otherwise raise startTimeoutMs'

type PendingOptions = {
  readonly id: number
  readonly clock: Clock
  readonly events: PendingEvents
  resolve(outcome: ConnectionOutcome): void
}

export class Pending implements Flow {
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
  #time: CallTime
  readonly #cancelled: AbortSignal | null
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

  /**
   * Whether an abandoned call may stay in flight until the server answers (`CallListener.onAbandoned`). Not if the
   * server is waiting for the caller's input: it would never answer, so it is told of the cancellation instead.
   */
  get mayOverrun(): boolean {
    const mayBeAbandoned = this.party?.listener.onAbandoned !== undefined
    return mayBeAbandoned && !this.#isOverrunning && !this.isAwaitingCaller && !this.isBroken
  }

  get isAbandoned(): boolean {
    return this.#isOverrunning
  }

  get unfinishedMs(): number {
    return this.#time.unfinishedMs ?? 0
  }

  get isAwaitingCaller(): boolean {
    return this.#pauses > Number(this.#isHeld)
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

  /** Makes the timeout a limit on silence, without a maximum deadline. */
  allowSilence(timeoutMs: number): void {
    this.#time = { ...this.#time, timeoutMs, leftMaxMs: Infinity }
  }

  /** With `isCertain`, waits only briefly for a valid response. */
  noteBrokenResponse(fault: string, isCertain: boolean): void {
    this.fault = fault
    if (!isCertain || this.isBroken) return
    const { clock } = this.#options
    this.isBroken = true
    if (this.#deadline <= clock.monotonic() + brokenGraceMs) return
    this.#deadline = clock.monotonic() + brokenGraceMs
    this.#timer.cancel()
    this.#timer = clock.after(brokenGraceMs, this.#onTimer)
  }

  /** The end of a timeout's message, which names the setting that would have given the request more time. */
  timeoutAdvice(isCommand: boolean): string {
    const { leftMs, leftMaxMs } = this.#time
    if (this.method === 'initialize')
      return isCommand ? silentCommandAdvice : '; raise startTimeoutMs if it needs longer'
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
    const { overtimeMs, timeoutMs } = this.#time
    if (overtimeMs !== undefined && !this.isBroken)
      this.#deadline = Math.min(this.#deadline + overtimeMs(), this.#startedAt + startTimeoutsMax * timeoutMs)
    const leftMs = this.#deadline - this.#options.clock.monotonic()
    if (leftMs <= 0) this.#options.events.timedOut(this)
    else this.#timer = this.#options.clock.after(leftMs, this.#onTimer)
  }
}

/** A server that logs its responses to stdout sends the real one right after. */
const brokenGraceMs = 1000
