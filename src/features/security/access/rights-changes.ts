import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { atWallTime } from '../../../std/wall-timer.ts'
import type { authorizationState } from '../authorization-server/state.ts'
import type { PolicyStore } from './policy-store.ts'

/**
 * Announces each moment at which somebody's rights may have ended on this node: the access rules have changed, a grant
 * is gone, or a key has expired. Whatever holds an authorized call or stream then checks it again.
 */
export class RightsChanges {
  readonly #policies: PolicyStore
  readonly #clock: Clock
  readonly #listeners = new Set<() => void>()
  readonly #unwatch: (() => void)[]
  #expiry: Timer | null = null

  constructor(policies: PolicyStore, authorization: ModuleHandle<typeof authorizationState>, clock: Clock) {
    this.#policies = policies
    this.#clock = clock
    this.#unwatch = [
      policies.onChanged(() => this.#announce()),
      authorization.watch(({ keys, restored }) => {
        if (restored || [...keys.grants].some((id) => !authorization.tables.grants.has(id))) this.#announce()
      }),
    ]
    this.#awaitExpiry()
  }

  /** Returns a function that unsubscribes. */
  readonly onChanged = (listener: () => void): (() => void) => {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  stop(): void {
    for (const unwatch of this.#unwatch) unwatch()
    this.#expiry?.cancel()
  }

  #announce(): void {
    this.#awaitExpiry()
    for (const listener of this.#listeners) listener()
  }

  #awaitExpiry(): void {
    const { validUntil } = this.#policies.current
    this.#expiry?.cancel()
    this.#expiry = validUntil === Infinity ? null : atWallTime(this.#clock, validUntil, () => this.#announce())
  }
}
