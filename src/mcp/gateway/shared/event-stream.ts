import type { ServerResponse } from 'node:http'
import type { Flow } from '../../calls/call.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonLine } from '../../../std/json/json-text.ts'
import type { GatewayLimits } from './limits.ts'
import type { LargeJson } from '../../../std/json/large-json.ts'
import { writeCharged, type Content } from '../../../net/flow/response-writer.ts'

/**
 * One Server-Sent Events response. It sends its headers immediately and keep-alive comments when idle. For a slow
 * client, it pauses the calls that fill it and bounds what is buffered. Event ids are opaque to it.
 */
export type EventStreamOptions = {
  readonly res: ServerResponse
  readonly clock: Clock
  readonly limits: StreamLimits
  readonly headers?: Readonly<Record<string, string>>
  /** Called when the stream is closed because the client does not read. */
  overflowed(): void
}

export type StreamLimits = Pick<GatewayLimits, 'keepAliveMs' | 'streamHoldBytes' | 'streamBytesMax' | 'streamStalledMs'>

export class EventStream {
  readonly #options: EventStreamOptions
  #timer: Timer
  #open = true
  /** The flows paused until the client has read the buffer. At most one per call on this stream. */
  readonly #held = new Set<Flow>()
  /** Whether the buffer exceeds its limit. `new`: it happened in this tick, so nothing could be flushed yet. */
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

  /** `id` is null for an event that cannot be resumed from. */
  send(message: string | LargeJson, id: string | null = null): void {
    const head = `event: message\n${id === null ? '' : `id: ${id}\n`}data: `
    if (typeof message === 'string') this.#sendEvent(`${head}${jsonLine(message)}\n\n`)
    else this.#sendEvent([head, ...message.linePieces(), '\n\n'])
  }

  /** Sends an event without data, so that the client can resume before its first message. */
  prime(id: string): void {
    this.#sendEvent(`id: ${id}\ndata: \n\n`)
  }

  /**
   * Like `prime`, for revisions that do not support events without data. Their clients skip events of other types, and
   * those that ignore the type see an unknown notification.
   */
  primeOlder(id: string): void {
    this.#sendEvent(`event: position\nid: ${id}\ndata: {"jsonrpc":"2.0","method":"notifications/position"}\n\n`)
  }

  /** Sets the client's reconnection delay. */
  retry(ms: number): void {
    this.#sendEvent(`retry: ${ms}\n\n`)
  }

  /** Sends an event of a type other than `message`. `data` must be one line. */
  sendAs(type: string, data: string): void {
    this.#sendEvent(`event: ${type}\ndata: ${data}\n\n`)
  }

  /** Call it after each message of a call. Pauses the call's flow if the buffer is full. */
  pace(flow: Flow): void {
    const { res, limits } = this.#options
    if (!this.#open || res.writableLength <= limits.streamHoldBytes || this.#held.has(flow)) return
    // A pipelined response waits behind another one, which may never end.
    if (res.socket === null) return this.#cutOff()
    // Use the socket's timeout, because the socket knows whether the client is making progress.
    if (this.#held.size === 0) res.setTimeout(limits.streamStalledMs)
    this.#held.add(flow)
    flow.hold()
  }

  end(): void {
    if (!this.#open) return
    this.#close()
    this.#options.res.end()
  }

  #sendEvent(text: Content): void {
    if (!this.#open || !this.#write(text)) return
    this.#timer.cancel()
    this.#timer = this.#armKeepAlive()
  }

  /**
   * Returns false if the client was disconnected for not reading. Writes within one tick may exceed the limit.
   * Otherwise a large message, or the replay to a resuming client, would be cut off on every attempt.
   */
  #write(text: Content): boolean {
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
    writeCharged(res, text)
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
      // Buffered data already serves as a keep-alive.
      if (res.writableLength === 0) res.write(': keep-alive\n\n')
      this.#timer = this.#armKeepAlive()
    })
  }
}
