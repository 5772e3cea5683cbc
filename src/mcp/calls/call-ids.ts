import type { CallId, NodeId } from '../../model/ids.ts'

/**
 * Generates ids for the calls that start on this node. They are unique in the cluster unless a generation is reused.
 */
export function makeCallIds(node: NodeId, generation: number): () => CallId {
  let counter = 0
  return () => {
    counter += 1
    return `${node}.${generation}.${counter}` as CallId
  }
}
