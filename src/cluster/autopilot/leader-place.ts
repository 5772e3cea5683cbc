/**
 * Decides when another voter should lead. Every write waits for a round trip from the leader to a majority of the
 * voters, so a leader that is far from the others slows down the whole cluster. A move interrupts writes briefly, so
 * it needs a clear gain that has lasted.
 */
import { nearMs, type Distances } from '../../model/cluster/distance.ts'
import type { NodeId } from '../../model/ids.ts'
import { observationGapMsMax } from './limits.ts'

export type PlaceObservation = {
  /** Monotonic time. */
  readonly nowMs: number
  readonly leader: NodeId
  readonly voters: readonly NodeId[]
  /** The voters that answer the leader, and the leader. */
  readonly active: readonly NodeId[]
  /** The voters that are fit to lead. */
  readonly candidates: readonly NodeId[]
  readonly distances: Pick<Distances, 'between'>
}

export type BetterLeader = { readonly node: NodeId; readonly gainMs: number }

/** Another voter must have been at least `nearMs` nearer to a majority for this long. */
export const nearerForMs = 60_000
export const betweenMovesMs = 600_000

export class LeaderPlace {
  #nearerSince: ReadonlyMap<NodeId, number> = new Map()
  #observedAtMs = -Infinity

  /** The nearest of the voters that have been nearer for long enough, or null. */
  observe(observation: PlaceObservation): BetterLeader | null {
    const { nowMs, leader, candidates } = observation
    if (nowMs - this.#observedAtMs > observationGapMsMax) this.reset()
    this.#observedAtMs = nowMs
    const ownMs = majorityMs(leader, observation)
    const nearer = (ownMs === Infinity ? [] : candidates)
      .map((node) => ({ node, gainMs: ownMs - majorityMs(node, observation) }))
      .filter(({ gainMs }) => gainMs >= nearMs)
      .sort((a, b) => b.gainMs - a.gainMs)
    const sinceOf = (node: NodeId): number => this.#nearerSince.get(node) ?? nowMs
    this.#nearerSince = new Map(nearer.map(({ node }) => [node, sinceOf(node)]))
    return nearer.find(({ node }) => nowMs - sinceOf(node) >= nearerForMs) ?? null
  }

  /** Call when this node does not lead, or the voters are changing. */
  reset(): void {
    this.#nearerSince = new Map()
  }
}

/** The round trip in which the node reaches a majority, itself included. Infinity if that is not known. */
function majorityMs(node: NodeId, { voters, active, distances }: PlaceObservation): number {
  const roundTrips = active.map((other) => distances.between(node, other) ?? Infinity).sort((a, b) => a - b)
  return roundTrips[Math.floor(voters.length / 2)] ?? Infinity
}
