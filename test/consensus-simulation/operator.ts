import type { Configuration } from '../../src/cluster/raft/configuration.ts'
import { isMember } from '../../src/cluster/raft/quorum.ts'
import type { SimNode } from './sim-node.ts'
import type { Simulation } from './simulation.ts'

/**
 * Repairs a wiped node as an operator would. The cluster refuses it as it is, so it is removed, added as a learner and
 * started.
 */
export class Operator {
  readonly #simulation: Simulation
  readonly #tended = new Set<SimNode>()

  constructor(simulation: Simulation) {
    this.#simulation = simulation
  }

  /** Looks after the node until it has recovered. */
  tend(node: SimNode): void {
    if (this.#tended.has(node)) return
    this.#tended.add(node)
    this.#check(node)
  }

  #check(node: SimNode): void {
    const { world, conditions } = this.#simulation
    // Query its state to see whether it has recovered.
    if (conditions.atlas.isSound(node.id) || !node.disk.isWiped) {
      this.#tended.delete(node)
      return
    }
    this.#help(node)
    world.after(checkIntervalMs * 1000, `operator of ${node.id}`, () => this.#check(node))
  }

  #help(node: SimNode): void {
    const { conditions, invariants, world } = this.#simulation
    const leader = this.#simulation.leader()
    const configuration = invariants.configuration()
    if (leader === undefined || leader === node || configuration === null) return
    const isVacant = configuration.directories !== undefined
    const isTold = (how: string): void => world.note('*', () => `operator of ${node.id}: ${how}`)
    if (!conditions.mayComeBlank(node)) conditions.change(leader, { kind: 'remove', node: node.id }, isTold)
    else if (!isMember(configuration, node.id))
      conditions.change(leader, { kind: 'add-learner', node: node.id, promote: true, isVacant }, isTold)
    else {
      this.#stopRemoved(configuration)
      this.#simulation.startOf(node.id)
    }
  }

  /**
   * A removed node acts on its last known configuration, and would permanently refuse a returning node. Adding it again
   * updates it.
   */
  #stopRemoved(configuration: Configuration): void {
    const { isHealed, nodes, left } = this.#simulation
    if (!isHealed) return
    for (const other of nodes) {
      const isWanted = isMember(configuration, other.id) || this.#tended.has(other)
      if (isWanted || other.disk.image.lastIndex === 0) continue
      left.add(other.id)
      other.crash('kill')
    }
  }
}

const checkIntervalMs = 150
