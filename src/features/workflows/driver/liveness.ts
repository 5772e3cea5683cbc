/** Which nodes can own runs, and how long the others have been out of reach. */
import type { NodeId } from '../../../model/ids.ts'
import type { Incarnation } from '../state/records.ts'
import type { RuntimeOptions } from './options.ts'

export class Liveness {
  readonly #options: RuntimeOptions
  readonly #unreachableSince = new Map<NodeId, number>()
  #turn = 0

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

  /** Spreads runs over the nodes in turn, unless the preferred one is eligible. Null: no node is eligible now. */
  nextOwner(preferred?: NodeId): Incarnation | null {
    const { members, isReachable, isDraining } = this.#options
    const eligible = members().filter(({ node }) => isReachable(node) && !isDraining(node))
    const chosen = eligible.find(({ node }) => node === preferred) ?? eligible[this.#turn++ % eligible.length]
    return chosen === undefined ? null : { node: chosen.node, generation: chosen.generation }
  }
}
