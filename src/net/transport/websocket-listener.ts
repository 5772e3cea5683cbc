import { createServer } from 'node:http'
import type { IncomingMessage } from 'node:http'
import { createServer as createTcpServer } from 'node:net'
import type { Server, Socket } from 'node:net'
import type { WebSocket } from 'ws'
import { WebSocketServer } from 'ws'
import type { Clock, Timer } from '../../std/clock.ts'
import { formatAddress } from '../../model/addresses.ts'
import type { Address } from '../../model/addresses.ts'
import type { ListenerKind } from '../../model/cluster/handshake.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Credential, findKey } from '../identity/link-keys.ts'
import type { LaneLimits } from '../wire/limits.ts'
import { PlainPosts } from './plain-posts.ts'
import type { PlainPostsOptions } from './plain-posts.ts'
import { createLinkServer } from './link-tls.ts'
import { detectTls } from '../../std/detect-tls.ts'
import { openFiles } from '../../std/os/open-files.ts'
import { isNodeId } from '../../model/ids.ts'
import { pathOfHeaders, type LanePath } from './lane-path.ts'
import { ticketHeader, type TunnelRequest } from './relay/relay-sockets.ts'

/**
 * Accepts WebSocket upgrades on `/{kind}/{lane}`, tunnels and an optional plain POST, and rejects everything else.
 * Unauthenticated connections are limited in number, time and bytes, so that they cannot exhaust memory. TLS and
 * plaintext share the port, so that a joiner with a wrong token, or a node of 0.1.0, learns why it is refused.
 */
export class WebSocketListener {
  readonly #options: WebSocketListenerOptions
  readonly #server: Server
  readonly #lanes = new Map<string, { lane: string; upgrades: WebSocketServer }>()
  readonly #sockets = new Set<Socket>()
  /** A TLS socket does not expose its TCP socket, so that is found by its addresses. */
  readonly #byEndpoints = new Map<string, Socket>()
  readonly #secured = new WeakMap<Socket, { tcp: Socket; credential: Credential }>()
  readonly #unproven = new Map<Socket, Unproven>()
  readonly #posts: PlainPosts | null

  constructor(options: WebSocketListenerOptions) {
    this.#options = options
    const { clock, posts } = options
    this.#posts = posts === undefined ? null : new PlainPosts({ ...posts, clock })
    for (const [lane, limits] of Object.entries(options.lanes)) {
      const upgrades = new WebSocketServer({
        noServer: true,
        clientTracking: false,
        perMessageDeflate: false,
        maxPayload: limits.frameBytesMax,
      })
      this.#lanes.set(lanePath(options.kind, lane), { lane, upgrades })
    }
    const http = createServer({ maxHeaderSize: 8192 }, (request, response) => {
      if (isFromBrowser(request)) return void response.writeHead(403, { connection: 'close' }).end()
      if (this.#posts?.isFor(request) === true) {
        return this.#posts.take(request, response, () => this.proven(request.socket))
      }
      response.writeHead(426, { upgrade: 'websocket', connection: 'close', 'content-type': 'text/plain' })
      response.end('this port only accepts WebSocket connections from other cluster nodes\n')
    })
    http.on('upgrade', (request, socket, head) => this.#upgrade(request, socket as Socket, head))
    http.on('connect', (request, socket) => this.#tunnel(request, socket as Socket))
    http.on('clientError', (_, socket) => socket.destroy())
    const tls = createLinkServer(
      (identity, socket) => options.keyOf(identity, addressOf(socket)),
      (socket, credential) => {
        const tcp = this.#byEndpoints.get(endpointsOf(socket))
        if (tcp === undefined) return void socket.destroy()
        socket.on('error', () => socket.destroy())
        this.#secured.set(socket, { tcp, credential })
        http.emit('connection', socket)
      },
    )
    this.#server = createTcpServer({ noDelay: true }, (socket) => {
      this.#connected(socket)
      detectTls(socket, (isTls) => {
        if (isTls) return void tls.emit('connection', socket)
        http.emit('connection', socket)
        socket.resume()
      })
    })
  }

  async open(accept: AcceptSocket): Promise<Address> {
    this.#accept = accept
    const { listen } = this.#options
    await new Promise<void>((resolve, reject) => {
      const refuse = (cause: Error): void =>
        reject(new OperatingError('listen-failed', `cannot listen on ${formatAddress(listen)}`, { cause }))
      this.#server.once('error', refuse)
      this.#server.listen({ host: listen.host, port: listen.port }, () => {
        this.#server.off('error', refuse)
        resolve()
      })
    })
    const bound = this.#server.address()
    return { host: listen.host, port: typeof bound === 'object' && bound !== null ? bound.port : listen.port }
  }

  /** Treats a connection that this node has made like one that it has accepted. */
  adopt(socket: Socket): void {
    if (this.#server.listening) this.#server.emit('connection', socket)
    else socket.destroy()
  }

  /** Lifts the limits for unauthenticated connections, once the peer has proven the secret or its POST has a slot. */
  proven(socket: Socket): void {
    this.#release(this.#secured.get(socket)?.tcp ?? socket)
  }

  #release(socket: Socket): void {
    const unproven = this.#unproven.get(socket)
    if (unproven === undefined) return
    this.#unproven.delete(socket)
    unproven.timer.cancel()
    unproven.stopCounting?.()
  }

  async close(): Promise<void> {
    if (!this.#server.listening) return
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()))
    for (const socket of this.#sockets) socket.destroy()
    await closed
  }

  #accept: AcceptSocket = (accepted) => accepted.socket.terminate()

  #connected(socket: Socket): void {
    const { clock, handshakeTimeoutMs, unprovenMax } = this.#options
    socket.on('error', () => socket.destroy())
    const [oldest] = this.#unproven.keys()
    const { size } = this.#unproven
    if (oldest !== undefined && (size >= unprovenMax || (size >= unprovenMin && !openFiles().take('work')))) {
      this.#options.onEvicted(size)
      this.#release(oldest)
      oldest.destroy()
    }
    this.#sockets.add(socket)
    const timer = clock.after(handshakeTimeoutMs, () => socket.destroy())
    this.#unproven.set(socket, { timer })
    const endpoints = endpointsOf(socket)
    this.#byEndpoints.set(endpoints, socket)
    socket.once('close', () => {
      if (this.#byEndpoints.get(endpoints) === socket) this.#byEndpoints.delete(endpoints)
      this.#sockets.delete(socket)
      this.#release(socket)
    })
  }

  #tunnel({ url: target = '', headers }: IncomingMessage, socket: Socket): void {
    const { credential = 'plaintext' } = this.#secured.get(socket) ?? {}
    const hasSecret = credential !== 'plaintext' && credential !== 'join-token'
    const ticket = headers[ticketHeader]
    const isValid = hasSecret && isNodeId(target) && typeof ticket === 'string'
    if (isValid && this.#options.serveTunnel?.({ socket, target, ticket }) === true) this.proven(socket)
    else socket.end(forbidden)
  }

  #upgrade(request: IncomingMessage, socket: Socket, head: Buffer): void {
    const { tcp = socket, credential = 'plaintext' } = this.#secured.get(socket) ?? {}
    if (isFromBrowser(request) || credential === 'join-token') return void socket.end(forbidden)
    const lane = this.#lanes.get(request.url ?? '')
    if (lane === undefined) return void socket.end('HTTP/1.1 404 Not Found\r\nconnection: close\r\n\r\n')
    lane.upgrades.handleUpgrade(request, socket, head, (webSocket) => {
      const unproven = this.#unproven.get(tcp)
      if (unproven !== undefined) {
        const count = (): void => {
          if (socket.bytesRead > this.#options.unprovenBytesMax) socket.destroy()
        }
        socket.on('data', count)
        unproven.stopCounting = () => socket.off('data', count)
      }
      const path = pathOfHeaders(request.headers)
      this.#accept({ socket: webSocket, raw: socket, lane: lane.lane, path, address: addressOf(socket), credential })
    })
  }
}

/**
 * This many connections may authenticate at once even while file descriptors are scarce, so that the lanes of one peer
 * do not evict each other.
 */
const unprovenMin = 8
const forbidden = 'HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n'

type Unproven = { timer: Timer; stopCounting?: () => void }

export type AcceptSocket = (accepted: {
  socket: WebSocket
  raw: Socket
  lane: string
  path: LanePath
  address: string
  credential: Exclude<Credential, 'join-token'>
}) => void

export type WebSocketListenerOptions = {
  readonly listen: Address
  readonly kind: ListenerKind
  readonly lanes: Readonly<Record<string, LaneLimits>>
  readonly keyOf: (identity: string, address: string) => ReturnType<typeof findKey>
  readonly clock: Clock
  /** Time allowed from the TCP connection to the proof. */
  readonly handshakeTimeoutMs: number
  /**
   * Maximum unauthenticated connections. A new one evicts the oldest: a real node authenticates quickly, and must get a
   * slot even while other clients hold all of them.
   */
  readonly unprovenMax: number
  /** Called on each eviction, with the number of unauthenticated connections that there was capacity for. */
  readonly onEvicted: (limit: number) => void
  /** Maximum bytes that an unauthenticated connection may send. */
  readonly unprovenBytesMax: number
  /** Takes over the socket, or returns false. */
  readonly serveTunnel?: (request: TunnelRequest) => boolean
  /** The plain POST endpoint, if any. */
  readonly posts?: Pick<PlainPostsOptions, 'path' | 'answer' | 'answerMs'>
}

/** Browsers send Origin and nodes never do. A request that a web page may have triggered is rejected unread. */
function isFromBrowser({ headers }: IncomingMessage): boolean {
  return headers.origin !== undefined
}

function addressOf({ remoteAddress = 'unknown', remotePort = 0 }: Socket): string {
  return formatAddress({ host: remoteAddress, port: remotePort })
}

function endpointsOf(socket: Socket): string {
  return `${addressOf(socket)} ${socket.localAddress} ${socket.localPort}`
}

export function lanePath(kind: ListenerKind, lane: string): string {
  return `/${kind}/${lane}`
}
