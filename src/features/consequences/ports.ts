/** What the forecast of a change reads. */
import type { HoldingPorts } from '../../state/holding-source.ts'
import type { Authorizer } from '../security/access/authorizer.ts'
import type { WholeEntryParts } from '../servers/management/whole-entries.ts'
import type { CatalogSource } from '../servers/registry/catalog-source.ts'
import type { Inventory } from '../servers/user-file-inventory/inventory.ts'
import type { StoredSettings } from '../settings/stored-settings.ts'
import type { WebhookState } from '../workflows/state/records.ts'
import type { PolicyFacts } from './core/situation.ts'

export type ConsequencePorts = Pick<WholeEntryParts, 'registry' | 'changes' | 'facts'> & {
  readonly access: Authorizer
  readonly catalog: CatalogSource
  readonly module: HoldingPorts['module']
  readonly storedSettings: StoredSettings
  readonly fileInventory: Pick<Inventory, 'of' | 'find'>
  /** The nodes that run a server. One that is down has lost its users, and their files there are left behind already. */
  readonly hostsOf: (server: string) => ReadonlySet<string>
  /** Those in force, from nodes' files and from the stored settings. */
  readonly policies: () => readonly PolicyFacts[]
  readonly hasUsableSecret: (workflow: string, webhook: WebhookState) => boolean
  /** The ids of all known people. */
  readonly people: () => Iterable<string>
}
