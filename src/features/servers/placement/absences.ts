/**
 * Records which servers a node was running when the leader found it down. Its assignments and replica records are
 * deleted soon after, but a node that is only frozen or cut off still has the processes.
 */
import type { NodeId } from '../../../model/ids.ts'
import { causeOf } from '../../../model/server/replica.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { PlanNode } from './core/model.ts'
import type { placementState } from './state.ts'

type Parts = { readonly placement: ModuleHandle<typeof placementState>; readonly replicas: ReplicaIndex }

/** The leader must call this before it decides anything without the nodes that are down. */
export async function recordAbsences(parts: Parts, nodes: readonly PlanNode[]): Promise<void> {
  const { placement } = parts
  const { absences } = placement.tables
  for (const node of absences.keys()) {
    const status = nodes.find(({ id }) => id === node)?.status
    if (status !== 'down' && status !== 'suspect') await placement.propose('endAbsence', node)
  }
  for (const { id: node, status } of nodes) {
    const servers = status === 'down' && !absences.has(node) ? serversOn(parts, node as NodeId) : []
    if (servers.length > 0) await placement.propose('beginAbsence', { node, servers })
  }
}

function serversOn({ placement, replicas }: Parts, node: NodeId): string[] {
  const servers = new Set<string>()
  for (const [server, byNode] of replicas()) {
    const replica = byNode.get(node)
    if (replica !== undefined && causeOf(replica) !== 'moved') servers.add(server)
  }
  // The node may have started a replica that it has not published yet.
  for (const [server, { assignments }] of placement.tables.placements.entries())
    if (assignments.some((each) => each.node === node)) servers.add(server)
  return [...servers]
}
