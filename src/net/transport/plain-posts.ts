import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Clock, Timer } from '../../std/clock.ts'
import { formatAddress } from '../../model/addresses.ts'

/**
 * Serves a listener's single plain HTTP POST endpoint. It bounds concurrency, body size and response time, and closes
 * the connection after each response. It does not interpret the bodies.
 */
export class PlainPosts {
  readonly #options: PlainPostsOptions
  #inFlight = 0

  constructor(options: PlainPostsOptions) {
    this.#options = options
  }

  isFor({ method, url }: IncomingMessage): boolean {
    return method === 'POST' && url === this.#options.path
  }

  /**
   * Calls `begun` once the whole request has arrived and has a slot. Until then the connection counts as
   * unauthenticated, so clients that never finish a request cannot occupy slots.
   */
  take(request: IncomingMessage, response: ServerResponse, begun: () => void): void {
    void this.#perform(request, response, begun)
  }

  async #perform(request: IncomingMessage, response: ServerResponse, begun: () => void): Promise<void> {
    const { answer, clock, answerMs } = this.#options
    const { socket } = request
    const body = await readBody(request)
    if (body === 'broken' || socket.destroyed) return void socket.destroy()
    if (body === 'too-large') return respond(response, 413, `the request body exceeds ${bodyBytesMax} bytes\n`)
    if (this.#inFlight >= inFlightMax)
      return respond(response, 429, `${inFlightMax} requests are already in progress; try again\n`)
    this.#inFlight += 1
    begun()
    const abort = new AbortController()
    let timer: Timer = clock.after(answerMs, () => {
      respond(response, 408, 'the request timed out; try again\n')
      abort.abort()
      // Do not wait for a client that does not read the response.
      timer = clock.after(closeGraceMs, () => socket.destroy())
    })
    socket.once('close', () => {
      this.#inFlight -= 1
      timer.cancel()
      abort.abort()
    })
    const { remoteAddress: host = 'unknown', remotePort: port = 0 } = socket
    const { status, text } = await answer({
      body,
      from: formatAddress({ host, port }),
      isPlaintext: !('encrypted' in socket),
      signal: abort.signal,
    })
    return respond(response, status, text)
  }
}

export type PlainPostsOptions = {
  readonly path: string
  /** Must not reject. */
  readonly answer: AnswerPost
  /** Timeout from the end of the request body to the response. Before that, the handshake timeout applies. */
  readonly answerMs: number
  readonly clock: Clock
}

export type AnswerPost = (post: {
  readonly body: Uint8Array
  /** The client's `HOST:PORT`, for the log. */
  readonly from: string
  readonly isPlaintext: boolean
  /** Aborts when the client disconnects or the request times out. */
  readonly signal: AbortSignal
}) => Promise<{ readonly status: number; readonly text: string }>

const bodyBytesMax = 16 * 1024
const inFlightMax = 8
const closeGraceMs = 1000

/** Stops reading at the size limit. */
function readBody(request: IncomingMessage): Promise<Uint8Array | 'too-large' | 'broken'> {
  return new Promise((resolve) => {
    const parts: Buffer[] = []
    let length = 0
    request.on('data', (part: Buffer) => {
      length += part.length
      if (length <= bodyBytesMax) return void parts.push(part)
      request.pause()
      return resolve('too-large')
    })
    request.once('end', () => resolve(new Uint8Array(Buffer.concat(parts))))
    request.once('close', () => resolve('broken'))
  })
}

/** Responds and closes the connection. */
function respond(response: ServerResponse, status: number, text: string): void {
  if (response.headersSent || response.destroyed) return
  response.writeHead(status, {
    connection: 'close',
    'content-type': text.startsWith('{') ? 'application/json' : 'text/plain',
    'content-length': Buffer.byteLength(text),
  })
  response.end(text)
}
