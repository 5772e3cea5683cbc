import type { Clock, Timer } from '../../../std/clock.ts'
import { isTransient, type ExchangeEnd, type ExchangeEvents, type HttpExchange } from './http-exchange.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { RawMessage } from '../../../std/json/large-json.ts'

/**
 * One request over Streamable HTTP: its POST, and the GET requests that resume its stream if the server sent event ids.
 * A stream that ends without any id ends the request immediately.
 */
export type HttpRequestOptions = {
  /** Creates, but does not start, the POST (`after` is null) or the GET that resumes after an event. */
  exchange(after: string | null, events: ExchangeEvents): HttpExchange
  readonly clock: Clock
  readonly limits: UpstreamLimits
}

export type HttpRequestEvents = {
  message(message: RawMessage): void
  /** Called once. */
  ended(end: RequestEnd): void
}

/** `not-resumed`: the server accepted the request, but its stream ended early. `why` says why resuming failed. */
export type RequestEnd = ExchangeEnd | { readonly kind: 'not-resumed'; readonly why: ExchangeEnd }

export class HttpRequest {
  readonly #options: HttpRequestOptions
  readonly #events: HttpRequestEvents
  #exchange: HttpExchange
  #lastEventId: string | null = null
  #retryMs: number | null = null
  /** Consecutive attempts that did not yield a stream. */
  #failures = 0
  #timer: Timer | null = null
  #isDelivering = true
  #isHeld = false
  #isWanted = true
  #isAnswered = false
  #isResumed = false

  constructor(options: HttpRequestOptions, events: HttpRequestEvents) {
    this.#options = options
    this.#events = events
    this.#exchange = this.#open(null)
  }

  /** Whether any byte may have been sent. Until then, the request can be withdrawn. */
  get isSent(): boolean {
    return this.#isResumed || this.#exchange.isSent
  }

  /** Whether the server has sent response headers. */
  get hasHead(): boolean {
    return this.#isResumed || this.#exchange.hasHead
  }

  /** Whether the response is complete, so that `ended` fires in the same tick. */
  get isWhole(): boolean {
    return this.#exchange.isWhole
  }

  /** The server replied 202 and will send the response on the session's GET stream. */
  get isDeferred(): boolean {
    return this.#exchange.status === 202
  }

  get isAnswered(): boolean {
    return this.#isAnswered
  }

  start(): void {
    this.#exchange.start()
  }

  setHeld(isHeld: boolean): void {
    this.#isHeld = isHeld
    this.#exchange.setHeld(isHeld)
  }

  /** Marks the request as answered. Its stream is still read, but no longer resumed. */
  answered(): void {
    this.#isAnswered = true
    this.#isWanted = false
  }

  /** Stops delivering and resuming. Unpauses the stream, which the server may need to finish before it cancels. */
  ignore(): void {
    this.#isWanted = false
    this.#isDelivering = false
    this.setHeld(false)
  }

  /** Like `ignore`, but also closes the exchange. No event follows. */
  abort(): void {
    this.ignore()
    this.#timer?.cancel()
    this.#exchange.abort()
  }

  #open(after: string | null): HttpExchange {
    const exchange: HttpExchange = this.#options.exchange(after, {
      accepted: () => (this.#failures = 0),
      message: (text) => {
        if (this.#isDelivering) this.#events.message(text)
      },
      ended: (end) => this.#onEnded(exchange, end),
    })
    return exchange
  }

  #onEnded({ lastEventId, retryMs, hasHead }: HttpExchange, end: ExchangeEnd): void {
    this.#lastEventId = lastEventId ?? this.#lastEventId
    this.#retryMs = retryMs ?? this.#retryMs
    if (!this.#isWanted || this.#lastEventId === null) return this.#events.ended(end)
    if (end.kind === 'refused' || !hasHead) this.#failures += 1
    const { resumeFailuresMax, resumeDelayMs, resumeDelayMinMs, resumeDelayMaxMs } = this.#options.limits
    if (isFinal(end) || this.#failures > resumeFailuresMax) return this.#events.ended({ kind: 'not-resumed', why: end })
    const delayMs = Math.min(resumeDelayMaxMs, Math.max(resumeDelayMinMs, this.#retryMs ?? resumeDelayMs))
    const requestedMs = end.kind === 'refused' ? (end.retryAfterMs ?? 0) : 0
    this.#isResumed = true
    this.#timer = this.#options.clock.after(Math.max(delayMs, requestedMs), () => {
      // A pending cancellation still needs the request, but not its stream.
      if (!this.#isWanted) return
      this.#exchange = this.#open(this.#lastEventId)
      this.#exchange.setHeld(this.#isHeld)
      this.#exchange.start()
    })
  }
}

/** Resuming after an oversized message would only replay it. Transient statuses can be retried. */
function isFinal(end: ExchangeEnd): boolean {
  return end.kind === 'too-large' || (end.kind === 'refused' && !isTransient(end.status))
}
