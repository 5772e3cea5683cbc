/** Decides when an unused server sleeps. */
import type { Clock, Timer } from '../../../std/clock.ts'
import { isBound } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { resultTypeOf } from '../../protocol/modern.ts'
import { isPassive } from './passive-calls.ts'

export type IdleTimerOptions = {
  readonly idleMs: number
  /** How long work that outlives its call, such as a task, keeps the server awake. */
  readonly unfinishedMs: number
  /** Returns false if the server cannot sleep now. */
  readonly sleep: () => boolean
  readonly clock: Clock
}

/** Puts a server to sleep once it has had no call for `idleMs`. */
export class IdleTimer {
  readonly #options: IdleTimerOptions
  #dueAt = 0
  #timer: Timer | null = null
  #isStopped = false

  constructor(options: IdleTimerOptions) {
    this.#options = options
  }

  /** The server has started or woken, or a call has ended. */
  touch(forMs = this.#options.idleMs): void {
    this.#dueAt = Math.max(this.#dueAt, this.#options.clock.monotonic() + forMs)
    if (this.#timer === null) this.#checkAfter(forMs)
  }

  callEnded(call: Call, outcome: Outcome): void {
    if (isPassive(call)) return
    const { idleMs, unfinishedMs } = this.#options
    this.touch(isUnfinished(call, outcome) ? Math.max(idleMs, unfinishedMs) : idleMs)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #checkAfter(delayMs: number): void {
    if (this.#isStopped) return
    const { clock, sleep } = this.#options
    this.#timer = clock.after(delayMs, () => {
      this.#timer = null
      const leftMs = this.#dueAt - clock.monotonic()
      if (leftMs > 0) this.#checkAfter(leftMs)
      else if (!sleep()) this.#checkAfter(retryMs)
    })
  }
}

const retryMs = 500

/** The call has started a task, or the server has asked for input. */
function isUnfinished(call: Call, outcome: Outcome): boolean {
  if (outcome.kind !== 'result' || call.method !== 'tools/call') return false
  return isBound(call) || resultTypeOf(outcome.result) !== 'complete'
}
