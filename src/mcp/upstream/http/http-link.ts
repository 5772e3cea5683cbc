import { unreachable } from '../../../std/assert.ts'
import { Backoff } from '../../../std/backoff.ts'
import { ChurningMap } from '../../../std/churning-map.ts'
import type { Timer } from '../../../std/clock.ts'
import {
  isTransient,
  type ExchangeEnd,
  type ExchangeEvents,
  type HttpExchange,
  type HttpRefusal,
} from './http-exchange.ts'
import { HttpRequest, type RequestEnd } from './http-request.ts'
import type { HttpServer, HttpServerOptions } from './http-server.ts'
import { HttpNotifications } from './http-notifications.ts'
import type { Link, LinkEnd, LinkEvents, LinkFailure, OutgoingCall } from '../connection/link.ts'
import { notSent, cutShort, failedWithStatus, unknownOutcome, withoutResult } from '../connection/unanswered.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { CallerCookies, SessionCookies } from './http-cookies.ts'
import { firstValue } from './http-body.ts'
import { confirmsLostSession, isErrorFor, suggestsLostSession, wasRejectedUnread } from './http-session-loss.ts'
import { bodyOf, type RawMessage } from '../../../std/json/large-json.ts'

/**
 * One Streamable HTTP session. Each message is a POST, each request has its own response stream, and one GET stream
 * carries messages that belong to no request. If a stream ends without a response, its request fails immediately,
 * unless the server sent an event id to resume from. Configured headers and URLs are never logged.
 */
const sessionIdPattern = /^[\x20-\x7e]{1,1024}$/

export class HttpLink implements Link {
  readonly hasStreams = true
  readonly #options: HttpServerOptions
  readonly #server: HttpServer
  readonly #events: LinkEvents
  readonly #requests = new ChurningMap<number, HttpRequest>()
  /** Exchanges other than awaited requests, each with the callback that releases its waiter. */
  readonly #others = new Map<HttpExchange | HttpRequest, () => void>()
  /** Answered requests whose stream is still open. */
  readonly #lingering = new Map<number, Timer>()
  readonly #timers = new Set<Timer>()
  readonly #listenBackoff: Backoff
  readonly #notifications: HttpNotifications
  readonly #cookies = new SessionCookies()
  readonly #callerCookies = new CallerCookies()
  /** A cancellation must reach the backend that has its request. */
  readonly #cookiesByRequest = new WeakMap<HttpRequest, SessionCookies>()
  /** The `initialize` request that the server has answered. */
  #initialize: string | Buffer | null = null
  #sessionId: string | null = null
  #protocolVersion: string | null = null
  #cancels = 0
  #hasListened = false
  /** The event id from which the GET stream can be resumed. */
  #lastEventId: string | null = null
  #hasEnded = false
  #wasSessionLost = false
  #lacksStream = false
  /** The running session check, or the one that found the session lost. */
  #check: Promise<HttpRefusal | null> | null = null
  #isClosed = false

  constructor(options: HttpServerOptions, server: HttpServer, events: LinkEvents) {
    this.#options = options
    this.#server = server
    this.#events = events
    const { listenDelayMinMs: minMs, restartDelayMaxMs: maxMs } = options.limits
    this.#listenBackoff = new Backoff({ minMs, maxMs }, options.random)
    this.#notifications = new HttpNotifications({
      ...options,
      post: (text) => this.#perform({ method: 'POST', body: text }),
      pause: (ms) => new Promise((resolve) => this.#after(ms, resolve)),
      putOff: events.putOff,
      failed: (reason) => this.#end({ kind: 'unreachable', reason }),
    })
  }

  get hasSession(): boolean {
    return this.#sessionId !== null
  }

  request(id: number, text: RawMessage, call?: OutgoingCall): void {
    const { clock, limits } = this.#options
    if (this.#protocolVersion === null) this.#initialize = bodyOf(text)
    const cookies = this.#cookiesOf(call)
    const exchange = (after: string | null, events: ExchangeEvents): HttpExchange =>
      this.#exchange(
        after === null
          ? { method: 'POST', body: bodyOf(text), call, cookies }
          : { method: 'GET', after, pool: 'calls', call, cookies },
        events,
      )
    const request = new HttpRequest(
      { exchange, clock, limits },
      {
        message: (message) => this.#events.message(message, id),
        ended: (end) => {
          const mayFollow = request.isDeferred && this.#protocolVersion !== null && !this.#lacksStream
          if (end.kind === 'done' && mayFollow && !request.isAnswered) return
          this.#forget(id)
          if (!request.isAnswered) void this.#fail(id, end, call !== undefined)
        },
      },
    )
    this.#requests.set(id, request)
    if (cookies !== this.#cookies) this.#cookiesByRequest.set(request, cookies)
    request.start()
  }

  notify(text: string): Promise<void> {
    return this.#notifications.notify(text)
  }

  answer(text: string): void {
    this.#notifications.answer(text)
  }

  withdraw(id: number): boolean {
    const request = this.#requests.get(id)
    if (request === undefined || request.isSent) return false
    this.#requests.delete(id)
    request.abort()
    return true
  }

  abandon(id: number, cancelText: string): 'withdrawn' | 'sent' {
    if (this.withdraw(id)) return 'withdrawn'
    const request = this.#requests.get(id)
    if (request === undefined) return 'sent'
    this.#requests.delete(id)
    if (this.#cancels >= this.#options.limits.callsInFlightMax) {
      this.#options.log.warn('upstream-message-dropped', { reason: 'too many messages are in flight' })
      request.abort()
      return 'sent'
    }
    this.#cancels += 1
    request.ignore()
    this.#others.set(request, () => undefined)
    const cancel = async (): Promise<void> => {
      if (this.#isClosed) return
      await this.#perform({ method: 'POST', body: cancelText, cookies: this.#cookiesByRequest.get(request) })
      this.#cancels -= 1
      this.#others.delete(request)
      request.abort()
    }
    // A request and its cancellation use different connections, and the cancellation must not arrive first.
    if (request.hasHead) void cancel()
    else this.#after(this.#options.limits.cancelDelayMs, () => void cancel())
    return 'sent'
  }

  setHeld(id: number, isHeld: boolean): void {
    this.#requests.get(id)?.setHeld(isHeld)
  }

  release(id: number): void {
    const request = this.#requests.get(id)
    if (request === undefined) return
    request.answered()
    if (request.isWhole) return this.#forget(id)
    // Servers should close the stream after the response. Abort it if they do not.
    const timer = this.#options.clock.after(this.#options.limits.lingerMs, () => {
      request.abort()
      this.#forget(id)
    })
    this.#lingering.set(id, timer)
  }

  negotiated(protocolVersion: string): void {
    this.#protocolVersion = protocolVersion
  }

  listen(): Promise<void> {
    if (this.#isClosed || this.#hasEnded) return Promise.resolve()
    const { clock, limits } = this.#options
    const after = this.#lastEventId
    let openedAt = Infinity
    const known = Promise.withResolvers<void>()
    const settle = (): void => {
      timer.cancel()
      known.resolve()
    }
    const timer = clock.after(limits.listenWaitMs, settle)
    const exchange: HttpExchange = this.#exchange(
      { method: 'GET', pool: 'streams', ...(after === null ? {} : { after }) },
      {
        accepted: () => {
          openedAt = clock.monotonic()
          // Not every server that sends event ids replays missed events.
          if (this.#hasListened) this.#events.missed()
          this.#hasListened = true
          settle()
        },
        message: (text) => {
          this.#listenBackoff.reset()
          this.#events.message(text, null)
        },
        ended: (end) => {
          this.#others.delete(exchange)
          settle()
          // Reset only after a long-lived stream, because some servers always close it immediately.
          if (clock.monotonic() - openedAt >= limits.restartDelayMaxMs) this.#listenBackoff.reset()
          this.#lastEventId =
            end.kind === 'refused' || end.kind === 'too-large' ? null : (exchange.lastEventId ?? after)
          this.#listenAgain(end, { retryMs: exchange.retryMs, wasResumed: after !== null })
        },
      },
    )
    this.#others.set(exchange, settle)
    exchange.start()
    return known.promise
  }

  async close(): Promise<void> {
    const endsSession = this.#sessionId !== null && !this.#wasSessionLost
    this.#hasEnded = true
    this.#isClosed = true
    this.#notifications.close()
    for (const timer of [...this.#timers, ...this.#lingering.values()]) timer.cancel()
    this.#timers.clear()
    this.#lingering.clear()
    for (const [id, request] of this.#requests.entries()) {
      const { isSent } = request
      request.abort()
      if (!isSent) this.#events.failed(id, notSent(this.#options.server.name, 'was stopped'))
    }
    this.#requests.clear()
    for (const [exchange, settle] of this.#others) {
      exchange.abort()
      settle()
    }
    this.#others.clear()
    if (endsSession) await this.#perform({ method: 'DELETE', timeoutMs: this.#options.limits.exitGraceMs })
  }

  #listenAgain(end: ExchangeEnd, { retryMs, wasResumed }: { retryMs: number | null; wasResumed: boolean }): void {
    if (end.kind === 'not-sent') {
      this.#end({ kind: 'unreachable', reason: `is unreachable (${end.reason})` })
      return
    }
    if (end.kind === 'refused') {
      // Servers without a GET stream may return 404 for every GET.
      if (this.#isDoubtful(end)) void this.#checkSession()
      // A status such as 405 means that there is no GET stream, unless only the resumption was refused.
      this.#lacksStream = !isTransient(end.status) && !wasResumed
      if (this.#lacksStream) return
    }
    const { resumeDelayMinMs, resumeDelayMaxMs } = this.#options.limits
    const requestedMs = retryMs === null ? 0 : Math.min(resumeDelayMaxMs, Math.max(resumeDelayMinMs, retryMs))
    const leastMs = end.kind === 'refused' ? (end.retryAfterMs ?? 0) : 0
    this.#after(Math.max(leastMs, requestedMs || this.#listenBackoff.next()), () => void this.listen())
  }

  /** Under `auto`, all users share the link to a server without sessions, but not its cookies. */
  #cookiesOf(call: OutgoingCall | undefined): SessionCookies {
    const { sharing } = this.#options
    if (this.hasSession || !sharing?.isInferred || sharing.isPersonal) return this.#cookies
    const greet = this.#cookies.isEmpty ? undefined : (cookies: SessionCookies) => this.#repeatHandshake(cookies)
    return this.#callerCookies.of(call, greet) ?? this.#cookies
  }

  /** A server that sets a cookie in the handshake may refuse a call without one. */
  async #repeatHandshake(cookies: SessionCookies): Promise<boolean> {
    const timeoutMs = this.#options.limits.handshakeTimeoutMs
    const end = await this.#perform({ method: 'POST', body: this.#initialize ?? '', cookies, timeoutMs })
    if (end?.kind !== 'done') return false
    await this.#perform({ method: 'POST', body: notificationText('notifications/initialized'), cookies })
    return true
  }

  /** Sends a message that has no JSON-RPC response. Resolves with null on timeout or close. */
  #perform(request: Message & { readonly timeoutMs?: number }): Promise<ExchangeEnd | null> {
    return new Promise((resolve) => {
      const settle = (end: ExchangeEnd | null): void => {
        timer.cancel()
        this.#others.delete(exchange)
        resolve(end)
      }
      const exchange = this.#exchange(request, {
        accepted: () => undefined,
        message: () => undefined,
        ended: (end) => {
          if (request.method === 'POST' && request.body !== sessionCheck && this.#isSessionLost(end))
            this.#end(sessionLost)
          settle(end)
        },
      })
      const timer = this.#options.clock.after(request.timeoutMs ?? this.#options.limits.notifyTimeoutMs, () => {
        exchange.abort()
        settle(null)
      })
      this.#others.set(exchange, () => settle(null))
      exchange.start()
    })
  }

  #exchange(
    { method, body, after, pool, call, cookies = this.#cookies }: Message,
    events: ExchangeEvents,
  ): HttpExchange {
    const headers: Record<string, string> = {}
    // Event ids are UTF-8, but header strings are sent as one byte per character.
    if (after !== undefined) headers['last-event-id'] = Buffer.from(after).toString('latin1')
    if (this.#sessionId !== null) headers['mcp-session-id'] = this.#sessionId
    if (this.#protocolVersion !== null) headers['mcp-protocol-version'] = this.#protocolVersion
    return this.#server.exchange(
      { method, body: body ?? null, headers, call, pool: pool ?? 'calls', cookies },
      method === 'POST' ? this.#trackingSessionId(events) : events,
    )
  }

  /** Like the official client, adopts a session id from any POST response. An echo of an older id changes nothing. */
  #trackingSessionId(events: ExchangeEvents): ExchangeEvents {
    const sent = this.#sessionId
    return {
      ...events,
      accepted: (headers) => {
        const given = firstValue(headers['mcp-session-id'])
        if (given !== undefined && given !== sent && sessionIdPattern.test(given)) this.#sessionId = given
        events.accepted(headers)
      },
    }
  }

  async #fail(id: number, end: RequestEnd, isCall: boolean): Promise<void> {
    if (end.kind !== 'refused') return this.#events.failed(id, this.#failure(end))
    const isResponse = isErrorFor(id, end, isCall)
    const needsCheck = this.#isDoubtful(end) && (isResponse || !this.#isSessionLost(end))
    const ping = needsCheck ? await this.#checkSession() : null
    if (ping !== null && wasRejectedUnread(id, end, ping))
      this.#events.failed(id, { kind: 'session-lost', status: end.status })
    else if (isResponse) this.#events.message(end.body, id, end.retryAfterMs)
    else this.#events.failed(id, this.#refusal(id, end))
  }

  #isDoubtful(end: HttpRefusal): boolean {
    return this.#sessionId !== null && suggestsLostSession(end)
  }

  /** Pings the server. If the session is lost, ends the link and returns the response that proves it. */
  #checkSession(): Promise<HttpRefusal | null> {
    if (this.#isClosed) return Promise.resolve(null)
    this.#check ??= this.#perform({ method: 'POST', body: sessionCheck }).then((end) => {
      if (end?.kind === 'refused' && confirmsLostSession(end)) {
        this.#end(sessionLost)
        return end
      }
      this.#check = null
      return null
    })
    return this.#check
  }

  #failure(end: Exclude<RequestEnd, HttpRefusal>): LinkFailure {
    const { name } = this.#options.server
    switch (end.kind) {
      case 'done':
        return withoutResult(name, end)
      case 'too-large':
        return cutShort(name, end)
      case 'broken':
        return unknownOutcome(name, `disconnected before responding (${end.reason})`)
      case 'not-sent': {
        const reason = `is unreachable (${end.reason})`
        this.#end({ kind: 'unreachable', reason })
        return notSent(name, reason)
      }
      case 'not-resumed':
        if (this.#isSessionLost(end.why)) this.#end(sessionLost)
        return unknownOutcome(name, `disconnected before responding, and ${resumeFailure(end.why)}`)
      default:
        return unreachable(end)
    }
  }

  #refusal(id: number, end: HttpRefusal): LinkFailure {
    if (this.#isSessionLost(end)) {
      this.#end(sessionLost)
      return { kind: 'session-lost', status: end.status }
    }
    // A 5xx from the server or a proxy may follow execution. So may a redirect that does not ask to repeat the request.
    if ((end.status >= 400 && end.status < 500) || end.status === 307 || end.status === 308)
      return this.#server.refusal(end, id)
    return failedWithStatus(this.#options.server.name, end, this.#server.proxyAdvice(end))
  }

  #isSessionLost(end: RequestEnd): boolean {
    return end.kind === 'refused' && end.status === 404 && this.#sessionId !== null
  }

  #end(end: LinkEnd): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#wasSessionLost = end === sessionLost
    this.#events.ended(end)
  }

  #forget(id: number): void {
    this.#requests.delete(id)
    const lingering = this.#lingering.get(id)
    if (lingering === undefined) return
    lingering.cancel()
    this.#lingering.delete(id)
  }

  #after(ms: number, run: () => void): void {
    if (this.#isClosed) return
    const timer = this.#options.clock.after(ms, () => {
      this.#timers.delete(timer)
      run()
    })
    this.#timers.add(timer)
  }
}

type Message = {
  readonly method: 'POST' | 'GET' | 'DELETE'
  readonly body?: string | Buffer
  /** The id of the event after which the stream resumes. */
  readonly after?: string
  readonly pool?: 'calls' | 'streams'
  readonly call?: OutgoingCall | undefined
  readonly cookies?: SessionCookies | undefined
}

function resumeFailure(end: ExchangeEnd): string {
  if (end.kind === 'done') return 'was not resumed'
  return `could not be resumed (${end.kind === 'refused' ? `HTTP status ${end.status}` : end.reason})`
}

/** A string id cannot collide with the numeric ids of requests. */
const sessionCheck = `{"jsonrpc":"2.0","id":"session-check","method":"ping"}`

const sessionLost: LinkEnd = { kind: 'session-lost', reason: 'no longer recognizes the session' }
