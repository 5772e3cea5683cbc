/** Which nodes can own runs, and how long the others have been out of reach. */
import { preferredNode } from '../../../mcp/routing/choose.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Incarnation } from '../state/records.ts'
import type { RuntimeOptions } from './options.ts'

/** An attempt counts as lost when its node has been unreachable for this long. */
export const lostAfterMs = 2000

export class Liveness {
  readonly #options: RuntimeOptions
  readonly #unreachableSince = new Map<NodeId, number>()

  constructor(options: RuntimeOptions) {
    this.#options = options
  }

  tick(): void {
    const { members, isReachable, clock } = this.#options
    for (const { node } of members()) {
      if (isReachable(node)) this.#unreachableSince.delete(node)
      else if (!this.#unreachableSince.has(node)) this.#unreachableSince.set(node, clock.monotonic())
    }
  }

  /** Call when the ticks stop, since nodes may come back unobserved. */
  reset(): void {
    this.#unreachableSince.clear()
  }

  unreachableMs(node: NodeId): number {
    const { members, clock } = this.#options
    if (!members().some((member) => member.node === node)) return Infinity
    const since = this.#unreachableSince.get(node)
    return since === undefined ? 0 : clock.monotonic() - since
  }

  mayOwnRuns(node: NodeId): boolean {
    const { isDraining, hasFullDisk } = this.#options
    return !isDraining(node) && hasFullDisk?.(node) !== true
  }

  /**
   * The run's home node, unless the preferred one is eligible. Null: no node is eligible now. The home is found with
   * the hash that also chooses a run's replicas, so runs spread evenly, and each is owned where its calls execute.
   *
   * A node that may not vote gets a run only if no other can take it. It may be a laptop, which sleeps, and whose
   * address an API may not allow.
   */
  ownerFor(run: string, preferred?: NodeId): Incarnation | null {
    const { members, isReachable, mayVote } = this.#options
    const eligible = members().filter(({ node }) => isReachable(node) && this.mayOwnRuns(node))
    const chosen = preferredNode(eligible, { key: run, pin: preferred }, ({ node }) =>
      mayVote?.(node) === false ? 1 : 0,
    )
    return chosen === undefined ? null : { node: chosen.node, generation: chosen.generation }
  }
}
