import { randomBytes } from 'node:crypto'
import { createServer } from 'node:http'
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import { isIP } from 'node:net'
import { formatAddress } from '../../model/addresses.ts'
import type { Address } from '../../model/addresses.ts'
import type { HealthAnswer } from './api.ts'
import { answerError } from './error-response.ts'
import type { Log } from '../../std/log/log.ts'
import { makeOriginCheck } from '../../model/http-origin.ts'
import type { OriginCheck, OriginOptions } from '../../model/http-origin.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { assert } from '../../std/assert.ts'
import { HttpsServer, type KeyPair } from './https-server.ts'

/**
 * The one HTTP server of a node, with the limits that every request meets. It is bound first, so that its address is known,
 * and answers 503 until the node has something to serve with. A foreign Host or Origin gets 403, except for probes.
 */
export class HttpListener {
  readonly #server: Server
  readonly #options: HttpListenerOptions
  #checkOrigin: OriginCheck
  #serve: Serve

  constructor(options: HttpListenerOptions) {
    const { log, limits } = options
    const { connectionsMax, unreadTimeout, ...times } = { ...httpLimits, ...limits }
    this.#options = options
    this.#checkOrigin = makeOriginCheck(options)
    this.#serve = this.#refusal('this node is starting')
    const listener: Serve = (req, res) => {
      if (res.socket === null) closeWithConnection(req, res)
      res.once('prefinish', () => cutUnread(res, unreadTimeout))
      this.handle(req, res)
    }
    const { certificate = null } = options
    this.#server = certificate === null ? createServer(times, listener) : new HttpsServer(certificate, times, listener)
    this.#server.maxConnections = connectionsMax
    // After it listens: a connection that could not be accepted, as when the process has no descriptor left.
    this.#server.on('error', (error) => log.warn('http-listener-failed', { error }))
  }

  /** Answers the address that others are told, by which it may be asked as well. Error: `listen-failed`. */
  async open(address: Address, advertised: string | null): Promise<string> {
    const bound = await this.#listen(address)
    const told = advertised ?? formatAddress(bound)
    const { allowedHosts, allowedOrigins } = this.#options
    this.#checkOrigin = makeOriginCheck({ allowedHosts: [...allowedHosts, told], allowedOrigins })
    return told
  }

  /** Also serves requests that an embedding application's server received. */
  handle(req: IncomingMessage, res: ServerResponse): void {
    const forbidden = this.#checkOrigin(req.headers)
    if (forbidden === null || isProbe(req, this.#options.health.path)) this.#serve(req, res)
    else answer(res, forbidden)
  }

  get scheme(): 'http' | 'https' {
    return this.#server instanceof HttpsServer ? 'https' : 'http'
  }

  setCertificate(certificate: KeyPair): void {
    assert(this.#server instanceof HttpsServer, 'only an HTTPS listener has a certificate')
    this.#server.setCertificate(certificate)
  }

  serve(serve: Serve): void {
    this.#serve = serve
  }

  /** From now on everything but the health check is answered with 503 and the reason. */
  refuse(reason: string): void {
    this.#serve = this.#refusal(reason)
  }

  /** Takes no new connection, lets requests under way end for `graceMs`, then cuts them. */
  async close(graceMs: number): Promise<void> {
    if (!this.#server.listening) return
    const closed = new Promise<void>((resolve) => {
      this.#server.close(() => resolve())
    })
    this.#server.closeIdleConnections()
    const cut = setTimeout(() => this.#server.closeAllConnections(), graceMs)
    await closed
    clearTimeout(cut)
    this.#serve = (_req, res) => answer(res, new OperatingError('stopped', 'this node has stopped'))
  }

  #refusal(reason: string): Serve {
    return (req, res) => answerUnready(req, res, { health: this.#options.health, reason })
  }

  #listen(address: Address): Promise<Address> {
    return new Promise((resolve, reject) => {
      const fail = (cause: Error): void => {
        const text = formatAddress(address)
        reject(
          new OperatingError('listen-failed', `listen.http ${text}: can not listen; free it or choose another`, {
            cause,
          }),
        )
      }
      this.#server.once('error', fail)
      this.#server.listen(address.port, address.host, () => {
        this.#server.off('error', fail)
        const bound = this.#server.address()
        resolve(bound !== null && typeof bound === 'object' ? { host: address.host, port: bound.port } : address)
      })
    })
  }
}

/** Probes and scrapers address a pod by its IP. DNS rebinding needs a name, so an IP address as Host is safe. */
function isProbe({ method, url = '', headers: { host = '', origin } }: IncomingMessage, healthPath: string): boolean {
  if ((method !== 'GET' && method !== 'HEAD') || origin !== undefined) return false
  const address = host.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
  return isIP(address) !== 0 && [healthPath, '/readyz', '/metrics'].includes(url.split('?')[0] ?? '')
}

/** While an answer waits for those before it on its connection, node:http does not tell it that the client has gone. */
function closeWithConnection({ socket }: IncomingMessage, res: ServerResponse): void {
  const close = (): void => {
    res.destroy()
    res.emit('close')
  }
  // As many as the client has sent requests ahead.
  socket.setMaxListeners(0)
  socket.once('close', close)
  res.once('socket', () => socket.off('close', close))
}

/** Of an answer that has ended: closes its connection when the client takes nothing of what is left of it for so long. */
function cutUnread(res: ServerResponse, unreadTimeout: number): void {
  const { socket } = res
  if (socket === null || socket.writableLength === 0) return
  socket.setTimeout(unreadTimeout)
  // Before node:http sets the time until the next request.
  res.prependOnceListener('finish', () => socket.setTimeout(0))
}

/** The process lives; nothing else can be said. */
function answerUnready(
  req: IncomingMessage,
  res: ServerResponse,
  { health, reason }: { readonly health: HealthAnswer; readonly reason: string },
): void {
  if (req.url === health.path) {
    res.writeHead(health.status, { 'content-type': 'text/plain' }).end(health.message)
    return
  }
  if (req.url === '/readyz') {
    const answer = { ready: false, reasons: [reason] }
    res.writeHead(503, { 'content-type': 'application/json' }).end(JSON.stringify(answer))
    return
  }
  answer(res, new OperatingError('no-leader', reason))
}

function answer(res: ServerResponse, error: OperatingError): void {
  const { status, headers, body } = answerError(error, randomBytes(8).toString('hex'))
  res.writeHead(status, headers).end(body)
}

export type HttpListenerOptions = OriginOptions & {
  readonly health: HealthAnswer
  readonly log: Log
  readonly certificate?: KeyPair | null
  readonly limits?: Partial<HttpLimits>
}

export type Serve = (req: IncomingMessage, res: ServerResponse) => void

/** What one client may take of the HTTP server before anybody looks at its request. Who passes a time is answered 408. */
export type HttpLimits = {
  /** Client connections of a node, idle ones and open streams included; more are closed at once. */
  readonly connectionsMax: number
  /** From a connection's opening, or the first byte of a further request, to the end of the request's headers, ms. */
  readonly headersTimeout: number
  /** To the end of the request's body, ms; answers and streams have no limit of their own here. */
  readonly requestTimeout: number
  /** How often the two are looked at, ms: so much longer they may last. */
  readonly connectionsCheckingInterval: number
  /** From an answer to the next request on its connection, ms. */
  readonly keepAliveTimeout: number
  /** So long a client may take nothing of an answer that has ended, ms; then its connection is closed. */
  readonly unreadTimeout: number
  /** All headers of a request, bytes; above it the answer is 431. */
  readonly maxHeaderSize: number
}

const httpLimits: HttpLimits = {
  connectionsMax: 20_000,
  headersTimeout: 20_000,
  requestTimeout: 120_000,
  connectionsCheckingInterval: 5000,
  keepAliveTimeout: 65_000,
  unreadTimeout: 60_000,
  maxHeaderSize: 32_768,
}
