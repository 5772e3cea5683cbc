import { NodePool } from '../placement/core/node-pool.ts'
import { planServer, planServers } from '../placement/plan-input.ts'
import type { RegistryEntry } from '../registry/registry.ts'
import type { ServerViewParts } from './views.ts'

/** The nodes that have no replica of the server and could not take one, each with the planner's reason. */
export function ineligibleNodes(entry: RegistryEntry, parts: ServerViewParts): { node: string; reason: string }[] {
  const { registry, placementOf, replicas } = parts
  const nodes = parts.nodes()
  // Other servers matter only for what they reserve.
  const servers = Object.keys(entry.placement.resources).length === 0 ? [] : planServers(registry, [])
  const placements = new Map(
    servers.flatMap(({ name }) => {
      const placement = placementOf(name)
      return placement === undefined ? [] : [[name, placement] as const]
    }),
  )
  const pool = new NodePool({ nodes, servers, placements })
  const server = planServer(entry)
  const hosts = new Set<string>(replicas().get(entry.name)?.keys())
  for (const { node } of placementOf(entry.name)?.assignments ?? []) hosts.add(node)
  return nodes.flatMap((node) => {
    const reason = hosts.has(node.id) ? null : pool.obstacle(server, node)
    return reason === null ? [] : [{ node: node.id, reason }]
  })
}
