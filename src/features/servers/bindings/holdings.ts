import { tablesOf, type HoldingSource } from '../../../state/holding-source.ts'
import { processesState } from './state.ts'

/** Only each node knows which homes it has. */
export const processHoldings: HoldingSource = {
  kind: 'files',
  noun: 'process',
  tables: tablesOf(processesState, 'records'),
  onLeak: 'stays',
  onRevoke: 'ends',
  onRemove: 'ends',
  text: 'any processes of its own, with their sandbox files',
}
