import { ChurningMap } from '../../../std/churning-map.ts'
import { isEndless } from '../../protocol/events.ts'
import { CallerCookies, SessionCookies } from '../http/http-cookies.ts'
import type { ExchangeEnd, HttpExchange } from '../http/http-exchange.ts'
import type { HttpServer, HttpServerOptions } from '../http/http-server.ts'
import { isErrorFor } from '../http/http-session-loss.ts'
import { isWork } from '../connection/call-params.ts'
import type { LinkEvents, OutgoingCall, RequestTransport } from '../connection/link.ts'
import { cutShort, failedWithStatus, notSent, unknownOutcome, withoutResult } from '../connection/unanswered.ts'
import { bodyOf, type RawMessage } from '../../../std/json/large-json.ts'

/** Modern requests over HTTP. Each is one POST that cannot be resumed, and closing its response cancels it. */
export class ModernHttpTransport implements RequestTransport {
  readonly #options: HttpServerOptions
  readonly #server: HttpServer
  readonly #events: LinkEvents
  readonly #exchanges = new ChurningMap<number, HttpExchange>()
  /** Answered requests whose stream is still open, with the function that cancels their deadline. */
  readonly #lingering = new Map<HttpExchange, () => void>()
  readonly #cookies = new SessionCookies()
  readonly #callerCookies = new CallerCookies()

  constructor(options: HttpServerOptions, server: HttpServer, events: LinkEvents) {
    this.#options = options
    this.#server = server
    this.#events = events
  }

  request(id: number, message: RawMessage, call?: OutgoingCall): void {
    const headers = call?.modernHeaders ?? {}
    const pool = isEndless(headers['mcp-method']) ? 'streams' : 'calls'
    const isShared = this.#options.sharing?.hasOneConnection !== false
    const cookies = (isShared ? null : this.#callerCookies.of(call)) ?? this.#cookies
    const exchange = this.#server.exchange(
      { method: 'POST', body: bodyOf(message), headers, call, pool, cookies },
      {
        accepted: () => undefined,
        message: (text) => this.#events.message(text, id),
        ended: (end) => {
          this.#forget(exchange)
          if (this.#take(id) !== undefined) this.#fail(id, end, isWork(headers['mcp-method'] ?? ''))
        },
      },
    )
    this.#exchanges.set(id, exchange)
    exchange.start()
  }

  withdraw(id: number): boolean {
    const isUnsent = this.#exchanges.get(id)?.isSent === false
    if (isUnsent) this.abandon(id)
    return isUnsent
  }

  abandon(id: number): 'withdrawn' | 'sent' {
    const exchange = this.#take(id)
    exchange?.abort()
    return exchange?.isSent === false ? 'withdrawn' : 'sent'
  }

  setHeld(id: number, isHeld: boolean): void {
    this.#exchanges.get(id)?.setHeld(isHeld)
  }

  release(id: number): void {
    const exchange = this.#take(id)
    if (exchange === undefined || exchange.isWhole) return
    // Aborting at once would cost the pooled connection.
    const timer = this.#options.clock.after(this.#options.limits.lingerMs, () => {
      exchange.abort()
      this.#forget(exchange)
    })
    this.#lingering.set(exchange, () => timer.cancel())
  }

  close(): Promise<void> {
    for (const [id] of Array.from(this.#exchanges.entries()))
      if (this.abandon(id) === 'withdrawn') this.#events.failed(id, notSent(this.#options.server.name, 'was stopped'))
    for (const exchange of this.#lingering.keys()) {
      exchange.abort()
      this.#forget(exchange)
    }
    return Promise.resolve()
  }

  #take(id: number): HttpExchange | undefined {
    const exchange = this.#exchanges.get(id)
    if (exchange !== undefined) this.#exchanges.delete(id)
    return exchange
  }

  #forget(exchange: HttpExchange): void {
    this.#lingering.get(exchange)?.()
    this.#lingering.delete(exchange)
  }

  #fail(id: number, end: ExchangeEnd, isCall: boolean): void {
    const { name } = this.#options.server
    const unknown = (clause: string): void => this.#events.failed(id, unknownOutcome(name, clause))
    if (end.kind === 'done') return this.#events.failed(id, withoutResult(name, end))
    if (end.kind === 'refused') {
      if (isErrorFor(id, end, isCall)) return this.#events.message(end.body, id, end.retryAfterMs)
      if (end.status >= 400 && end.status < 500) return this.#events.failed(id, this.#server.refusal(end, id))
      return this.#events.failed(id, failedWithStatus(name, end, this.#server.proxyAdvice(end)))
    }
    if (end.kind === 'too-large') return this.#events.failed(id, cutShort(name, end))
    if (end.kind !== 'not-sent') return unknown(`disconnected before responding (${end.reason})`)
    const reason = `is unreachable (${end.reason})`
    this.#events.failed(id, notSent(name, reason))
    this.#events.ended({ kind: 'unreachable', reason })
  }
}
