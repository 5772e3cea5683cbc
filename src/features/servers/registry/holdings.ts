/** The servers that a principal has defined, and the packages that it has uploaded. */
import { nameOfAuthor } from '../../../model/identity/caller.ts'
import { tablesOf, type HoldingSource } from '../../../state/holding-source.ts'
import { packagesState } from './state/packages.ts'
import { registryState } from './state/registry.ts'
import { historyOf } from './state/versions.ts'

export const serverHoldings: HoldingSource = {
  kind: 'servers',
  noun: 'server definition',
  tables: tablesOf(registryState, 'registered', 'versions', 'rollouts'),
  onLeak: 'stays',
  onRevoke: 'passes',
  onRemove: 'stays',
  list({ module }, principal) {
    const { tables } = module(registryState)
    const isAuthor = (server: string): boolean =>
      historyOf(tables, server).some(({ by }) => by !== null && nameOfAuthor(by) === principal.id)
    return tables.registered.keys().flatMap((id) => (isAuthor(id) ? [{ id }] : []))
  },
}

export const uploadHoldings: HoldingSource = {
  kind: 'uploads',
  noun: 'upload',
  tables: tablesOf(packagesState, 'uploads'),
  onLeak: 'stays',
  onRevoke: 'passes',
  onRemove: 'stays',
  list: ({ module }, principal) =>
    module(packagesState)
      .tables.uploads.entries()
      .flatMap(([id, { by }]) => (by?.map(nameOfAuthor).includes(principal.id) ? [{ id }] : [])),
}
