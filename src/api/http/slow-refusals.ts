/**
 * Slows down a caller that goes on sending while its requests are refused. Reading and refusing a request costs about
 * two thirds of a small call, and a quick refusal frees the connection for the next one. A refusal that waits keeps the
 * connection busy at no cost.
 *
 * So each caller's refusals are paced. A few are sent at once, and a client that heeds them can turn to another node
 * without delay.
 */
import type { ServerResponse } from 'node:http'
import type { Clock } from '../../std/clock.ts'
import { ExpiringMap } from '../../std/expiring-map.ts'

const gapMs = 2
/** Waits are rounded down to this, so that many timers have the same duration, which Node.js handles faster. */
const stepMs = 200
/** Includes the request's time in the queue, so that the refusal arrives before the client gives up. */
const waitMsMax = 10_000
/** Each keeps its request in memory. Further refusals are sent at once. */
const waitingMax = 10_000
const callersMax = 1024

export class SlowRefusals {
  readonly #clock: Clock
  /** When each caller's next refusal is due. */
  readonly #dueAt: ExpiringMap<string, number>
  #waiting = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#dueAt = new ExpiringMap({ clock, max: callersMax, keptMs: waitMsMax })
  }

  /** `costMs` is how much longer the caller's next refusal waits. */
  send(caller: string, res: Pick<ServerResponse, 'once'>, refuse: () => void, queuedMs = 0, costMs = gapMs): void {
    const nowMs = this.#clock.monotonic()
    const dueInMs = Math.min(waitMsMax, Math.max(0, (this.#dueAt.get(caller) ?? 0) - nowMs))
    this.#dueAt.set(caller, nowMs + dueInMs + costMs)
    const waitMs = Math.min(dueInMs, waitMsMax - queuedMs)
    if (waitMs < stepMs || this.#waiting >= waitingMax) return refuse()
    this.#waiting += 1
    let isWaiting = true
    const end = (): void => {
      if (isWaiting) this.#waiting -= 1
      isWaiting = false
      timer.cancel()
    }
    const timer = this.#clock.after(waitMs - (waitMs % stepMs), () => {
      end()
      refuse()
    })
    res.once('close', end)
  }
}
