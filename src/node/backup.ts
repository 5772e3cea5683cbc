/** Wires backups, which hold the replicated state and the blobs of workflow runs. */
import { handleBackup } from '../features/cluster/backup/handlers.ts'
import { BlobFiles } from '../features/workflows/blobs/files.ts'
import { BlobStore } from '../features/workflows/blobs/store.ts'
import { workflowState } from '../features/workflows/state/module.ts'
import type { NodeParts } from './parts.ts'

export function wireBackup({ node, config, cluster, consensus, peers, operations }: NodeParts): void {
  const store = new BlobStore({
    node,
    files: new BlobFiles(config.node.dataDir),
    rpc: peers.rpc,
    voters: () => consensus.status().raft?.configuration.voters ?? [],
    nodes: () => cluster.state.members().map((member) => member.node),
  })
  const blobs = { store, table: cluster.module(workflowState).tables.blobs }
  handleBackup(operations, { cluster, snapshots: consensus.snapshots, blobs })
}
