/**
 * A session's first call to a server chooses a replica near the client. Two first calls may arrive at different nodes,
 * which measure different distances and must still agree. So the node that opens the session stores its own distances in
 * the record, and every node uses those.
 */
import { isFar, type Distances } from '../../../model/cluster/distance.ts'
import type { NodeId } from '../../../model/ids.ts'
import { sessionDistancesMax } from '../../../model/session-limits.ts'

/** Undefined if all members are near, so that a cluster on one network stores nothing. */
export function distancesToRecord(
  members: readonly { readonly node: NodeId }[],
  distances: Pick<Distances, 'to'>,
): ReadonlyMap<NodeId, number> | undefined {
  const far = members
    .map(({ node }) => [node, Math.round(distances.to(node) ?? 0)] as const)
    .filter(([, ms]) => isFar(ms, 0))
  return far.length === 0 ? undefined : new Map(far.toSorted((a, b) => b[1] - a[1]).slice(0, sessionDistancesMax))
}
