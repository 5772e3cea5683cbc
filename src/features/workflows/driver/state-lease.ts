/**
 * Bounds how stale this node's state can be. A node that was frozen finds old requests in its buffers before it finds
 * the log entries that supersede them, so it must not act on a request until it has caught up.
 */
import { Freshness } from '../../../state/freshness.ts'
import type { RuntimeOptions } from './options.ts'

/** Well below the time after which an owner gives up on an unreachable node. */
const leaseMs = 500
/** A freeze can make one barrier slow. If several in a row are, the cluster is slow, and steps must still run. */
const barriersMax = 3

type Options = Pick<RuntimeOptions, 'state' | 'clock'>

export class StateLease {
  readonly #state: Options['state']
  readonly #freshness: Freshness
  #renewing: Promise<void> | undefined

  constructor({ state, clock }: Options) {
    this.#state = state
    this.#freshness = new Freshness(clock)
  }

  get isFresh(): boolean {
    return this.#freshness.ageMs < leaseMs
  }

  /** Resolves once this node has applied everything that was committed `leaseMs` ago. Rejects without a quorum. */
  async renew(): Promise<void> {
    for (let count = 0; count < barriersMax && !this.isFresh; count++)
      await (this.#renewing ??= this.#freshness
        .confirm(() => this.#state.barrier())
        .finally(() => (this.#renewing = undefined)))
  }
}
