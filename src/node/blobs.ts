/** Wires the blob store. Features register what they refer to before its first sweep. */
import { BlobFiles } from '../blobs/files.ts'
import { BlobStore } from '../blobs/store.ts'
import type { Rpc } from '../net/peers/rpc.ts'
import type { NodeBase } from './parts.ts'

export function startBlobs(
  { node, config, cluster, consensus, stops, clock, random, log }: NodeBase,
  rpc: Rpc,
): BlobStore {
  const blobs = new BlobStore({
    node,
    files: new BlobFiles(config.node.dataDir),
    rpc,
    voters: () => consensus.status().raft?.configuration.voters ?? [],
    nodes: () => cluster.state.members().map((member) => member.node),
    barrier: () => cluster.barrier(5000),
    clock,
    random,
    log,
  })
  stops.add('blobs', () => blobs.stop())
  return blobs
}
