/**
 * A stateless client hears of list changes on a listen stream, which may be on any node. The catalog announces changes
 * to the shared listings. This class announces those of one user's own process to that user's streams.
 *
 * The node does not know what such a client has listed, so it passes on what the process says, as a direct connection
 * would. Changes that come in a burst are announced together.
 */
import type { Clock, Timer } from '../../../std/clock.ts'
import type { UpstreamLimits } from '../limits.ts'
import { capabilityOf, type ListKind } from './listings.ts'

export type StreamListingsOptions = {
  readonly clock: Clock
  readonly limits: UpstreamLimits
  /** Gets the capabilities of the lists, such as `tools`. */
  announce(lists: readonly string[]): void
}

export class StreamListings {
  readonly #options: StreamListingsOptions
  readonly #changed = new Set<string>()
  #timer: Timer | null = null
  #hasEndedCall = false
  #isStopped = false

  constructor(options: StreamListingsOptions) {
    this.#options = options
  }

  changed(kinds: readonly ListKind[]): void {
    for (const kind of kinds) this.#changed.add(capabilityOf(kind))
    this.#schedule()
  }

  /**
   * A list request finds the process by its user's pin, which only the first result sets. A client that was told earlier
   * may have got the shared list, so it is told again.
   */
  callEnded(): void {
    if (this.#hasEndedCall) return
    this.#hasEndedCall = true
    this.#timer?.cancel()
    this.#timer = null
    this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #schedule(): void {
    if (this.#isStopped || this.#timer !== null || this.#changed.size === 0) return
    const { clock, limits } = this.#options
    this.#timer = clock.after(limits.relistDelayMs, () => {
      this.#timer = null
      this.#options.announce([...this.#changed])
      if (this.#hasEndedCall) this.#changed.clear()
    })
  }
}
