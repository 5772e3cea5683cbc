import type { Timer } from '../../../std/clock.ts'
import { type ExchangeEnd, type HttpExchange } from './http-exchange.ts'
import type { HttpServer, HttpServerOptions } from './http-server.ts'
import { HttpNotifications } from './http-notifications.ts'
import type { Link, LinkEnd, LinkEvents, LinkFailure, OutgoingCall } from '../connection/link.ts'
import { failedWithStatus, notSent, unknownOutcome } from '../connection/unanswered.ts'
import { mediaType } from './http-body.ts'
import { SessionCookies } from './http-cookies.ts'
import { wholeText, type RawMessage } from '../../../std/json/large-json.ts'
import { describeStatus } from '../../../model/requested-wait.ts'
import { RepeatDelays } from '../connection/repeat-delays.ts'

/**
 * One HTTP+SSE session (revision 2024-11-05). A single event stream carries all server messages, starting with the
 * endpoint to post to. The session ends with its stream. Messages are posted only to the stream's origin. Configured
 * headers and URLs are never logged.
 */
export class SseLink implements Link {
  readonly hasSession = true
  readonly hasStreams = false
  readonly #options: HttpServerOptions
  readonly #server: HttpServer
  readonly #events: LinkEvents
  #stream: HttpExchange
  /** Requests that were sent and have no response yet. */
  readonly #unanswered = new Set<number>()
  /** The POSTs of requests, by request id. */
  readonly #posts = new Map<number, HttpExchange>()
  /** All other POSTs, each with the callback that releases its waiter. */
  readonly #others = new Map<HttpExchange, () => void>()
  readonly #notifications: HttpNotifications
  readonly #cookies = new SessionCookies()
  /** Requests that wait for the endpoint, in order. Before the handshake there is only one. */
  readonly #waiting = new Map<number, string>()
  readonly #timers = new Set<Timer>()
  #endpoint: string | null = null
  #protocolVersion: string | null = null
  #hasEnded = false
  #isClosed = false

  constructor(options: HttpServerOptions, server: HttpServer, events: LinkEvents) {
    this.#options = options
    this.#server = server
    this.#events = events
    this.#notifications = new HttpNotifications({
      ...options,
      post: (text) => (this.#endpoint === null ? Promise.resolve(null) : this.#notify(text, this.#endpoint)),
      pause: (ms) => new Promise((resolve) => this.#after(ms, resolve)),
      putOff: events.putOff,
      failed: (reason) => this.#end({ kind: 'unreachable', reason }),
    })
    this.#stream = this.#newStream(new RepeatDelays(options.random, events.putOff))
    // Deferred, because a request can fail synchronously, and no event may fire before `open` returns.
    queueMicrotask(() => this.#stream.start())
  }

  #newStream(delays: RepeatDelays): HttpExchange {
    return this.#server.exchange(
      { method: 'GET', body: null, headers: {}, pool: 'streams', cookies: this.#cookies },
      {
        accepted: (headers) => {
          if (mediaType(headers) !== 'text/event-stream') this.#end(dead('did not respond with text/event-stream'))
        },
        other: (kind, data) => {
          if (kind === 'endpoint') this.#onEndpoint(data)
        },
        message: (text) => this.#events.message(text, null),
        ended: (end) => {
          const refusal = end.kind === 'refused' ? end : null
          const delayMs = delays.next(refusal)
          const advice = refusal === null ? '' : this.#server.proxyAdvice(refusal)
          if (delayMs === null) return this.#onStreamEnded(streamEndClause(end) + advice, refusal?.status)
          this.#stream = this.#newStream(delays)
          this.#after(delayMs, () => this.#stream.start())
        },
      },
    )
  }

  request(id: number, message: RawMessage, call?: OutgoingCall): void {
    const text = wholeText(message)
    if (this.#hasEnded) this.#events.failed(id, notSent(this.#options.server.name, 'has no event stream'))
    else if (this.#endpoint === null) this.#waiting.set(id, text)
    else this.#post(id, text, this.#endpoint, call)
  }

  async notify(text: string): Promise<void> {
    if (!this.#hasEnded && this.#endpoint !== null) await this.#notifications.notify(text)
  }

  /** An ended link that keeps its stream may still have pending server-initiated requests. */
  answer(text: string): void {
    if (this.#endpoint !== null) this.#notifications.answer(text)
  }

  withdraw(id: number): boolean {
    if (this.#waiting.delete(id)) return true
    const post = this.#posts.get(id)
    if (post === undefined || post.isSent) return false
    this.#unanswered.delete(id)
    this.#posts.delete(id)
    post.abort()
    return true
  }

  abandon(id: number, cancelText: string): 'withdrawn' | 'sent' {
    if (this.withdraw(id)) return 'withdrawn'
    this.#unanswered.delete(id)
    const post = this.#posts.get(id)
    this.#posts.delete(id)
    const path = this.#endpoint
    if (this.#hasEnded || path === null) return 'sent'
    if (this.#others.size >= this.#options.limits.callsInFlightMax) {
      this.#options.log.warn('upstream-message-dropped', { reason: 'too many messages are in flight' })
      post?.abort()
      return 'sent'
    }
    if (post !== undefined) this.#others.set(post, () => undefined)
    const cancel = async (): Promise<void> => {
      await this.#notify(cancelText, path)
      if (post === undefined) return
      this.#others.delete(post)
      post.abort()
    }
    // A request and its cancellation use different connections, and the cancellation must not arrive first.
    if (post === undefined || post.hasHead) void cancel()
    else this.#after(this.#options.limits.cancelDelayMs, () => void cancel())
    return 'sent'
  }

  setHeld(): void {
    // The stream cannot be paused, because other calls share it.
  }

  release(id: number): void {
    this.#unanswered.delete(id)
    // The response may arrive before the POST is acknowledged. Nobody waits for that acknowledgement now.
    const post = this.#posts.get(id)
    if (post === undefined) return
    this.#posts.delete(id)
    const timer = this.#after(this.#options.limits.lingerMs, () => {
      this.#others.delete(post)
      post.abort()
    })
    this.#others.set(post, () => this.#cancel(timer))
  }

  negotiated(protocolVersion: string): void {
    this.#protocolVersion = protocolVersion
  }

  listen(): Promise<void> {
    // The event stream already carries all messages.
    return Promise.resolve()
  }

  close(): Promise<void> {
    this.#isClosed = true
    this.#notifications.close()
    this.#end(dead('was stopped'))
    for (const timer of this.#timers) timer.cancel()
    this.#timers.clear()
    for (const post of this.#posts.values()) post.abort()
    this.#posts.clear()
    for (const [post, settle] of this.#others) {
      post.abort()
      settle()
    }
    this.#others.clear()
    return Promise.resolve()
  }

  #onEndpoint(data: string): void {
    const { url } = this.#server
    if (this.#hasEnded || this.#endpoint !== null) return
    const endpoint = URL.canParse(data, url.href) ? new URL(data, url) : null
    // A foreign endpoint would receive the messages and the configured headers.
    if (endpoint?.origin !== url.origin) return this.#end(dead('announced a message endpoint outside its origin'))
    this.#endpoint = `${endpoint.pathname}${endpoint.search}`
    for (const [id, text] of this.#waiting) this.#post(id, text, this.#endpoint)
    this.#waiting.clear()
  }

  /** Requests sent on this session can be answered only on its stream, even if a new link has taken over. */
  #onStreamEnded(clause: string, status?: number): void {
    const isRetired = this.#hasEnded
    this.#end({ ...dead(clause), ...(status && { statuses: [status] }) })
    if (!isRetired) return
    const lost = [...this.#unanswered]
    this.#unanswered.clear()
    for (const id of lost) this.#events.failed(id, unknownOutcome(this.#options.server.name, clause))
  }

  #post(id: number, text: string, path: string, call?: OutgoingCall): void {
    const post: HttpExchange = this.#exchange({ body: text, path, call }, (end) => {
      this.#others.get(post)?.()
      this.#others.delete(post)
      if (this.#posts.get(id) !== post) return
      this.#posts.delete(id)
      const failure = this.#failure(end)
      if (failure === null || !this.#unanswered.delete(id)) return
      this.#events.failed(id, failure)
    })
    this.#posts.set(id, post)
    this.#unanswered.add(id)
    post.start()
  }

  /** Posts a message that has no JSON-RPC response. Resolves with null on timeout or close. */
  #notify(text: string, path: string): Promise<ExchangeEnd | null> {
    if (this.#isClosed) return Promise.resolve(null)
    return new Promise((resolve) => {
      const settle = (end: ExchangeEnd | null): void => {
        this.#cancel(timer)
        this.#others.delete(post)
        resolve(end)
      }
      const post = this.#exchange({ body: text, path }, (end) => {
        this.#failure(end)
        settle(end)
      })
      const timer = this.#after(this.#options.limits.notifyTimeoutMs, () => {
        post.abort()
        settle(null)
      })
      this.#others.set(post, () => settle(null))
      post.start()
    })
  }

  #exchange(
    { body, path, call }: { body: string; path: string; call?: OutgoingCall | undefined },
    ended: (end: ExchangeEnd) => void,
  ): HttpExchange {
    const version = this.#protocolVersion
    const headers: Record<string, string> = version === null ? {} : { 'mcp-protocol-version': version }
    return this.#server.exchange(
      { method: 'POST', body, headers, call, path, pool: 'calls', cookies: this.#cookies },
      { accepted: () => undefined, message: () => undefined, ended },
    )
  }

  /** Returns null if the server accepted the request. Its response then arrives on the stream. */
  #failure(end: ExchangeEnd): LinkFailure | null {
    const { name } = this.#options.server
    switch (end.kind) {
      case 'done':
        return null
      case 'not-sent':
        return notSent(name, `is unreachable (${end.reason})`)
      case 'broken':
      case 'too-large':
        return unknownOutcome(name, `disconnected while receiving the request (${end.reason})`)
      case 'refused':
        if (end.status === 404) {
          this.#end({ kind: 'session-lost', reason: 'no longer recognizes the session' })
          return { kind: 'session-lost', status: end.status }
        }
        if (end.status < 500) return this.#server.refusal(end)
        return failedWithStatus(name, end, this.#server.proxyAdvice(end))
    }
  }

  /** A link whose session is lost keeps its stream, because requests in flight may still be answered. */
  #end(end: LinkEnd): void {
    if (end.kind === 'dead') {
      this.#stream.abort()
      this.#withdraw(end.reason)
    }
    if (this.#hasEnded) return
    this.#hasEnded = true
    for (const id of this.#waiting.keys()) this.#events.failed(id, notSent(this.#options.server.name, end.reason))
    this.#waiting.clear()
    this.#events.ended(end)
  }

  /** Fails the requests that are still waiting for a connection. */
  #withdraw(clause: string): void {
    for (const [id, post] of this.#posts) {
      if (post.isSent) continue
      post.abort()
      this.#posts.delete(id)
      if (this.#unanswered.delete(id)) this.#events.failed(id, notSent(this.#options.server.name, clause))
    }
  }

  #after(ms: number, run: () => void): Timer {
    const timer = this.#options.clock.after(ms, () => {
      this.#timers.delete(timer)
      run()
    })
    this.#timers.add(timer)
    return timer
  }

  #cancel(timer: Timer): void {
    timer.cancel()
    this.#timers.delete(timer)
  }
}

function dead(reason: string): LinkEnd {
  return { kind: 'dead', reason }
}

function streamEndClause(end: ExchangeEnd): string {
  switch (end.kind) {
    case 'done':
      return 'closed its event stream'
    case 'not-sent':
      return `is unreachable (${end.reason})`
    case 'refused':
      return `refused its event stream with ${describeStatus(end)}`
    case 'broken':
    case 'too-large':
      return `dropped its event stream (${end.reason})`
  }
}
