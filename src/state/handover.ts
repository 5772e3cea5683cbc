/**
 * Tells whether the lead is passing to another node, as in a drain or an upgrade. That takes only a moment, so reads and
 * writes wait for the new leader.
 *
 * The sign is a term that rises while this node still knows a leader. If a leader fails, or the cluster loses its
 * quorum, a node loses its leader first, and pre-vote keeps the term. Requests then fail at once.
 */
import type { Term } from '../cluster/raft/entry.ts'
import type { NodeId } from '../model/ids.ts'
import type { Clock } from '../std/clock.ts'

/** The longest time for which a request waits for a new leader. */
export const handoverWaitMs = 3000
/** How often a waiting request is tried again. */
export const handoverRetryMs = 25

export type Leadership = { readonly term: Term; readonly leader: NodeId | null }

export class Handover {
  readonly #clock: Pick<Clock, 'monotonic'>
  #latest: Leadership = { term: 0, leader: null }
  #beganAtMs = -Infinity

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock
  }

  get isRecent(): boolean {
    return this.#clock.monotonic() - this.#beganAtMs < handoverWaitMs
  }

  observe({ term, leader }: Leadership): void {
    if (this.#latest.leader !== null && term > this.#latest.term) this.#beganAtMs = this.#clock.monotonic()
    this.#latest = { term, leader }
  }
}
