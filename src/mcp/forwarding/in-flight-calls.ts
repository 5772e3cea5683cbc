import { ChurningMap } from '../../std/churning-map.ts'
import type { CallId } from '../../model/ids.ts'

/** The calls in flight with one peer in one direction, limited by count and by the size of their start frames. */
export class InFlightCalls<T> {
  readonly #limits: CallLimits
  readonly #calls = new ChurningMap<CallId, { readonly call: T; readonly bytes: number }>()
  #bytes = 0

  constructor(limits: CallLimits) {
    this.#limits = limits
  }

  get(id: CallId): T | undefined {
    return this.#calls.get(id)?.call
  }

  add(id: CallId, call: T, bytes: number): void {
    this.#calls.set(id, { call, bytes })
    this.#bytes += bytes
  }

  delete(id: CallId): void {
    this.#bytes -= this.#calls.get(id)?.bytes ?? 0
    this.#calls.delete(id)
  }

  entries(): [CallId, T][] {
    return [...this.#calls.entries()].map(([id, { call }]) => [id, call])
  }

  all(): T[] {
    return [...this.#calls.values()].map(({ call }) => call)
  }

  /**
   * Describes the limit that another call of this size would exceed, or returns null. A lone call may have any size.
   */
  limitReached(bytes: number): string | null {
    const { callsPerPeerMax, callBytesPerPeerMax } = this.#limits
    if (this.#calls.size >= callsPerPeerMax) return `${callsPerPeerMax} calls`
    if (this.#calls.size > 0 && this.#bytes + bytes > callBytesPerPeerMax)
      return `${callBytesPerPeerMax} bytes of calls`
    return null
  }
}

/** The limits apply per peer and per direction. */
export type CallLimits = {
  readonly callsPerPeerMax: number
  /** The total size of the calls' start frames, because their params stay in memory until they end. */
  readonly callBytesPerPeerMax: number
}
