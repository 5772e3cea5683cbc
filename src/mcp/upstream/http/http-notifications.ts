import type { Log } from '../../../std/log/log.ts'
import { isTransient, type ExchangeEnd } from './http-exchange.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { LinkEvents } from '../connection/link.ts'
import { RepeatDelays } from '../connection/repeat-delays.ts'
import type { Random } from '../../../std/random.ts'

/**
 * Posts notifications and responses to one HTTP server with limited concurrency. Excess notifications are dropped.
 * Responses never are, because the server waits for them: they are queued and retried, and the link ends if they cannot
 * be delivered. A notification waits briefly for the one before it, which it could otherwise overtake on another
 * connection.
 */
export type HttpNotificationsOptions = {
  readonly limits: UpstreamLimits
  readonly log: Log
  readonly random: Random
  readonly putOff: LinkEvents['putOff']
  /** Resolves with null on timeout. */
  readonly post: (text: string) => Promise<ExchangeEnd | null>
  readonly pause: (ms: number) => Promise<void>
  /** Ends the link, because a response cannot be delivered. `reason` is one clause. */
  readonly failed: (reason: string) => void
}

export class HttpNotifications {
  readonly #options: HttpNotificationsOptions
  /** Queued responses. */
  #waiting: string[] = []
  #waitingBytes = 0
  #inFlight = 0
  /** The delivery of the latest notification, until it ends. */
  #latest: Promise<void> | null = null
  #isClosed = false
  /** Ends the waits, because a closed link cancels its timers. */
  readonly #closed = Promise.withResolvers<void>()

  constructor(options: HttpNotificationsOptions) {
    this.#options = options
  }

  async notify(text: string): Promise<void> {
    if (this.#isClosed) return
    if (this.#isFull) {
      this.#options.log.warn('upstream-message-dropped', { reason: 'too many messages are in flight' })
      return
    }
    this.#inFlight += 1
    const delivery = this.#postAfter(this.#latest, text)
    this.#latest = delivery
    await delivery
    if (this.#latest === delivery) this.#latest = null
    this.#freed()
  }

  answer(text: string): void {
    if (this.#isClosed) return
    if (!this.#isFull) {
      void this.#deliver(text)
      return
    }
    const bytes = Buffer.byteLength(text)
    if (this.#waiting.length > 0 && this.#waitingBytes + bytes > this.#options.limits.answersWaitingBytesMax) {
      this.#lost('does not accept responses to its requests')
      return
    }
    this.#waiting.push(text)
    this.#waitingBytes += bytes
  }

  close(): void {
    this.#isClosed = true
    this.#closed.resolve()
    this.#waiting = []
    this.#waitingBytes = 0
  }

  get #isFull(): boolean {
    return this.#inFlight >= this.#options.limits.notificationsInFlightMax
  }

  async #postAfter(previous: Promise<void> | null, text: string): Promise<void> {
    const { limits, pause } = this.#options
    if (previous !== null) await Promise.race([previous, pause(limits.notificationOrderMs)])
    await this.#post(text)
  }

  /** Repeats the message while the server asks to wait. */
  async #post(text: string): Promise<ExchangeEnd | null> {
    const { post, pause, random, putOff } = this.#options
    const delays = new RepeatDelays(random, putOff)
    while (!this.#isClosed) {
      const end = await post(text)
      const delayMs = end?.kind === 'refused' ? delays.next(end) : null
      if (delayMs === null) return end
      await Promise.race([pause(delayMs), this.#closed.promise])
    }
    return null
  }

  async #deliver(text: string): Promise<void> {
    const { limits, log, pause } = this.#options
    this.#inFlight += 1
    for (let attempt = 1; ; attempt += 1) {
      const delivery = deliveryOf(await this.#post(text))
      if (this.#isClosed) return
      if (delivery === 'refused') log.warn('upstream-answer-refused')
      if (delivery !== 'lost') break
      if (attempt === limits.answerTriesMax) {
        this.#lost('did not receive the response to its request')
        break
      }
      // Retrying is safe: a server that already got the response no longer has the request pending.
      await pause(limits.resumeDelayMs)
    }
    this.#freed()
  }

  /** Also logs the loss, because a link that has already ended would not report it. */
  #lost(reason: string): void {
    this.#options.log.warn('upstream-answer-lost', { reason })
    this.#options.failed(reason)
  }

  #freed(): void {
    this.#inFlight -= 1
    const next = this.#waiting.shift()
    if (next === undefined) return
    this.#waitingBytes -= Buffer.byteLength(next)
    void this.#deliver(next)
  }
}

function deliveryOf(end: ExchangeEnd | null): 'taken' | 'refused' | 'lost' {
  if (end?.kind === 'refused') return isTransient(end.status) ? 'lost' : 'refused'
  // The response body is ignored. Even an oversized one proves that the server accepted the message.
  return end?.kind === 'done' || end?.kind === 'too-large' ? 'taken' : 'lost'
}
