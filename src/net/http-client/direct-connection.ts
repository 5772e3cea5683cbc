/**
 * One connection of a `DirectPool`, which carries one request at a time. An undici `Client` writes and parses HTTP. It
 * would reconnect by itself, so it is destroyed with its first socket. A request can therefore never be written twice.
 */
import type { IncomingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import { Client, type buildConnector, type Dispatcher } from 'undici'
import { clientError } from './client-error.ts'
import type { Controller, OutgoingRequest, ResponseHandler } from './sender.ts'

export type UnsentRequest = {
  readonly outgoing: OutgoingRequest
  readonly handler: ResponseHandler
  /** The request has already waited in `Greetings` for a connection that the server reads (greetings.ts). */
  readonly wasHeld?: true
}

export type ConnectionOwner = {
  /** The connection may carry another request. */
  onIdle(connection: DirectConnection): void
  onClosed(connection: DirectConnection): void
  /** A connection that had been idle has closed before any byte of `request` was written. */
  onStale(request: UnsentRequest): void
}

/** Like undici's connector, which also returns the socket while it connects. */
export type Connector = (target: buildConnector.Options, done: buildConnector.Callback) => Socket

export type ConnectionSettings = {
  readonly origin: string
  readonly connect: Connector
  /** The name that TLS sends and checks, if it is not the origin's. */
  readonly servername: string | undefined
  readonly keepAliveMs: number
}

export class DirectConnection {
  readonly #client: Client
  readonly #owner: ConnectionOwner
  readonly #servername: string | undefined
  #socket: Socket | undefined
  #request: RunningRequest | null = null
  #wasIdle = false

  constructor({ origin, connect, servername, keepAliveMs }: ConnectionSettings, owner: ConnectionOwner) {
    this.#owner = owner
    this.#servername = servername
    this.#client = new Client(origin, {
      connect: (target, done) => void (this.#socket = connect(target, done)),
      keepAliveTimeout: keepAliveMs,
      headersTimeout: 0,
      bodyTimeout: 0,
    }).on('disconnect', (_origin, _targets, error) => this.close(error))
  }

  get isClosed(): boolean {
    return this.#client.destroyed || this.#socket?.destroyed === true
  }

  get wasReset(): boolean {
    return (this.#socket?.errored as NodeJS.ErrnoException | null | undefined)?.code === 'ECONNRESET'
  }

  get awaitsHead(): boolean {
    return this.#request?.hasHead === false
  }

  send(unsent: UnsentRequest): void {
    const { path, method, headers, body } = unsent.outgoing
    const options = { path, method, headers, body, servername: this.#servername } as Dispatcher.DispatchOptions
    this.#request = new RunningRequest(this, unsent)
    this.#client.dispatch(options, this.#request)
  }

  /** Fails the running request with `error`. */
  close(error: Error): void {
    if (this.#client.destroyed) return
    this.#owner.onClosed(this)
    void this.#client.destroy(error)
    // undici lets a socket finish connecting, which would keep a command from exiting.
    this.#socket?.destroy(error)
  }

  onComplete(): void {
    this.#request = null
    // A server that responds early may never read the rest of the request.
    if (this.isClosed || this.#socket?.writableLength !== 0) return this.close(notReusable)
    this.#wasIdle = true
    this.#owner.onIdle(this)
  }

  /** Returns whether the request has moved to another connection. */
  onFailed(unsent: UnsentRequest | null): boolean {
    const isStale = unsent !== null && this.#wasIdle && this.isClosed
    this.#request = null
    this.close(notReusable)
    if (isStale) this.#owner.onStale(unsent)
    return isStale
  }
}

/** Stands between undici and the handler. Once it has ended, it no longer acts on the connection. */
class RunningRequest implements Controller, Dispatcher.DispatchHandler {
  hasHead = false
  wasReset = false
  readonly #connection: DirectConnection
  readonly #unsent: UnsentRequest
  readonly #handler: ResponseHandler
  /** Null until the request is about to be written. */
  #controller: Dispatcher.DispatchController | null = null
  #unreadBytes = Infinity
  #isPaused = false
  #hasEnded = false

  constructor(connection: DirectConnection, unsent: UnsentRequest) {
    this.#connection = connection
    this.#unsent = unsent
    this.#handler = unsent.handler
  }

  /** The connection survives if the bytes that are being read complete the response, as they do for most refusals. */
  abort(reason: Error): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    if (this.hasHead) queueMicrotask(() => this.#controller?.abort(reason))
    else this.#controller?.abort(reason)
    this.#handler.onResponseError(this, reason)
  }

  /** Takes effect after the next piece of the body. */
  pause(): void {
    this.#isPaused = true
  }

  /** undici parses at once when it resumes, which it cannot do from within the callback of any response. */
  resume(): void {
    if (!this.#isPaused) return
    this.#isPaused = false
    queueMicrotask(() => this.#isPaused || this.#hasEnded || this.#controller?.resume())
  }

  onRequestStart(controller: Dispatcher.DispatchController): void {
    this.#controller = controller
    this.#handler.onRequestStart(this)
  }

  onResponseStart(_: unknown, status: number, headers: IncomingHttpHeaders): void {
    if (status < 200 || this.#hasEnded) return
    this.hasHead = true
    for (const [name, value] of Object.entries(headers)) if (typeof value === 'string') headers[name] = unpadded(value)
    this.#unreadBytes = Number(headers['content-length'] ?? Infinity)
    this.#handler.onResponseStart(this, status, headers)
  }

  onResponseData(_: unknown, chunk: Buffer): void {
    if (this.#hasEnded) return
    this.#unreadBytes -= chunk.length
    this.#handler.onResponseData(this, chunk)
    // If undici paused after the last byte, it would fail the complete response when the server closes the connection.
    if (this.#isPaused && this.#unreadBytes > 0) this.#controller?.pause()
  }

  onResponseEnd(): void {
    this.wasReset = this.#connection.wasReset
    this.#connection.onComplete()
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#handler.onResponseEnd()
  }

  onResponseError(_: unknown, error: Error): void {
    const isSent = this.#controller !== null
    const hasMoved = this.#connection.onFailed(isSent ? null : this.#unsent)
    if (hasMoved || this.#hasEnded) return
    this.#hasEnded = true
    // undici misreads a length that is padded with spaces, and so fails a body that has arrived whole.
    if (error.name === 'ResponseContentLengthMismatchError' && this.#unreadBytes === 0)
      return this.#handler.onResponseEnd()
    const isInvalid = error.name === 'HTTPParserError' || error.message === 'bad response'
    this.#handler.onResponseError(isSent ? this : null, isInvalid ? clientError('invalid response') : error)
  }
}

/** `trimEnd` would also take the byte 0xA0, with which a UTF-8 character may end. */
function unpadded(value: string): string {
  let end = value.length
  while (value[end - 1] === ' ' || value[end - 1] === '\t') end -= 1
  return value.slice(0, end)
}

const notReusable = clientError('connection closed')
