/**
 * Bounds how stale this node's state can be. A node that was frozen finds old requests in its buffers before it finds the log
 * entries that supersede them, so it must not act on a request until it has caught up.
 */
import type { RuntimeOptions } from './options.ts'

/** Well below the time after which an owner gives up on an unreachable node. */
const leaseMs = 500
/** A freeze can make one barrier slow. If several in a row are, the cluster is slow, and steps must still run. */
const barriersMax = 3

type Options = Pick<RuntimeOptions, 'state' | 'clock'>

export class StateLease {
  readonly #options: Options
  /** When the latest completed barrier began. The monotonic clock may stand still while a machine is suspended. */
  #since = { monotonic: -Infinity, wall: -Infinity }
  #renewing: Promise<void> | undefined

  constructor(options: Options) {
    this.#options = options
  }

  get isFresh(): boolean {
    const { clock } = this.#options
    return Math.max(clock.monotonic() - this.#since.monotonic, clock.now() - this.#since.wall) < leaseMs
  }

  /** Resolves once this node has applied everything that was committed `leaseMs` ago. Rejects without a quorum. */
  async renew(): Promise<void> {
    for (let count = 0; count < barriersMax && !this.isFresh; count++)
      await (this.#renewing ??= this.#passBarrier().finally(() => (this.#renewing = undefined)))
  }

  async #passBarrier(): Promise<void> {
    const { clock, state } = this.#options
    const since = { monotonic: clock.monotonic(), wall: clock.now() }
    await state.barrier()
    this.#since = since
  }
}
