import type { View } from '../../../operations/operation.ts'
import type { Registry } from '../registry/registry.ts'
import { headroom } from './core/headroom.ts'
import type { Placement, PlanNode } from './core/model.ts'
import type { serverHeadroom } from './operations.ts'
import { planServers, withFixedReplicas } from './plan-input.ts'

/** Headroom for all servers. One without `replicas` is at risk only where a single node is eligible for it. */
export function headroomView(
  { entries }: Pick<Registry, 'entries'>,
  nodes: readonly PlanNode[],
  planned: Iterable<readonly [string, Placement]>,
  members: { readonly hasMajorityWithout: (node: string) => boolean; readonly isDown: (node: string) => boolean },
): View<typeof serverHeadroom.output> {
  // During a rollout, the question is whether the new version fits.
  const registry = { entries: new Map([...entries].map(([name, entry]) => [name, entry.update?.next ?? entry])) }
  const placements = new Map(planned)
  const servers = planServers(registry, [])
  for (const entry of registry.entries.values()) {
    if (entry.disabled || entry.placement.replicas !== null) continue
    const [only, second] = nodes.filter((node) => node.status === 'up' && entry.exclusion(node) === null)
    if (only === undefined || second !== undefined) continue
    const { name, exclusion } = entry
    servers.push({ name, exclusion, replicas: 1, spread: null, leaseMs: 0, resources: {}, toolResources: [] })
    const assignment = { node: only.id, state: 'active', epoch: 0, leaseMs: 0, reason: '' } as const
    placements.set(name, { assignments: [assignment], failures: [], pending: null })
  }
  const result = headroom({ nodes: withFixedReplicas(registry, nodes), servers, placements }).map((each) => {
    const keepsMajority = members.hasMajorityWithout(each.node)
    return { ...each, fits: each.fits && keepsMajority, keepsMajority, isDown: members.isDown(each.node) }
  })
  return { fits: result.every(({ fits }) => fits), nodes: result }
}
