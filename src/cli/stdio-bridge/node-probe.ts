/**
 * Asks one node whether it is ready, at little cost to a node that is overloaded. There is one request at a time, and
 * it is not aborted when its asker stops waiting: that would close its connection, and the next probe would add another
 * one to the node's backlog.
 */
import { pause } from '../../std/pause.ts'

export class NodeProbe {
  readonly #ask: () => Promise<boolean>
  #pending: Promise<boolean> | null = null
  #askedAtMs = 0

  constructor(ask: () => Promise<boolean>) {
    this.#ask = ask
  }

  /** When the unanswered request was made. Infinity if there is none. */
  get pendingSinceMs(): number {
    return this.#pending === null ? Infinity : this.#askedAtMs
  }

  isReady(): Promise<boolean> {
    if (this.#pending === null) this.#askedAtMs = performance.now()
    return (this.#pending ??= this.#ask().finally(() => (this.#pending = null)))
  }

  async isReadyWithin(limitMs: number): Promise<boolean> {
    const answered = new AbortController()
    const answer = await Promise.race([this.isReady(), pause(limitMs, { signal: answered.signal })])
    answered.abort()
    return answer === true
  }
}
