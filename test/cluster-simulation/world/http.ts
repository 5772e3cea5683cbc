/**
 * HTTP without sockets: Node's own server and parser read from a stream in memory. Each request has a connection of its
 * own.
 */
import { Server } from 'node:http'
import { Duplex } from 'node:stream'
import type { Host, Network } from './network.ts'
import type { NodeProcess } from './node-process.ts'

export type Request = {
  method?: string
  headers?: Record<string, string>
  body?: string | Buffer
  timeoutMs?: number
  /** Sees the bytes of the response at the moment when the node writes them. */
  onWritten?: (chunk: Buffer) => void
}
export type Response = { status: number; headers: Record<string, string>; cookies: string[]; text: string }

export class SimulatedServer extends Server {
  readonly process: NodeProcess
  readonly #network: Network
  readonly #sockets = new Set<Duplex>()
  #bound = null
  #onClosed = null

  constructor(network: Network, host: Host, options, listener) {
    super(options, listener)
    this.#network = network
    this.process = host.process
    Object.defineProperty(this, 'listening', { get: () => this.#bound !== null })
    this.process.onEnd(() => this.close().closeAllConnections())
  }

  override listen(port, host, _backlog, onListening) {
    this.#bound = { address: host, port }
    this.#network.listeners.set(`${host}:${port}`, this)
    queueMicrotask(onListening)
    return this
  }

  override address() {
    return this.#bound
  }

  override close(onClosed?) {
    if (this.#bound !== null) this.#network.listeners.delete(`${this.#bound.address}:${this.#bound.port}`)
    this.#bound = null
    this.#onClosed = onClosed
    if (this.#sockets.size === 0) onClosed?.()
    return this
  }

  override closeIdleConnections(): void {}

  override closeAllConnections(): void {
    for (const socket of this.#sockets) socket.destroy()
  }

  accept(socket: ServerSocket): void {
    socket.localPort = this.#bound.port
    this.#sockets.add(socket)
    socket.once('close', () => this.#sockets.delete(socket) && this.#sockets.size === 0 && this.#onClosed?.())
    this.emit('connection', socket)
  }
}

class ServerSocket extends Duplex {
  readonly remoteAddress = 'client.test'
  readonly written: Buffer[] = []
  localPort = 0
  onWritten: Request['onWritten']
  readonly #process: NodeProcess

  constructor(process: NodeProcess) {
    super()
    this.#process = process
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding, done): void {
    if (this.#process.state !== 'ended') {
      this.written.push(chunk)
      this.onWritten?.(chunk)
    }
    done()
  }

  override _final(done): void {
    done()
    this.destroy()
  }

  /** The client always reads, so no timeout for a slow reader can expire. */
  setTimeout() {
    return this
  }
}

/** Rejects with the code `refused` if nothing was sent, and with `connection-lost` or `abandoned` otherwise. */
export function request(network: Network, address: string, path: string, options: Request): Promise<Response> {
  const { method = 'GET', headers = {}, body = '', timeoutMs = 60_000 } = options
  const { time, latencyMs } = network
  return new Promise((resolve, reject) => {
    const fail = (code: string): void => reject(Object.assign(new Error(`${method} ${path}: ${code}`), { code }))
    const server: SimulatedServer | undefined = network.listeners.get(address)
    if (server === undefined) return void time.after(latencyMs, () => fail('refused'))
    const socket = new ServerSocket(server.process)
    socket.onWritten = options.onWritten
    const timer = time.after(timeoutMs, () => {
      fail('abandoned')
      server.process.deliver(() => socket.destroy())
    })
    const withdraw = server.process.onEnd(() => socket.destroy())
    socket.once('close', () => {
      withdraw()
      time.after(latencyMs, () => {
        timer.cancel()
        const response = parse(Buffer.concat(socket.written))
        if (response === null) fail('connection-lost')
        else resolve(response)
      })
    })
    const fields = { host: address, connection: 'close', 'content-length': Buffer.byteLength(body), ...headers }
    const head = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`)
    server.process.later(latencyMs, () => {
      if (!server.listening) return fail('refused')
      server.accept(socket)
      socket.push(Buffer.concat([Buffer.from(`${method} ${path} HTTP/1.1\r\n${head.join('')}\r\n`), Buffer.from(body)]))
    })
  })
}

/** Null if the response is incomplete. */
function parse(bytes: Buffer): Response | null {
  const headEnd = bytes.indexOf('\r\n\r\n')
  if (headEnd < 0) return null
  const [statusLine, ...lines] = bytes.toString('latin1', 0, headEnd).split('\r\n')
  const fields = lines.map((line) => [
    line.slice(0, line.indexOf(':')).toLowerCase(),
    line.slice(line.indexOf(':') + 2),
  ])
  const headers = Object.fromEntries(fields)
  const rest = bytes.subarray(headEnd + 4)
  const body = headers['transfer-encoding'] === 'chunked' ? unchunked(rest) : rest
  if (body === null || body.length < Number(headers['content-length'] ?? 0)) return null
  const cookies = fields.flatMap(([name, value]) => (name === 'set-cookie' ? [value.split(';')[0]] : []))
  return { status: Number(statusLine.split(' ')[1]), headers, cookies, text: body.toString() }
}

function unchunked(bytes: Buffer): Buffer | null {
  const chunks = []
  for (let at = 0; ;) {
    const lineEnd = bytes.indexOf('\r\n', at)
    if (lineEnd < 0) return null
    const size = Number.parseInt(bytes.toString('latin1', at, lineEnd), 16)
    if (size === 0) return Buffer.concat(chunks)
    chunks.push(bytes.subarray(lineEnd + 2, lineEnd + 2 + size))
    at = lineEnd + size + 4
  }
}
