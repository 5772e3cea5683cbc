/**
 * The subset of AbortSignal that calls need. Every AbortSignal satisfies it. A listener added after the abort is not
 * called.
 */
export type Signal = {
  readonly aborted: boolean
  readonly reason: unknown
  addEventListener(type: 'abort', listener: () => void, options?: { readonly once: true }): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/**
 * A cheap replacement for AbortController on the call path, where one with a listener costs a hundred times more.
 * Listeners are held in an array because there is usually just one, and a Set would dominate the cost.
 */
export class LightSignal implements Signal {
  #aborted = false
  #reason: unknown = null
  /** In registration order. Never mutated in place. */
  #listeners: readonly (() => void)[] = none

  get aborted(): boolean {
    return this.#aborted
  }

  get reason(): unknown {
    return this.#reason
  }

  /** Only the first call has an effect. */
  abort(reason: unknown = null): void {
    if (this.#aborted) return
    this.#aborted = true
    this.#reason = reason
    // Skip a listener that an earlier one removed.
    for (const listener of this.#listeners) if (this.#listeners.includes(listener)) listener()
    this.#listeners = none
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    if (!this.#aborted && !this.#listeners.includes(listener))
      this.#listeners = this.#listeners.length === 0 ? [listener] : [...this.#listeners, listener]
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    if (this.#listeners.includes(listener))
      this.#listeners = this.#listeners.length === 1 ? none : this.#listeners.filter((each) => each !== listener)
  }
}

const none: readonly (() => void)[] = []
