import type { Member } from '../../../model/member.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import type { PlanNode, PlanServer } from './core/model.ts'

/** Translates the registry into the planner's terms. Servers that only have a record left are planned down to zero. */
export function planServers({ entries }: Pick<Registry, 'entries'>, placed: Iterable<string>): PlanServer[] {
  const servers = new Map<string, PlanServer>()
  for (const name of placed) servers.set(name, { ...unwanted, name })
  for (const entry of entries.values())
    if (!entry.disabled && entry.placement.replicas !== null) servers.set(entry.name, planServer(entry))
  return [...servers.values()]
}

export function planNode({ node, labels }: Member, { state }: Pick<Registry, 'state'>): PlanNode {
  const capacity = state.tables.profiles.get(node)?.capacity ?? {}
  return { id: node, labels: { ...labels, node }, capacity, status: 'up', load: 0, isStable: true }
}

export function withFixedReplicas({ entries }: Pick<Registry, 'entries'>, nodes: readonly PlanNode[]): PlanNode[] {
  const fixed = [...entries.values()].filter(({ disabled, placement }) => !disabled && placement.replicas === null)
  return nodes.map((node) => ({
    ...node,
    fixedReplicas: fixed.filter((entry) => entry.exclusion(node) === null).length,
  }))
}

function planServer({ name, placement, policy, exclusion }: RegistryEntry): PlanServer {
  const toolResources = Object.values(policy.tools).map(({ resources }) => resources)
  return {
    name,
    replicas: placement.replicas ?? 0,
    spread: placement.spread,
    leaseMs: placement.exclusive ? placement.leaseMs : 0,
    resources: placement.resources,
    toolResources: toolResources.filter((amounts) => Object.keys(amounts).length > 0),
    exclusion,
  }
}

const unwanted = { replicas: 0, spread: null, leaseMs: 0, resources: {}, toolResources: [], exclusion: () => null }
