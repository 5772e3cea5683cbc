/** A principal's personal accounts, and the named credentials that it has set. */
import { credentialKey, nameOfAuthor } from '../../../model/identity/caller.ts'
import { tablesOf, type HoldingSource } from '../../../state/holding-source.ts'
import { namedCredentialsState } from './named/state.ts'
import { personalCredentialsState } from './personal/state.ts'

export const accountHoldings: HoldingSource = {
  kind: 'accounts',
  noun: 'personal account',
  tables: tablesOf(personalCredentialsState, 'credentials', 'logins', 'offers', 'listings', 'sizes'),
  onLeak: 'stays',
  onRevoke: 'ends',
  onRemove: 'ends',
  list({ module }, principal) {
    const { tables } = module(personalCredentialsState)
    const prefix = `${credentialKey(principal)}/`
    return (['credentials', 'logins'] as const).flatMap((table) =>
      tables[table].keys({ prefix }).map((key) => ({ id: `${table}/${key}`, name: key.slice(prefix.length) })),
    )
  },
}

export const credentialHoldings: HoldingSource = {
  kind: 'credentials',
  noun: 'stored credential',
  tables: tablesOf(namedCredentialsState, 'credentials', 'approvals'),
  onLeak: 'stays',
  onRevoke: 'passes',
  onRemove: 'stays',
  list: ({ module }, principal) =>
    module(namedCredentialsState)
      .tables.credentials.entries()
      .flatMap(([id, { setBy }]) => (setBy !== null && nameOfAuthor(setBy) === principal.id ? [{ id }] : [])),
}
