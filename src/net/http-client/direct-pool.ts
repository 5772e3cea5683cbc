/**
 * An HTTP/1.1 client for one origin that is reached without a proxy. It does only what calls to MCP servers and nodes
 * need: text bodies, streamed responses and keep-alive. Redirects, cookies, compression and timeouts after connecting
 * belong to its users. It exists because it needs a third less CPU per request than undici, and no WebAssembly.
 *
 * A request is written at most once. It counts as sent from `onRequestStart`, which directly precedes its only write.
 * Before that, it may move from a connection that turned out to be closed to another one. There is no pipelining.
 */
import { connect, isIP, type LookupFunction, type Socket } from 'node:net'
import { connect as connectTls, type ConnectionOptions } from 'node:tls'
import { openFiles, tooManyFiles } from '../../std/os/open-files.ts'
import { clientError } from './client-error.ts'
import { DirectConnection, type ConnectionOwner, type UnsentRequest } from './direct-connection.ts'
import { connectOnThisMachine } from './future-certificate.ts'
import { Greetings } from './greetings.ts'
import { requestHead } from './request-head.ts'
import type { OutgoingRequest, ResponseHandler, Sender } from './sender.ts'
import { presenting, type ClientTls } from './trust.ts'

export type DirectPoolOptions = ClientTls & {
  readonly origin: string
  /** The `Host` header of the requests, if it is not the origin's. The certificate must be valid for it. */
  readonly host: string | undefined
  readonly lookup: LookupFunction
  /** Includes the lookup and the TLS handshake. */
  readonly connectTimeoutMs: number
  /** How long a connection may be idle if the server does not say. */
  readonly keepAliveMs?: number | undefined
  /** See future-certificate.ts. */
  readonly acceptsFutureCa?: boolean | undefined
}

export class DirectPool implements Sender, ConnectionOwner {
  readonly #options: DirectPoolOptions
  readonly #url: URL
  readonly #host: string
  /** Each connection, and while it connects, the function that fails its first request. */
  readonly #connections = new Map<DirectConnection, ((error: Error) => void) | null>()
  /** The most recently used is last and is taken first, so that surplus connections expire. */
  #idle: DirectConnection[] = []
  #reused: { readonly connection: DirectConnection; readonly request: UnsentRequest }[] = []
  #sweep: { readonly at: number; readonly timer: NodeJS.Timeout } | null = null
  #greetings: Greetings | undefined
  #tlsSession: Buffer | undefined
  #isDestroyed = false

  constructor(options: DirectPoolOptions) {
    this.#options = options
    this.#url = new URL(options.origin)
    this.#host = this.#url.host
  }

  dispatch(request: OutgoingRequest, handler: ResponseHandler): void {
    const head = requestHead(request, this.#host)
    if (head === null) return handler.onResponseError(null, clientError('invalid request'))
    const unsent = { head, body: request.body ?? '', handler }
    if (request.greeting === undefined) return this.#assign(unsent)
    const { path } = request.greeting
    const greetingHead = requestHead(
      { origin: request.origin, path, method: 'GET', headers: {}, body: null },
      this.#host,
    )
    if (greetingHead === null) return handler.onResponseError(null, clientError('invalid request'))
    this.#assign({ ...unsent, greeting: { ...request.greeting, head: greetingHead } })
  }

  destroy(): Promise<void> {
    this.#isDestroyed = true
    this.#idle = []
    clearTimeout(this.#sweep?.timer)
    const error = clientError('client closed')
    this.#greetings?.failAll(error)
    for (const connection of this.#connections.keys()) connection.close(error)
    return Promise.resolve()
  }

  onIdle(connection: DirectConnection, keepAliveMs: number): void {
    connection.expiresAt = performance.now() + keepAliveMs
    connection.socket.unref()
    this.#idle.push(connection)
    this.#sweepAt(connection.expiresAt)
    const held = this.#greetings?.take()
    if (held !== undefined) this.#assign({ ...held, wasHeld: true })
  }

  /** A closed connection stays in the idle list until it is taken or swept. */
  onClosed(connection: DirectConnection, error: Error): void {
    const fail = this.#connections.get(connection)
    this.#connections.delete(connection)
    fail?.(error)
  }

  #assign(request: UnsentRequest): void {
    if (this.#isDestroyed) return request.handler.onResponseError(null, clientError('client closed'))
    let connection = this.#idle.pop()
    while (connection?.isClosed === true) connection = this.#idle.pop()
    if (connection === undefined) return this.#awaitConnection(request)
    connection.socket.ref()
    // The server may have closed the connection while this thread was busy. Writing to it would make the outcome
    // unknown, so the write waits until the event loop has polled its sockets, which it always does between two rounds
    // of immediates.
    if (this.#reused.push({ connection, request }) === 1) setImmediate(this.#awaitPoll)
  }

  readonly #awaitPoll = (): void => {
    const reused = this.#reused
    this.#reused = []
    setImmediate(() => {
      const now = performance.now()
      for (const { connection, request } of reused) {
        if (connection.expiresAt <= now) connection.close(expired)
        // A server that closes each connection just after its response would otherwise be greeted forever.
        if (connection.isClosed && request.wasHeld === true && !this.#isDestroyed) this.#open(request)
        else if (connection.isClosed) this.#assign(request)
        else connection.send(request)
      }
    })
  }

  get #awaitedHeads(): number {
    const awaiting = [...this.#connections].filter(
      ([{ awaitsHead }, failConnecting]) => awaitsHead || failConnecting !== null,
    )
    return awaiting.length + this.#reused.length
  }

  #awaitConnection(request: UnsentRequest): void {
    const { greeting } = request
    if (greeting === undefined) return void this.#open(request)
    this.#greetings ??= new Greetings(
      (first) => this.#open(first),
      () => this.#awaitedHeads,
    )
    this.#greetings.hold({ ...request, greeting })
  }

  #open(request: UnsentRequest): DirectConnection | null {
    let connection: DirectConnection
    try {
      if (!openFiles().take('work')) throw tooManyFiles()
      connection = new DirectConnection(this.#connect(), this, this.#options.keepAliveMs)
    } catch (error) {
      request.handler.onResponseError(null, error as Error)
      return null
    }
    // After a stall, timers run before the poll that would report the connection.
    const timer = setTimeout(
      () => setImmediate(() => this.#connections.get(connection) && connection.close(clientError('connect timeout'))),
      this.#options.connectTimeoutMs,
    )
    this.#connections.set(connection, (error) => {
      clearTimeout(timer)
      request.handler.onResponseError(null, error)
    })
    connection.socket.setNoDelay(true).setKeepAlive(true, tcpKeepAliveMs)
    connection.socket.once(this.#url.protocol === 'https:' ? 'secureConnect' : 'connect', () => {
      if (connection.isClosed || connection.socket.destroyed) return
      clearTimeout(timer)
      this.#connections.set(connection, null)
      connection.send(request)
    })
    return connection
  }

  #connect(): Socket {
    const { protocol, hostname, port } = this.#url
    const options = { host: withoutPort(hostname), lookup: this.#options.lookup }
    if (protocol !== 'https:') return connect({ ...options, port: Number(port || 80) })
    const name = withoutPort(this.#options.host || hostname)
    const tls: ConnectionOptions = {
      ...options,
      ...presenting(this.#options),
      port: Number(port || 443),
      ALPNProtocols: ['http/1.1'],
    }
    // TLS allows no IP address as the server's name.
    tls.servername = [name, options.host].find((each) => isIP(each) === 0)
    if (this.#options.acceptsFutureCa === true) return connectOnThisMachine(tls, name, this.#options.ca ?? '')
    tls.session = this.#tlsSession
    return connectTls(tls).on('session', (session: Buffer) => (this.#tlsSession = session))
  }

  /** One timer closes all expired connections, so that a request needs none. */
  #sweepAt(at: number): void {
    if (this.#sweep !== null && this.#sweep.at <= at) return
    clearTimeout(this.#sweep?.timer)
    const sweep = (): void => {
      this.#sweep = null
      const now = performance.now()
      for (const connection of this.#idle) if (connection.expiresAt <= now) connection.close(expired)
      this.#idle = this.#idle.filter(({ isClosed }) => !isClosed)
      const next = this.#idle.reduce((earliest, { expiresAt }) => Math.min(earliest, expiresAt), Infinity)
      if (next !== Infinity) this.#sweepAt(next)
    }
    this.#sweep = { at, timer: setTimeout(sweep, at - performance.now() + sweepDelayMs).unref() }
  }
}

/** Also removes the brackets of an IPv6 address. */
function withoutPort(host: string): string {
  return /^\[([^\]]*)\]/.exec(host)?.[1] ?? host.replace(/:.*/, '')
}

const tcpKeepAliveMs = 60_000
/** Lets one sweep close the connections that expire at about the same time. */
const sweepDelayMs = 250
const expired = clientError('connection closed')
