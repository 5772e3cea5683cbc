import { isCounted, type Amounts, type Placement, type PlanInput, type PlanNode, type PlanServer } from './model.ts'

/** Tracks what is placed on each node during one planning pass, and ranks nodes for a new replica. */
export class NodePool {
  readonly #usage = new Map<string, Usage>()
  /** Sorted by `compareUsage`. */
  readonly #order: Usage[]

  constructor({ nodes, servers, placements }: Pick<PlanInput, 'nodes' | 'servers' | 'placements'>) {
    for (const [position, node] of nodes.entries())
      this.#usage.set(node.id, { node, position, replicas: node.fixedReplicas ?? 0, reserved: new Map() })
    this.#order = [...this.#usage.values()].sort(compareUsage)
    for (const server of servers) this.account(server, placements.get(server.name)?.assignments ?? [], 1)
  }

  node(id: string): PlanNode | undefined {
    return this.#usage.get(id)?.node
  }

  replicasOn(id: string): number {
    return this.#usage.get(id)?.replicas ?? 0
  }

  /** Adds or subtracts assignments. A replica on its way out still holds its resources. */
  account(server: PlanServer, assignments: Placement['assignments'], sign: 1 | -1): void {
    for (const assignment of assignments) {
      const usage = this.#usage.get(assignment.node)
      if (usage === undefined) continue
      if (isCounted(assignment)) {
        this.#order.splice(this.#placeOf(usage), 1)
        usage.replicas += sign
        this.#order.splice(this.#placeOf(usage), 0, usage)
      }
      for (const [name, amount] of Object.entries(server.resources))
        usage.reserved.set(name, (usage.reserved.get(name) ?? 0) + sign * amount)
    }
  }

  /** The best node for one more replica. Nodes are tried from the emptiest, so the search mostly ends after a few. */
  best(server: PlanServer, { siblings, skip }: Search): PlanNode | undefined {
    const rankOf = this.ranking(server, siblings)
    let best: { node: PlanNode; rank: Rank } | undefined
    for (const { node } of this.#order) {
      if (skip(node) !== null || this.obstacle(server, node) !== null) continue
      const rank = rankOf(node)
      if (rank.unfitTools === 0 && rank.sameZone === 0) return node
      if (best === undefined || compareRanks(rank, best.rank) < 0) best = { node, rank }
    }
    return best?.node
  }

  /** Explains why `best` found no node. */
  explain(server: PlanServer, { skip }: Search): string {
    const nodes = [...this.#usage.values()].map(({ node }) => node)
    return explainExclusions(nodes.map((node) => [node.id, skip(node) ?? this.obstacle(server, node) ?? 'available']))
  }

  ranking(server: PlanServer, siblings: readonly string[]): (node: PlanNode) => Rank {
    const { spread, toolResources } = server
    const zoneOf = (node: PlanNode | undefined): string => (spread === null ? '' : (node?.labels[spread] ?? ''))
    const zones = new Map<string, number>()
    for (const zone of siblings.map((id) => zoneOf(this.node(id)))) zones.set(zone, (zones.get(zone) ?? 0) + 1)
    return (node) => ({
      unfitTools: toolResources.filter((amounts) => shortage(amounts, node) !== null).length,
      // A node without the label may be in any zone, so it ranks behind those that have it.
      sameZone: spread === null ? 0 : zoneOf(node) === '' ? siblings.length + 1 : (zones.get(zoneOf(node)) ?? 0),
      replicas: this.replicasOn(node.id),
      load: node.load,
    })
  }

  /** Why the node cannot take a new replica, or null. */
  obstacle(server: PlanServer, node: PlanNode): string | null {
    const exclusion = server.exclusion(node)
    if (exclusion !== null) return exclusion
    if (node.status !== 'up') return node.status === 'suspect' ? 'not responding' : node.status
    return node.isDiskFull === true ? 'its disk is full' : this.shortage(server, node)
  }

  shortage(server: PlanServer, node: PlanNode): string | null {
    return shortage(server.resources, node, this.#usage.get(node.id)?.reserved)
  }

  #placeOf(usage: Usage): number {
    let low = 0
    let high = this.#order.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (compareUsage(this.#order[middle] ?? usage, usage) < 0) low = middle + 1
      else high = middle
    }
    return low
  }
}

export type Search = {
  /** The nodes of the server's other replicas. */
  readonly siblings: readonly string[]
  /** Why this search leaves the node out, or null. */
  readonly skip: (node: PlanNode) => string | null
}

type Usage = {
  readonly node: PlanNode
  readonly position: number
  replicas: number
  readonly reserved: Map<string, number>
}

function compareUsage(a: Usage, b: Usage): number {
  return a.replicas - b.replicas || a.node.load - b.node.load || a.position - b.position
}

export type Rank = Readonly<Record<'unfitTools' | 'sameZone' | 'replicas' | 'load', number>>

/** Negative if `a` is the better place. */
export function compareRanks(a: Rank, b: Rank): number {
  return a.unfitTools - b.unfitTools || a.sameZone - b.sameZone || a.replicas - b.replicas || a.load - b.load
}

/** Groups nodes by reason, so that the text stays short in a large cluster. */
export function explainExclusions(exclusions: readonly (readonly [node: string, reason: string])[]): string {
  const groups = new Map<string, string[]>()
  for (const [node, reason] of exclusions) {
    if (!groups.has(reason)) groups.set(reason, [])
    groups.get(reason)?.push(node)
  }
  const parts = [...groups].slice(0, 8).map(([reason, nodes]) => {
    const more = nodes.length > 3 ? ` and ${nodes.length - 3} more` : ''
    return `${nodes.slice(0, 3).join(', ')}${more}: ${reason}`
  })
  return `no eligible node (${parts.join('; ') || 'the cluster has no members yet'})`
}

/** Undeclared CPU and memory are unlimited; other undeclared amounts are zero. */
function shortage(needed: Amounts, { capacity }: PlanNode, reserved?: ReadonlyMap<string, number>): string | null {
  for (const name in needed) {
    const declared = Object.hasOwn(capacity, name) ? capacity[name] : undefined
    const total = declared ?? (name === 'cpu' || name === 'memory' ? Infinity : 0)
    if ((needed[name] ?? 0) + (reserved?.get(name) ?? 0) > total + roundingError) return `not enough free ${name}`
  }
  return null
}

/** Fractions such as `cpu: 0.1` do not add up exactly. */
const roundingError = 1e-9
