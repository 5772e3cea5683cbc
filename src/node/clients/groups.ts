import { handleGroups } from '../../features/clients/groups/handlers.ts'
import { groupsState } from '../../features/clients/groups/state.ts'
import { GroupStore } from '../../features/clients/groups/store.ts'
import { wireFileSection } from '../cluster/file-sections.ts'
import type { Parts } from '../parts.ts'

/**
 * Puts the definitions of groups into the catalog, and replicates those of this node's file.
 */
export function wireGroups(
  parts: Parts<
    'catalog' | 'catchUp' | 'cluster' | 'consensus' | 'events' | 'operations' | 'reloader' | 'storedCredentials'
  >,
): void {
  const { node, config, catalog, events } = parts
  const show = (): void =>
    catalog.setGroups(new Map([...store.current].map(([name, { definition }]) => [name, definition])))
  const store = new GroupStore(parts.cluster.module(groupsState), { node, groups: config.groups })
  store.onChanged(() => {
    show()
    events.publish('groups-changed', {})
  })
  wireFileSection(parts, 'groups', store)
  handleGroups(parts.operations, store, (caller) => parts.storedCredentials.listings.catalogOf(caller))
  show()
}
