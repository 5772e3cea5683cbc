import { Backoff } from '../../../std/backoff.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import type { Random } from '../../../std/random.ts'
import { notificationText, rpcCodes } from '../../protocol/json-rpc.ts'
import { acknowledgedMethod, listenMethod, textAt } from '../../protocol/modern.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { LinkEvents } from '../connection/link.ts'
import type { InternalRequests } from './own-requests.ts'
import { errorStatusIn } from '../connection/unanswered.ts'

/**
 * Keeps one `subscriptions/listen` stream open to a modern server. A stream's filter is fixed, so a change of
 * subscriptions opens a new stream, and the old one stays until the new one is acknowledged.
 */
export class ServerListener {
  readonly #options: ListenerOptions
  readonly #backoff: Backoff
  readonly #uris = new Set<string>()
  /** Callers whose change is not part of any stream yet. They get the acknowledged URIs. */
  #waiting: ((uris: readonly unknown[]) => void)[] = []
  #cancelCurrent: (() => void) | null = null
  #isOpening = false
  #hasGap = false
  #timer: Timer | null = null
  #isClosed = false

  constructor(options: ListenerOptions) {
    const { listenDelayMinMs: minMs, restartDelayMaxMs: maxMs } = options.limits
    this.#options = options
    this.#backoff = new Backoff({ minMs, maxMs }, options.random)
  }

  /** Resolves with whether the server accepted the subscription. */
  async subscribe(uri: string): Promise<boolean> {
    this.#uris.add(uri)
    const isAccepted = (await this.refresh()).includes(uri)
    if (!isAccepted) this.#uris.delete(uri)
    return isAccepted
  }

  unsubscribe(uri: string): void {
    if (this.#uris.delete(uri)) void this.refresh()
  }

  refresh(): Promise<readonly unknown[]> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve)
      if (!this.#isOpening) this.#open()
    })
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  #open(): void {
    const { requests, events, clock, limits } = this.#options
    const notifications = this.#filter()
    const waiting = this.#waiting.splice(0)
    const openedAt = clock.monotonic()
    const settle = (uris: unknown): void => {
      this.#timer?.cancel()
      this.#isOpening = false
      for (const resolve of waiting) resolve(Array.isArray(uris) ? uris : [])
      if (this.#waiting.length > 0) this.#open()
    }
    if (this.#isClosed || Object.keys(notifications).length === 0) {
      this.#cancelCurrent?.()
      return settle([])
    }
    const lost = (mayRetry: boolean, requestedMs = 0): void => {
      cancel()
      this.#hasGap = true
      if (this.#cancelCurrent !== cancel) settle([])
      if (clock.monotonic() - openedAt >= limits.restartDelayMaxMs) this.#backoff.reset()
      if (!mayRetry || this.#isOpening || this.#isClosed) return
      this.#timer?.cancel()
      this.#timer = clock.after(Math.max(requestedMs, this.#backoff.next()), () => this.#open())
    }
    const cancel = requests.start(listenMethod, toJsonText({ notifications }), {
      notified: (method, params) => {
        if (method !== acknowledgedMethod) return events.message(notificationText(method, params), null)
        if (this.#cancelCurrent === cancel) return
        this.#cancelCurrent?.()
        this.#cancelCurrent = cancel
        if (this.#hasGap) events.missed()
        this.#hasGap = false
        settle(JSON.parse(textAt(params, 'notifications', 'resourceSubscriptions') ?? '[]'))
      },
      ended: (outcome) =>
        lost(
          outcome.kind !== 'error' || errorCodeOf(outcome.error) !== rpcCodes.methodNotFound,
          errorStatusIn(outcome)?.retryAfterMs,
        ),
    })
    this.#isOpening = true
    this.#timer?.cancel()
    this.#timer = clock.after(acknowledgementMs, () => lost(true))
  }

  #filter(): Record<string, unknown> {
    const filter: Record<string, unknown> = this.#uris.size > 0 ? { resourceSubscriptions: [...this.#uris] } : {}
    for (const list of ['tools', 'prompts', 'resources'])
      if (jsonScalarAt(this.#options.discovery, 'capabilities', list, 'listChanged') === true)
        filter[`${list}ListChanged`] = true
    return filter
  }
}

const acknowledgementMs = 10_000

type ListenerOptions = {
  readonly requests: InternalRequests
  /** The result of `server/discover`. */
  readonly discovery: JsonText
  readonly events: Pick<LinkEvents, 'message' | 'missed'>
  readonly clock: Clock
  readonly random: Random
  readonly limits: UpstreamLimits
}
