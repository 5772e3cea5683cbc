import type { Replica } from '../../../model/replica.ts'
import type { StateReader } from '../../cluster-state/reader.ts'

/** Returns the published replicas by server and node. The index is rebuilt only after they change. */
export function replicaIndex(state: Pick<StateReader, 'replicas'>): ReplicaIndex {
  let indexed: readonly Replica[] = []
  let index = new Map<string, Map<string, Replica>>()
  return () => {
    if (indexed === state.replicas()) return index
    indexed = state.replicas()
    index = new Map()
    for (const replica of indexed)
      index.set(replica.server, (index.get(replica.server) ?? new Map<string, Replica>()).set(replica.node, replica))
    return index
  }
}

/** Returns a function that tells which servers' replicas have changed since it was last called. Records are immutable. */
export function changedServers(replicas: ReplicaIndex): () => string[] {
  let seen: ReturnType<ReplicaIndex> = new Map()
  return () => {
    const [before, after] = [seen, replicas()]
    seen = after
    if (before === after) return []
    const names = [...before.keys()].filter((name) => !after.has(name))
    for (const [name, byNode] of after) {
      const earlier = before.get(name)
      if (earlier?.size !== byNode.size || [...byNode].some(([node, replica]) => earlier.get(node) !== replica))
        names.push(name)
    }
    return names
  }
}

export type ReplicaIndex = () => ReadonlyMap<string, ReadonlyMap<string, Replica>>
