/** Lists a user's volumes among the things that the cluster holds for a principal (see features/security/holdings/). */
import { tablesOf, type HoldingSource } from '../../../../state/holding-source.ts'
import { readUserVolumeKey, userVolumesState } from './state.ts'

/** Volumes are found by the principal's name, so those of its ended keys are listed and deleted with the others. */
export const userVolumeHoldings: HoldingSource = {
  kind: 'volumes',
  noun: 'volume',
  tables: tablesOf(userVolumesState, 'volumes', 'blobs'),
  onLeak: 'stays',
  onRevoke: 'stays',
  onRemove: 'ends',
  outlivesExpiry: true,
  list: ({ module }, { id: principal }) =>
    module(userVolumesState)
      .tables.volumes.entries()
      .flatMap(([id, { user }]) =>
        user?.principal === principal ? [{ id, name: readUserVolumeKey(id).server, origin: { at: user.since } }] : [],
      ),
  end: ({ module }, { id }) => module(userVolumesState).propose('delete', { name: id }),
}
