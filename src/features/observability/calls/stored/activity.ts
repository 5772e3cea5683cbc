/**
 * Tells whether a crash could lose a call's record: the call is in flight, or has ended a moment ago. The store saves
 * `busyAt`, so that the next start can report a gap. An idle node writes nothing, and its crash causes no warning.
 */
import type { Clock, Timer } from '../../../../std/clock.ts'

const tickMs = 5000

export class Activity {
  /** A recent time at which the node had calls. Undefined while it is idle. */
  busyAt: number | undefined
  readonly #clock: Clock
  readonly #onChange: () => void
  #inFlight = 0
  #hasEndedSinceTick = false
  #isStopped = false
  #timer: Timer | undefined

  constructor(clock: Clock, onChange: () => void) {
    this.#clock = clock
    this.#onChange = onChange
  }

  callBegan(): void {
    this.#inFlight += 1
    if (this.busyAt === undefined && !this.#isStopped) this.#tick()
  }

  callEnded(): void {
    this.#inFlight -= 1
    this.#hasEndedSinceTick = true
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.busyAt = undefined
  }

  #tick(): void {
    const isBusy = this.#inFlight > 0 || this.#hasEndedSinceTick
    this.#hasEndedSinceTick = false
    this.busyAt = isBusy ? this.#clock.now() : undefined
    if (isBusy) this.#timer = this.#clock.after(tickMs, () => this.#tick())
    this.#onChange()
  }
}
