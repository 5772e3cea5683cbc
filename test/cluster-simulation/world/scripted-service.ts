/**
 * A plain HTTP API as a script. It stands in for the connection pool, so the node's real adapter builds each request
 * and checks each response.
 */
import type { OutgoingRequest, ResponseHandler, Sender } from '../../../src/net/http-client/sender.ts'
import type { Machine } from './machine.ts'
import type { NodeProcess } from './node-process.ts'

/** Runs once for each request that arrives, even if its node has died meanwhile. It may take time, or never settle. */
export type Service = ((request: ServiceRequest) => Answer | Promise<Answer>) & {
  /** While this holds, the machine's connections are refused. */
  isDown?: (machine: Machine) => boolean
  /** A connection opens only when this has resolved. */
  accepting?: () => Promise<void>
}

export type ServiceRequest = {
  readonly machine: Machine
  readonly method: string
  /** As it was sent, without the query. */
  readonly path: string
  readonly query: URLSearchParams
  /** By lower-case name. */
  readonly headers: Readonly<Record<string, string>>
  readonly bytes: Buffer
  readonly text: string
  /** The body, if it is valid JSON. */
  readonly json
}

/** `reset` closes the connection without a response. */
export type Answer =
  | 'reset'
  | {
      /** Default: 200. */
      status?: number
      /** By lower-case name. The content type is JSON unless it is given. */
      headers?: Record<string, string>
      /** Text and bytes are sent as they are, and any other value as JSON. */
      body?: unknown
      /** The connection breaks after this many bytes of the body. */
      cutAt?: number
      /** The time that each 64 KiB of the body take. Default: 1. */
      chunkMs?: number
    }

const chunkBytes = 64 * 1024
const failure = (code: string): Error => Object.assign(new Error(code), { code })

export class ServicePool implements Sender {
  readonly #machine: Machine
  readonly #node: NodeProcess
  readonly #host: string
  readonly #open = new Set<Connection>()

  constructor(machine: Machine, node: NodeProcess, origin: string) {
    this.#machine = machine
    this.#node = node
    this.#host = new URL(origin).hostname
  }

  get isIdle(): boolean {
    return this.#open.size === 0
  }

  dispatch(request: OutgoingRequest, handler: ResponseHandler): void {
    const connection = new Connection(handler, () => this.#open.delete(connection))
    this.#open.add(connection)
    this.#exchange(request, connection).catch((error) => this.#machine.time.crashes.push(error.stack))
  }

  async destroy(): Promise<void> {
    for (const connection of this.#open) connection.abort(failure('UND_ERR_DESTROYED'))
  }

  async #exchange(request: OutgoingRequest, connection: Connection): Promise<void> {
    const machine = this.#machine
    await this.#node.sleep(1)
    const service = machine.network.services[this.#host]
    if (service === undefined) return connection.abort(failure('ENOTFOUND'))
    if (service.isDown?.(machine)) return connection.abort(failure('ECONNREFUSED'))
    if (service.accepting !== undefined) await service.accepting().then(() => this.#node.sleep(1))
    connection.handler?.onRequestStart(connection)
    if (connection.handler === null) return
    const bytes = request.stream
      ? await collected(request.stream).catch((error) => connection.abort(error))
      : Buffer.from(request.body ?? '')
    if (bytes === undefined) return
    await machine.time.sleep(1)
    const answer = await service(received(machine, request, bytes))
    await this.#node.sleep(1)
    if (answer === 'reset') connection.abort(failure('ECONNRESET'))
    else await this.#respond(answer, connection)
  }

  async #respond(
    { status = 200, headers, body = '', cutAt, chunkMs = 1 }: Exclude<Answer, 'reset'>,
    connection: Connection,
  ) {
    const whole = Buffer.isBuffer(body) ? body : Buffer.from(typeof body === 'string' ? body : JSON.stringify(body))
    const implied = { 'content-type': 'application/json', 'content-length': String(whole.length) }
    connection.handler?.onResponseStart(connection, status, { ...implied, ...headers })
    const bytes = whole.subarray(0, cutAt)
    for (let at = 0; at < bytes.length && connection.handler !== null; await this.#node.sleep(chunkMs))
      if (!connection.isPaused) connection.handler.onResponseData(connection, bytes.subarray(at, (at += chunkBytes)))
    if (cutAt === undefined) connection.end()?.onResponseEnd()
    else connection.abort(failure('ECONNRESET'))
  }
}

class Connection {
  /** Null once the request has ended. */
  handler: ResponseHandler | null
  isPaused = false
  readonly #onEnd: () => void

  constructor(handler: ResponseHandler, onEnd: () => void) {
    this.handler = handler
    this.#onEnd = onEnd
  }

  abort(error: Error): void {
    this.end()?.onResponseError(this, error)
  }

  pause(): void {
    this.isPaused = true
  }

  resume(): void {
    this.isPaused = false
  }

  end(): ResponseHandler | null {
    const { handler } = this
    this.handler = null
    this.#onEnd()
    return handler
  }
}

async function collected(body: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const parts = []
  for await (const part of body) parts.push(part)
  return Buffer.concat(parts)
}

function received(machine: Machine, { method, path, headers }: OutgoingRequest, bytes: Buffer): ServiceRequest {
  const [pathname, search] = path.split(/\?(.*)/s)
  const text = bytes.toString()
  return {
    machine,
    method,
    path: pathname,
    query: new URLSearchParams(search),
    headers,
    bytes,
    text,
    json: jsonOf(text),
  }
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}
