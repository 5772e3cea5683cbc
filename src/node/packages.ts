/** Wires server packages. Must run before any server starts. */
import { ownsBlobGroup, packagesState } from '../features/servers/packages/state.ts'
import type { Parts } from './parts.ts'

export function wirePackages({ blobs, cluster }: Parts<'blobs' | 'cluster'>): void {
  const state = cluster.module(packagesState)
  const changed = blobs.register({
    referenced: state.tables.blobs,
    ownsGroup: (group) => ownsBlobGroup(state.tables, group),
    mayBeCommitted: () => false,
    graceMs: 5000,
  })
  state.watch(({ keys }) => changed(keys.blobs))
}
