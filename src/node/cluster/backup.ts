/** Wires backups, which hold the replicated state and the blobs that it refers to. */
import { backedUpBlobs, type TableReader } from '../../features/cluster/backup/backed-up-blobs.ts'
import { handleBackup } from '../../features/cluster/backup/handlers.ts'
import { stateModules } from '../../features/state-modules.ts'
import type { Parts } from '../parts.ts'

export function wireBackup({
  cluster,
  consensus,
  blobs,
  operations,
}: Parts<'cluster' | 'consensus' | 'blobs' | 'operations'>): void {
  const read: TableReader = (name) => {
    const [moduleName, table = ''] = name.split('.')
    const module = stateModules.find((each) => each.name === moduleName)
    return (module && cluster.module(module).tables[table]?.entries()) ?? []
  }
  handleBackup(operations, {
    cluster,
    snapshots: consensus.snapshots,
    blobs: { store: blobs, list: () => backedUpBlobs(read) },
  })
}
