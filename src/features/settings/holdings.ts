import { tablesOf, type HoldingSource } from '../../state/holding-source.ts'
import { settingsState } from './state.ts'

/** The sections of the settings that a principal has written. */
export const settingHoldings: HoldingSource = {
  kind: 'settings',
  noun: 'stored setting',
  tables: tablesOf(settingsState, 'sections', 'revision'),
  onLeak: 'stays',
  onRevoke: 'stays',
  onRemove: 'stays',
  list: ({ module }, principal) =>
    module(settingsState)
      .tables.sections.entries()
      .flatMap(([id, { authors }]) => (authors.includes(principal.id) ? [{ id }] : [])),
}
