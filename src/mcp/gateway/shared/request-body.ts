import type { IncomingMessage } from 'node:http'
import type { Clock, Timer } from '../../../std/clock.ts'
import { ChunkBuffer } from '../../../std/chunk-buffer.ts'
import { TurnEnd } from '../../../std/turn-end.ts'
import type { GatewayLimits } from './limits.ts'
import { Budget } from '../../../std/budget.ts'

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

/** A body that grows by this much within its timeout gets that time again. */
const progressBytesMin = 256 * 1024

export class BodyReader {
  readonly #clock: Clock
  readonly #limits: Pick<GatewayLimits, 'bodyBytesMax' | 'bodyTimeoutMs' | 'bodiesBytesMax'>
  readonly #turnEnd = new TurnEnd()
  readonly #held: Budget

  constructor(clock: Clock, limits: Pick<GatewayLimits, 'bodyBytesMax' | 'bodyTimeoutMs' | 'bodiesBytesMax'>) {
    this.#clock = clock
    this.#limits = limits
    this.#held = new Budget(limits.bodiesBytesMax)
  }

  /** Accounts for a body that arrived another way. Returns its release function, or null if the limit is reached. */
  hold(holder: string, bytes: number): (() => void) | null {
    if (!this.#held.admits(holder, bytes)) return null
    this.#held.charge(holder, bytes)
    return () => this.#held.release(holder, bytes)
  }

  /** Requests that arrive whole in one event loop tick continue as a batch, and need no timer. */
  async read(req: IncomingMessage, holder: string): Promise<Body> {
    const { bodyBytesMax, bodyTimeoutMs } = this.#limits
    const result = Promise.withResolvers<Body>()
    const buffer = new ChunkBuffer()
    let bytes = 0
    let settled = false
    const release = (): void => this.#held.release(holder, bytes)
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
      const isAdmitted = this.#held.admits(holder, chunk.length)
      this.#held.charge(holder, chunk.length)
      buffer.add(chunk)
      if (bytes > bodyBytesMax) settle({ kind: 'too-large' })
      else if (!isAdmitted) settle({ kind: 'overloaded' })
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
    // The listener's own limit for a whole request ends a body that keeps flowing.
    const awaitProgress = (fromBytes: number): void => {
      timer = this.#clock.after(bodyTimeoutMs, () => {
        if (settled) req.destroy()
        else if (bytes - fromBytes >= progressBytesMin) awaitProgress(bytes)
        else settle({ kind: 'too-slow' })
      })
    }
    if (isReading) awaitProgress(bytes)
    return result.promise
  }
}
