import type { IncomingHttpHeaders } from 'node:http'
import type { Controller, OutgoingRequest, Sender } from '../../../net/http-client/sender.ts'
import { ChunkBuffer } from '../../../std/chunk-buffer.ts'
import { openFiles } from '../../../std/os/open-files.ts'
import { TurnBudget } from '../../../std/turn-budget.ts'
import { firstValue, makeBody, mediaType, textOf, type Body } from './http-body.ts'
import type { SessionCookies } from './http-cookies.ts'
import { Decompressor } from '../../../net/http-client/decompressor.ts'
import { redirectsMax, type Redirect } from './http-redirect.ts'
import type { TokenSource } from './token-source.ts'
import { describeError } from '../../../model/operating-error.ts'
import { redacted } from '../../../model/secrets.ts'
import type { Arrival } from '../../../net/flow/transit.ts'
import type { RawMessage } from '../../../std/json/large-json.ts'
import { requestedWaitMs } from '../../../model/requested-wait.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import { proxyAdvice, proxyRefusal } from '../../../net/http-client/proxy-advice.ts'

/**
 * One HTTP request and its response, read as JSON-RPC messages from a JSON body or an event stream. The exchange
 * reports its end exactly once, including whether any byte of the request may have been sent. It records the last event
 * id, but resuming is up to its owner.
 */
export type ExchangeRequest = {
  readonly target: ExchangeTarget
  readonly method: OutgoingRequest['method']
  readonly headers: Readonly<Record<string, string>>
  readonly body: string | Buffer | null
  readonly stream?: OutgoingRequest['stream']
  readonly messageBytesMax: number
  /** How much of an error response is read, if it is JSON or has a known length. */
  readonly refusalBytesMax: number
  /** Counts a large message against the node's limit on bytes in transit. `cut` is called if that limit drops it. */
  readonly chargeArrival?: ((cut: () => void) => Arrival) | undefined
  readonly cookies?: SessionCookies
  readonly tokens?: TokenSource | undefined
  /** What the owner knows about a failure before any response. */
  readonly explain?: (error: Error, isSent: boolean) => ExchangeEnd | undefined
  /** The head of a response has arrived. */
  readonly responded?: () => void
  /** Reads the response in place of JSON-RPC, whatever its status. */
  readonly readBody?: (status: number, headers: IncomingHttpHeaders) => Body
  /** Returns the target of a redirect that is to be followed. */
  readonly follow?: (from: ExchangeTarget, redirect: Redirect) => ExchangeTarget | null
}

export type ExchangeTarget = { readonly pool: Sender; readonly origin: string; readonly path: string }

/** A response other than 2xx, including a redirect that was not followed. */
export type HttpRefusal = {
  readonly kind: 'refused'
  readonly status: number
  readonly body: string
  readonly isJson: boolean
  /** The `WWW-Authenticate` header of a 401 or 403. */
  readonly challenge?: string
  /** The wait that the server asks for. */
  readonly retryAfterMs?: number
}

export type ExchangeEvents = {
  /** The headers of a 2xx response have arrived. */
  accepted(headers: IncomingHttpHeaders): void
  message(message: RawMessage): void
  /** An SSE event whose type is not `message`. */
  other?(kind: string, data: string): void
  ended(end: ExchangeEnd): void
}

export type ExchangeEnd =
  /** `unreadType`: the media type of a body that is neither JSON nor an event stream. */
  | { readonly kind: 'done'; readonly unreadType?: string }
  | HttpRefusal
  /** `reason` is one clause, without secrets. */
  | { readonly kind: 'not-sent' | 'broken'; readonly reason: string; readonly lacksToken?: true }
  /** `isCrowdedOut`: the limit was not that of one message, but that of all bytes in transit. */
  | { readonly kind: 'too-large'; readonly reason: string; readonly isCrowdedOut?: true }

export class HttpExchange {
  readonly #request: ExchangeRequest
  readonly #events: ExchangeEvents
  #controller: Controller | null = null
  #body: Body | null = null
  #unreadType: string | null = null
  #refusal: Refusal | null = null
  #lastEventId: string | null = null
  #retryMs: number | null = null
  #decompressor: Decompressor | null = null
  #status: number | null = null
  #token: string | null = null
  #hasReplacedToken = false
  #refusalHeaders: IncomingHttpHeaders | undefined
  #challenge: string | undefined
  #isHeld = false
  #arrival: Arrival | null = null
  #awaitsCapacity = false
  #awaitsBody = false
  readonly #turnBudget = new TurnBudget()
  #isWhole = false
  #hasEnded = false

  constructor(request: ExchangeRequest, events: ExchangeEvents) {
    this.#request = request
    this.#events = events
  }

  /** Whether any byte may have been sent. Until then, the request can be withdrawn. */
  get isSent(): boolean {
    return this.#controller !== null
  }

  get hasHead(): boolean {
    return this.#status !== null
  }

  get status(): number | null {
    return this.#status
  }

  /** Whether the response has been received completely. For a JSON body, this is set just before its message fires. */
  get isWhole(): boolean {
    return this.#isWhole
  }

  /** The id from which the stream can be resumed. */
  get lastEventId(): string | null {
    return this.#lastEventId
  }

  /** The reconnection delay from the stream's `retry` field. */
  get retryMs(): number | null {
    return this.#retryMs
  }

  start(): void {
    const token = this.#request.tokens?.current() ?? null
    if (token instanceof Promise)
      token.then((ready) => this.#startWith(ready)).catch((error) => this.#lacksToken(error))
    else this.#startWith(token)
  }

  #startWith(token: string | null): void {
    this.#token = token
    this.#dispatch(this.#request.target, 0)
  }

  #lacksToken(error: unknown): void {
    this.#end({ kind: 'not-sent', reason: `no OAuth token: ${describeError(error)}`, lacksToken: true })
  }

  /**
   * Replaces the token after a 401, and returns whether the request is sent again. A 401 without a challenge may come
   * from a tool that has already run, so only later requests get the new token.
   */
  #retriesWithNewToken(headers: IncomingHttpHeaders): boolean {
    const { tokens } = this.#request
    if (tokens === undefined || this.#token === null || this.#hasReplacedToken) return false
    this.#hasReplacedToken = true
    const replaced = tokens.replace(this.#token).catch(() => null)
    if (headers['www-authenticate'] === undefined) return false
    this.#controller = null
    void replaced.then((token) =>
      token === null ? this.#end({ kind: 'refused', status: 401, isJson: false, body: '' }) : this.#startWith(token),
    )
    return true
  }

  #dispatch(target: ExchangeTarget, redirects: number): void {
    const { method, body, stream, cookies, follow } = this.#request
    if (this.#hasEnded) return
    if (cookies?.loading) return void cookies.loading.then(() => this.#dispatch(target, redirects))
    let headers = cookies?.addTo(this.#request.headers, urlOf(target)) ?? this.#request.headers
    if (this.#token !== null) headers = { ...headers, authorization: `Bearer ${this.#token}` }
    let hasMoved = false
    target.pool.dispatch(
      { origin: target.origin, path: target.path, method, headers, body, stream },
      {
        onRequestStart: (controller) => {
          if (this.#hasEnded) return controller.abort(new Error('aborted'))
          this.#controller = controller
          if (this.#isHeld) controller.pause()
        },
        onResponseStart: (controller, status, responseHeaders) => {
          const setCookie = responseHeaders['set-cookie']
          if (setCookie !== undefined) cookies?.store(urlOf(target), setCookie)
          this.#challenge =
            status === 401 || status === 403 ? responseHeaders['www-authenticate']?.toString() : undefined
          if (this.#challenge !== undefined) this.#request.tokens?.challenged?.(this.#challenge)
          const isAccepted = status >= 200 && status < 300
          if (this.#token !== null && (isAccepted || status === 401))
            this.#request.tokens?.answered?.(this.#token, isAccepted)
          hasMoved = status === 401 && this.#retriesWithNewToken(responseHeaders)
          if (hasMoved) return controller.abort(new Error('unauthorized'))
          const location = redirects < redirectsMax ? firstValue(responseHeaders['location']) : undefined
          const next = location === undefined ? null : follow?.(target, { method, status, location })
          if (!next) return this.#onHead(status, responseHeaders)
          hasMoved = true
          controller.abort(new Error('redirected'))
          this.#dispatch(next, redirects + 1)
        },
        onResponseData: (controller, chunk) => {
          if (hasMoved) return
          if (this.#decompressor === null) this.#onData(chunk)
          else if (!this.#decompressor.write(chunk)) return controller.pause()
          if (!this.#turnBudget.take(chunk)) return
          controller.pause()
          setImmediate(() => this.#isPaused || controller.resume())
        },
        onResponseEnd: () => {
          if (hasMoved) return
          // A reset means a cut response only for a GET. A server that has not read a request's body also resets the
          // connection after a complete response.
          const isCut = this.#controller?.wasReset === true && this.#request.readBody !== undefined && method === 'GET'
          if (isCut) this.#end({ kind: 'broken', reason: 'ECONNRESET' })
          else if (this.#decompressor === null) this.#onEnd()
          else this.#decompressor.end(() => this.#onEnd())
        },
        onResponseError: (_controller, error) => {
          if (hasMoved || this.#hasEnded) return
          if (this.#decompressor === null) this.#onError(error)
          else this.#decompressor.end(() => this.#onError(error))
        },
      },
    )
  }

  #onError(error: Error): void {
    if (this.#refusal !== null) return this.#refuse(this.#refusal)
    const explained = this.hasHead ? undefined : this.#request.explain?.(error, this.isSent)
    const refusal = proxyRefusal(error)
    const kind = this.isSent && refusal === undefined ? 'broken' : 'not-sent'
    const end: ExchangeEnd = explained ?? { kind, reason: refusal ?? nameOf(error) }
    if (end.kind !== 'not-sent') return this.#end(end)
    this.#end({ ...end, reason: end.reason + proxyAdvice(this.#request.target.origin, process.env, error) })
  }

  /** Pauses or resumes reading the response. Data that has already arrived is still delivered. */
  setHeld(isHeld: boolean): void {
    this.#isHeld = isHeld
    if (isHeld) this.#controller?.pause()
    // Never resume from within another response's callback, because undici shares one parser.
    else queueMicrotask(() => this.#isPaused || this.#controller?.resume())
  }

  get #isPaused(): boolean {
    return this.#isHeld || this.#awaitsCapacity || this.#awaitsBody
  }

  /** Closes the exchange. No event follows. */
  abort(): void {
    this.#hasEnded = true
    this.#arrival?.end()
    this.#decompressor?.destroy()
    this.#body?.discard?.()
    this.#controller?.abort(new Error('aborted'))
  }

  #onHead(status: number, headers: IncomingHttpHeaders): void {
    if (this.#hasEnded || status < 200) return
    this.#status = status
    this.#request.responded?.()
    this.#body = this.#request.readBody?.(status, headers) ?? null
    const encoding = headers['content-encoding']
    if (encoding !== undefined)
      this.#decompressor = Decompressor.of(
        encoding,
        {
          data: (chunk) => this.#onData(chunk),
          drained: () => this.#isPaused || this.#controller?.resume(),
          failed: () => this.#breakOff({ kind: 'broken', reason: 'invalid compressed data' }),
        },
        this.#body?.needsWholeEncoding,
      )
    if (this.#body !== null) return
    if (status >= 300) {
      this.#refusalHeaders = headers
      const isJson = mediaType(headers) === 'application/json'
      const isRead = this.#request.refusalBytesMax > 0 && (isJson || headers['content-length'] !== undefined)
      if (isRead) this.#refusal = { status, isJson, body: new ChunkBuffer() }
      else this.#breakOff({ kind: 'refused', status, isJson, body: '' })
      return
    }
    this.#body = makeBody(this.#request.method, mediaType(headers), {
      bytesMax: this.#request.messageBytesMax,
      message: (text) => {
        this.#endArrival()
        if (!this.#hasEnded) this.#events.message(text)
      },
      other: (kind, data) => {
        if (!this.#hasEnded) this.#events.other?.(kind, data)
      },
      id: (id) => {
        if (!this.#hasEnded) this.#lastEventId = id
      },
      retry: (ms) => (this.#retryMs = ms),
    })
    if (this.#body === null && status === 200 && headers['content-length'] !== '0')
      this.#unreadType = mediaType(headers)
    this.#events.accepted(headers)
  }

  #onData(chunk: Buffer): void {
    if (this.#hasEnded) return
    if (this.#refusal !== null) this.#onRefusalData(this.#refusal, chunk)
    if (this.#body === null) return
    if (!this.#body.feed(chunk))
      this.#breakOff({ kind: 'too-large', reason: `a message of more than ${this.#request.messageBytesMax} bytes` })
    else if (this.#body.heldBytes >= chargedBytesMin) this.#chargeArrival(this.#body.heldBytes)
    else if (this.#body.pauses?.(() => this.#awaitBody(false)) === true) this.#awaitBody(true)
  }

  #awaitBody(isAwaited: boolean): void {
    this.#awaitsBody = isAwaited
    this.#decompressor?.setPaused(isAwaited)
    if (isAwaited) this.#controller?.pause()
    else this.setHeld(this.#isHeld)
  }

  #chargeArrival(bytes: number): void {
    if (this.#hasEnded) return
    const cut = (): void =>
      this.#breakOff({ kind: 'too-large', reason: 'no memory left for results in transit', isCrowdedOut: true })
    const arrival = (this.#arrival ??= this.#request.chargeArrival?.(cut) ?? null)
    arrival?.resize(bytes)
    if (this.#awaitsCapacity || arrival?.pauses(() => this.#foundCapacity()) !== true) return
    this.#awaitsCapacity = true
    this.#controller?.pause()
  }

  #endArrival(): void {
    this.#arrival?.end()
    this.#arrival = null
    if (this.#awaitsCapacity) this.#foundCapacity()
  }

  #foundCapacity(): void {
    this.#awaitsCapacity = false
    this.setHeld(this.#isHeld)
  }

  #onEnd(): void {
    if (this.#hasEnded) return
    this.#isWhole = true
    if (this.#refusal !== null) this.#refuse(this.#refusal)
    const finished = this.#body?.finish()
    if (finished instanceof Promise) void finished.then(() => this.#end({ kind: 'done' }))
    else this.#end(this.#unreadType === null ? { kind: 'done' } : { kind: 'done', unreadType: this.#unreadType })
  }

  #onRefusalData(refusal: Refusal, chunk: Buffer): void {
    const { refusalBytesMax } = this.#request
    refusal.body.add(chunk.subarray(0, refusalBytesMax - refusal.body.length))
    if (refusal.body.length < refusalBytesMax) return
    this.#refuse(refusal)
    this.#controller?.abort(new Error('aborted'))
  }

  #refuse({ status, isJson, body }: Refusal): void {
    const text = textOf(body.take())
    this.#end({
      kind: 'refused',
      status,
      isJson,
      body: this.#token === null ? text : text.replaceAll(this.#token, redacted),
    })
  }

  #breakOff(end: ExchangeEnd): void {
    this.#end(end)
    this.#controller?.abort(new Error('aborted'))
  }

  #end(end: ExchangeEnd): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#arrival?.end()
    this.#decompressor?.destroy()
    this.#body?.discard?.()
    if (end.kind !== 'refused') return this.#events.ended(end)
    const challenge = this.#challenge
    const response = { headers: this.#refusalHeaders ?? {}, json: end.isJson ? parseObject(end.body) : undefined }
    const retryAfterMs = mayNameWait(end.status) ? requestedWaitMs(response, Date.now()) : undefined
    this.#events.ended({
      ...end,
      ...(challenge !== undefined && { challenge }),
      ...(retryAfterMs !== undefined && { retryAfterMs }),
    })
  }
}

/** A shorter message usually arrives in one read. */
const chargedBytesMin = 64 * 1024

/** An error response whose body is still being read. */
type Refusal = { readonly status: number; readonly isJson: boolean; readonly body: ChunkBuffer }

/** Some rate limiters add `Retry-After` to every response, where it means nothing. GitHub's limits use 403. */
function mayNameWait(status: number): boolean {
  return status === 403 || isTransient(status)
}

/** Whether a request that failed with this status may succeed later. */
export function isTransient(status: number): boolean {
  return status >= 500 || [408, 409, 425, 429].includes(status)
}

function urlOf({ origin, path }: ExchangeTarget): string {
  return origin + path
}

/** Uses the error code, because network error messages quote addresses, which may hold credentials. */
function nameOf(error: Error): string {
  const code = (error as NodeJS.ErrnoException).code
  if (code === 'EMFILE') return `${code}: on its node, ${openFiles().advice}`
  return typeof code === 'string' ? code : error.name
}
