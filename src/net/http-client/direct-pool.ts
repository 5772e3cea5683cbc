/**
 * The connections to one origin that is reached without a proxy. undici speaks HTTP/1.1 on each (direct-connection.ts),
 * and this file chooses the connection. undici's own `Pool` cannot hold a request for a greeting (greetings.ts), and it
 * fails a request whose idle connection was reset, although another connection could take it.
 *
 * A request is written at most once. It counts as sent from `onRequestStart`, which directly precedes its only write.
 * Before that, it may move from a connection that turned out to be closed to another one. Redirects, cookies,
 * compression and timeouts after connecting belong to the pool's users.
 */
import { isIP, type LookupFunction } from 'node:net'
import { buildConnector } from 'undici'
import { openFiles, tooManyFiles } from '../../std/os/open-files.ts'
import { clientError } from './client-error.ts'
import {
  DirectConnection,
  type ConnectionOwner,
  type ConnectionSettings,
  type Connector,
  type UnsentRequest,
} from './direct-connection.ts'
import { connectorForThisMachine } from './future-certificate.ts'
import { Greetings } from './greetings.ts'
import { patientConnector, type ConnectLimits } from './patient-connector.ts'
import type { OutgoingRequest, ResponseHandler, Sender } from './sender.ts'
import { presenting, type ClientTls } from './trust.ts'

export type DirectPoolOptions = ClientTls & {
  readonly origin: string
  /** The `Host` header of the requests, if it is not the origin's. The certificate must be valid for it. */
  readonly host: string | undefined
  readonly lookup: LookupFunction
  /** Includes the lookup, and the TLS handshake unless that has a limit of its own. */
  readonly connectTimeoutMs: number
  readonly handshakeTimeoutMs?: ConnectLimits['handshakeTimeoutMs'] | undefined
  /** How long a connection may be idle if the server does not say. Default: 4 s. */
  readonly keepAliveMs?: number | undefined
  /** See future-certificate.ts. */
  readonly acceptsFutureCa?: boolean | undefined
}

export class DirectPool implements Sender, ConnectionOwner {
  readonly #options: DirectPoolOptions
  /** Made for the first request, so that an unused pool does not load undici. */
  #settings: ConnectionSettings | undefined
  readonly #connections = new Set<DirectConnection>()
  /** The most recently used is last and is taken first, so that surplus connections expire. */
  readonly #idle: DirectConnection[] = []
  #reused: { readonly connection: DirectConnection; readonly request: UnsentRequest }[] = []
  #greetings: Greetings | undefined
  #isDestroyed = false

  constructor(options: DirectPoolOptions) {
    this.#options = options
  }

  dispatch(outgoing: OutgoingRequest, handler: ResponseHandler): void {
    this.#assign({ outgoing, handler })
  }

  destroy(): Promise<void> {
    this.#isDestroyed = true
    this.#idle.length = 0
    const error = clientError('client closed')
    this.#greetings?.failAll(error)
    for (const connection of this.#connections) connection.close(error)
    return Promise.resolve()
  }

  onIdle(connection: DirectConnection): void {
    this.#idle.push(connection)
    if (this.#greetings === undefined) return
    // If the response forbids reuse, undici closes the connection only after this call.
    queueMicrotask(() => {
      const held = !connection.isClosed && this.#idle.includes(connection) ? this.#greetings?.take() : undefined
      if (held !== undefined) this.#assign({ ...held, wasHeld: true })
    })
  }

  onClosed(connection: DirectConnection): void {
    this.#connections.delete(connection)
    const at = this.#idle.indexOf(connection)
    if (at !== -1) this.#idle.splice(at, 1)
  }

  onStale(request: UnsentRequest): void {
    // A server that closes each connection just after its response would otherwise be greeted forever.
    if (request.wasHeld === true && !this.#isDestroyed) this.#open(request)
    else this.#assign(request)
  }

  #assign(request: UnsentRequest): void {
    if (this.#isDestroyed) return request.handler.onResponseError(null, clientError('client closed'))
    let connection = this.#idle.pop()
    while (connection?.isClosed === true) connection = this.#idle.pop()
    if (connection === undefined) return this.#awaitConnection(request)
    // The server may have closed the connection while this thread was busy. Writing to it would make the outcome
    // unknown, so the write waits until the event loop has polled its sockets, which it always does between two rounds
    // of immediates. This is the first round, and undici waits for the second.
    if (this.#reused.push({ connection, request }) === 1) setImmediate(this.#sendReused)
  }

  readonly #sendReused = (): void => {
    const reused = this.#reused
    this.#reused = []
    for (const { connection, request } of reused) {
      if (connection.isClosed) this.onStale(request)
      else connection.send(request)
    }
  }

  get #awaitedHeads(): number {
    return [...this.#connections].filter(({ awaitsHead }) => awaitsHead).length + this.#reused.length
  }

  #awaitConnection(request: UnsentRequest): void {
    const { greeting } = request.outgoing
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
      connection = new DirectConnection((this.#settings ??= settingsOf(this.#options)), this)
    } catch (error) {
      request.handler.onResponseError(null, error as Error)
      return null
    }
    this.#connections.add(connection)
    connection.send(request)
    return connection
  }
}

function settingsOf(options: DirectPoolOptions): ConnectionSettings {
  const { origin, host, lookup, connectTimeoutMs, handshakeTimeoutMs, keepAliveMs = 4000, acceptsFutureCa } = options
  const { protocol, hostname } = new URL(origin)
  const name = withoutPort(host || hostname)
  const timeout = handshakeTimeoutMs === undefined ? connectTimeoutMs : 0
  const connecting = { timeout, lookup, allowH2: false, ...presenting(options) }
  const isTls = protocol === 'https:'
  const connect =
    isTls && acceptsFutureCa === true
      ? connectorForThisMachine(connecting, name, options.ca ?? '')
      : (buildConnector(connecting) as Connector)
  return {
    origin,
    keepAliveMs,
    // TLS allows no IP address as the server's name.
    servername: isTls && isIP(name) === 0 ? name : undefined,
    connect: handshakeTimeoutMs ? patientConnector(connect, { connectTimeoutMs, handshakeTimeoutMs }) : connect,
  }
}

/** Also removes the brackets of an IPv6 address. */
function withoutPort(host: string): string {
  return /^\[([^\]]*)\]/.exec(host)?.[1] ?? host.replace(/:.*/, '')
}
