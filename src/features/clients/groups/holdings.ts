import { tablesOf, type HoldingSource } from '../../../state/holding-source.ts'
import { groupApply } from './operations.ts'
import { groupsState } from './state.ts'

/** The groups that a principal has applied through the API. */
export const groupHoldings: HoldingSource = {
  kind: 'groups',
  noun: 'group',
  tables: tablesOf(groupsState, 'registered'),
  onLeak: 'stays',
  onRevoke: 'stays',
  onRemove: 'stays',
  authored: {
    operation: groupApply.name,
    written: ({ name, revision }: { name: string; revision: number | null }) => ({ id: name, version: revision }),
    all: ({ module }) =>
      module(groupsState)
        .tables.registered.entries()
        .map(([id, { revision }]) => ({ id, version: revision })),
  },
}
