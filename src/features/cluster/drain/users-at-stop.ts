/**
 * Lets a node that is stopping hand over the users who are at work, so that their calls need not wait for a new
 * process. Other nodes keep sending it those users' calls meanwhile. That ends after a third of the drain timeout,
 * which leaves the last calls time to finish.
 */
import type { Clock, Timer } from '../../../std/clock.ts'

export type UsersAtStopOptions = {
  readonly limitMs: number
  /** Begins or continues the moves. Returns whether any user still waits for one. */
  readonly handOver: () => boolean
  readonly onChange: (isHandingOver: boolean) => void
  readonly clock: Clock
}

export class UsersAtStop {
  isHandingOver = false
  readonly #options: UsersAtStopOptions
  #endsAt: number | null = null
  #timer: Timer | null = null

  constructor(options: UsersAtStopOptions) {
    this.#options = options
  }

  /** Only the first call has an effect. */
  begin(): void {
    if (this.#endsAt !== null) return
    this.#endsAt = this.#options.clock.monotonic() + this.#options.limitMs / 3
    this.#check(this.#endsAt)
  }

  close(): void {
    this.#endsAt = -Infinity
    this.#timer?.cancel()
  }

  #check(endsAt: number): void {
    const { handOver, onChange, clock } = this.#options
    const hasTime = clock.monotonic() < endsAt
    const isHandingOver = hasTime && handOver()
    if (hasTime) this.#timer = clock.after(checkEveryMs, () => this.#check(endsAt))
    if (isHandingOver === this.isHandingOver) return
    this.isHandingOver = isHandingOver
    onChange(isHandingOver)
  }
}

const checkEveryMs = 200
