/**
 * The removed servers in which a principal still has rights: those that it has defined, which can be restored, and
 * those whose name or volume it may give to a new server.
 */
import { nameOfAuthor } from '../../../model/identity/caller.ts'
import { tablesOf, type HoldingSource } from '../../../state/holding-source.ts'
import { registryState } from '../../servers/registry/state/registry.ts'
import { serverOfHeirKey, trustState } from './state.ts'

export const removedServerHoldings: HoldingSource = {
  kind: 'servers',
  noun: 'removed server',
  tables: [...tablesOf(registryState, 'removed'), ...tablesOf(trustState, 'volumeHeirs', 'reservedNames')],
  onLeak: 'stays',
  onRevoke: 'passes',
  onRemove: 'stays',
  list({ module }, principal) {
    const { removed } = module(registryState).tables
    const { volumeHeirs, reservedNames } = module(trustState).tables
    const isPrincipal = (by: string | null): boolean => by !== null && nameOfAuthor(by) === principal.id
    const restorable = removed.values().filter(({ restored }) => restored !== 'server')
    return [
      ...restorable.flatMap(({ name, versions }) => (versions.some(({ by }) => isPrincipal(by)) ? name : [])),
      ...volumeHeirs.entries().flatMap(([key, { only }]) => (isPrincipal(only) ? serverOfHeirKey(key) : [])),
      ...reservedNames.entries().flatMap(([name, heirs]) => (heirs.some(isPrincipal) ? name : [])),
    ].map((id) => ({ id }))
  },
}
