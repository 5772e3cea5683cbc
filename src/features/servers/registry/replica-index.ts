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

export type ReplicaIndex = () => ReadonlyMap<string, ReadonlyMap<string, Replica>>
