import type { Caller } from '../calls/call.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import type { NodeId } from '../../model/ids.ts'

/**
 * Bounded waits for the link to a node, which may be dead. Time is counted in ticks, and the limit is reevaluated on
 * each. After a pause of this process, pending I/O is therefore handled before a wait can time out.
 */
export class LinkWaits {
  readonly #options: LinkWaitsOptions
  readonly #waits = new Map<NodeId, Set<() => void>>()
  #isStopped = false

  constructor(options: LinkWaitsOptions) {
    this.#options = options
  }

  /** Ends the waits for this peer. */
  opened(peer: NodeId): void {
    const waits = this.#waits.get(peer)
    this.#waits.delete(peer)
    for (const end of waits ?? []) end()
  }

  stop(): void {
    this.#isStopped = true
    for (const node of this.#waits.keys()) this.opened(node)
  }

  /** Resolves when the link opens, the limit expires, the caller cancels or detaches, or `stop` is called. */
  wait(node: NodeId, caller: CallerSignals | null, limitMs = () => this.#options.linkWaitMs(node)): Promise<void> {
    const { cancelled, left } = caller ?? { cancelled: null, left: null }
    if (this.#isStopped || cancelled?.aborted === true || left?.aborted === true) return Promise.resolve()
    return new Promise((resolve) => {
      const waits = this.#waits.get(node) ?? new Set()
      const end = (): void => {
        timer?.cancel()
        cancelled?.removeEventListener('abort', end)
        left?.removeEventListener('abort', end)
        waits.delete(end)
        if (waits.size === 0 && this.#waits.get(node) === waits) this.#waits.delete(node)
        resolve()
      }
      let waitedMs = 0
      let timer: Timer | null = null
      const tick = (): void => {
        const ms = Math.min(tickMs, limitMs() - waitedMs)
        if (ms <= 0) return end()
        timer = this.#options.clock.after(ms, () => {
          waitedMs += ms
          tick()
        })
      }
      cancelled?.addEventListener('abort', end)
      left?.addEventListener('abort', end)
      this.#waits.set(node, waits.add(end))
      tick()
    })
  }
}

type CallerSignals = Pick<Caller, 'cancelled' | 'left'>

export type LinkWaitsOptions = {
  readonly clock: Pick<Clock, 'after'>
  /** The current limit, given what is known about the node. After it, a call's outcome is unknown. */
  readonly linkWaitMs: (node: NodeId) => number
}

const tickMs = 100
