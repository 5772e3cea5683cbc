import type { ServerResponse } from 'node:http'
import type { Flow } from '../../calls/call.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonLine } from '../../../std/json-text.ts'
import type { GatewayLimits } from './limits.ts'

/**
 * One Server-Sent-Events response: headers at once, a comment in silence, and for a client that does not read a hold on what
 * fills the stream and a bound on what may wait. What its events' ids mean is not its business.
 */
export type EventStreamOptions = {
  readonly res: ServerResponse
  readonly clock: Clock
  readonly limits: StreamLimits
  readonly headers?: Readonly<Record<string, string>>
  /** The client does not read: the stream was closed by us. */
  overflowed(): void
}

export type StreamLimits = Pick<GatewayLimits, 'keepAliveMs' | 'streamHoldBytes' | 'streamBytesMax' | 'streamStalledMs'>

export class EventStream {
  readonly #options: EventStreamOptions
  #timer: Timer
  #open = true
  /** Until the client has read what waits; as many as there are calls that the stream is for. */
  readonly #held = new Set<Flow>()
  /** More waits than may. `new`: nothing of it could leave yet. */
  #excess: 'none' | 'new' | 'old' = 'none'

  constructor(options: EventStreamOptions) {
    this.#options = options
    const { res } = options
    res.writeHead(200, {
      'Content-Type': 'text/event-stream',
      'Cache-Control': 'no-cache, no-transform',
      'X-Accel-Buffering': 'no',
      ...options.headers,
    })
    res.flushHeaders()
    res.once('close', () => this.#close())
    res.on('drain', () => this.#releaseHeld())
    res.on('timeout', () => this.#cutOff())
    this.#timer = this.#armKeepAlive()
  }

  /** `id`: null for an event that nothing can be resumed from. */
  send(message: string, id: string | null = null): void {
    this.#sendEvent(`event: message\n${id === null ? '' : `id: ${id}\n`}data: ${jsonLine(message)}\n\n`)
  }

  /** An event without data, from which the client can come back before it has been told anything. */
  prime(id: string): void {
    this.#sendEvent(`id: ${id}\ndata: \n\n`)
  }

  /**
   * The same for clients of revisions that know no event without data. They pass over events of another type than messages,
   * and those that look at no type find a notification in it that nobody knows.
   */
  primeOlder(id: string): void {
    this.#sendEvent(`event: position\nid: ${id}\ndata: {"jsonrpc":"2.0","method":"notifications/position"}\n\n`)
  }

  /** After how many ms a client that loses the stream is to come back. */
  retry(ms: number): void {
    this.#sendEvent(`retry: ${ms}\n\n`)
  }

  /** An event of another type than messages; `data` is one line. */
  sendAs(type: string, data: string): void {
    this.#sendEvent(`event: ${type}\ndata: ${data}\n\n`)
  }

  /** After each message of a call: holds its flow where that has filled the stream. */
  pace(flow: Flow): void {
    const { res, limits } = this.#options
    if (!this.#open || res.writableLength <= limits.streamHoldBytes || this.#held.has(flow)) return
    // The client is still to read another answer, which may have no end.
    if (res.socket === null) return this.#cutOff()
    // Of the socket, which knows whether anything of what waits was taken.
    if (this.#held.size === 0) res.setTimeout(limits.streamStalledMs)
    this.#held.add(flow)
    flow.hold()
  }

  end(): void {
    if (!this.#open) return
    this.#close()
    this.#options.res.end()
  }

  #sendEvent(text: string): void {
    if (!this.#open || !this.#write(text)) return
    this.#timer.cancel()
    this.#timer = this.#armKeepAlive()
  }

  /**
   * False when the client was cut off for not reading. What is written at once may be as large as it is: one message, or all that
   * a client missed that comes back, which would else be cut off before it has any of it, time and again.
   */
  #write(text: string): boolean {
    const { res, limits } = this.#options
    if (res.writableLength <= limits.streamBytesMax) this.#excess = 'none'
    else if (this.#excess === 'old') {
      this.#cutOff()
      return false
    } else if (this.#excess === 'none') {
      this.#excess = 'new'
      setImmediate(() => {
        if (this.#excess === 'new') this.#excess = 'old'
      })
    }
    res.write(text)
    return true
  }

  #cutOff(): void {
    this.#close()
    this.#options.res.destroy()
    this.#options.overflowed()
  }

  #close(): void {
    this.#open = false
    this.#timer.cancel()
    this.#releaseHeld()
  }

  #releaseHeld(): void {
    if (this.#held.size === 0) return
    this.#options.res.setTimeout(0)
    for (const flow of this.#held) flow.release()
    this.#held.clear()
  }

  #armKeepAlive(): Timer {
    const { res, clock, limits } = this.#options
    return clock.after(limits.keepAliveMs, () => {
      // To a client that has still to read, what waits says as much.
      if (res.writableLength === 0) res.write(': keep-alive\n\n')
      this.#timer = this.#armKeepAlive()
    })
  }
}
