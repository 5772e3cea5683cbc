import type { IncomingMessage } from 'node:http'
import type { Clock, Timer } from '../../../std/clock.ts'
import { deferred } from '../../../std/deferred.ts'
import { ChunkBuffer } from '../../../std/chunk-buffer.ts'
import { TurnEnd } from '../../../std/turn-end.ts'
import type { GatewayLimits } from './limits.ts'

/**
 * Request bodies are limited in size, in time and in their combined size. An oversized body is still read and discarded
 * until the timeout, because a client that is still sending would miss a response followed by a closed socket.
 */
export type Body =
  /** Counts toward the combined limit until `release`. Call it once, when nothing derived from the bytes is in use. */
  | { readonly kind: 'bytes'; readonly bytes: Buffer; release(): void }
  | { readonly kind: 'too-large' | 'too-slow' | 'overloaded' }
  /** The client disconnected before the end of the body, so no response is needed. */
  | { readonly kind: 'cut' }

export class BodyReader {
  readonly #clock: Clock
  readonly #limits: Pick<GatewayLimits, 'bodyBytesMax' | 'bodyTimeoutMs' | 'bodiesBytesMax'>
  readonly #turnEnd = new TurnEnd()
  #bytesHeld = 0

  constructor(clock: Clock, limits: Pick<GatewayLimits, 'bodyBytesMax' | 'bodyTimeoutMs' | 'bodiesBytesMax'>) {
    this.#clock = clock
    this.#limits = limits
  }

  /** Accounts for a body that arrived another way. Returns its release function, or null if the limit is reached. */
  hold(bytes: number): (() => void) | null {
    if (this.#bytesHeld + bytes > this.#limits.bodiesBytesMax) return null
    this.#bytesHeld += bytes
    return () => {
      this.#bytesHeld -= bytes
    }
  }

  /** Requests that arrive whole in one turn of the event loop continue as a batch, and need no timer. */
  async read(req: IncomingMessage): Promise<Body> {
    const { bodyBytesMax, bodiesBytesMax, bodyTimeoutMs } = this.#limits
    const result = deferred<Body>()
    const buffer = new ChunkBuffer()
    let bytes = 0
    let settled = false
    const release = (): void => {
      this.#bytesHeld -= bytes
    }
    const settle = (body: Body): void => {
      if (settled) return
      settled = true
      if (body.kind !== 'bytes') release()
      buffer.clear()
      result.resolve(body)
    }
    let timer: Timer | null = null
    req.on('data', (chunk: Buffer) => {
      if (settled) return
      bytes += chunk.length
      this.#bytesHeld += chunk.length
      buffer.add(chunk)
      if (bytes > bodyBytesMax) settle({ kind: 'too-large' })
      else if (this.#bytesHeld > bodiesBytesMax) settle({ kind: 'overloaded' })
    })
    let isReading = true
    const finish = (body: Body): void => {
      isReading = false
      timer?.cancel()
      settle(body)
    }
    req.on('end', () => finish({ kind: 'bytes', bytes: buffer.take(), release }))
    req.on('close', () => finish({ kind: 'cut' }))
    if (Number(req.headers['content-length'] ?? 0) > bodyBytesMax) settle({ kind: 'too-large' })
    await this.#turnEnd.wait()
    if (isReading)
      timer = this.#clock.after(bodyTimeoutMs, () => {
        if (settled) req.destroy()
        else settle({ kind: 'too-slow' })
      })
    return result.promise
  }
}
