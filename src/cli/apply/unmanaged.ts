/** Finds what was made by hand: the stored objects that no set of files and no node's file declares. */
import { groupList } from '../../features/clients/groups/operations.ts'
import { serverList } from '../../features/servers/management/operations.ts'
import { settingsShow } from '../../features/settings/operations.ts'
import { workflowList } from '../../features/workflows/api/operations.ts'
import { managedKey, objectOfSetting, type ManagedObject } from '../../model/cluster/managed.ts'
import type { Operation } from '../../operations/operation.ts'
import { allGroups, allWorkflows, type Client } from './requests.ts'

/** It covers only the kinds that the caller may list. */
export async function unmanagedObjects(
  client: Client,
  managed: readonly ManagedObject[],
  may: (operation: Operation) => boolean,
): Promise<ManagedObject[]> {
  const servers = may(serverList) ? (await client.call(serverList, {})).servers : []
  const groups = may(groupList) ? await allGroups(client) : []
  const workflows = may(workflowList) ? await allWorkflows(client) : []
  const settings = may(settingsShow) ? (await client.call(settingsShow, {})).settings : []
  const stored: ManagedObject[] = [
    ...settings.filter(({ source }) => source === 'stored').map(objectOfSetting),
    ...servers.filter(({ source }) => source === 'api').map(({ name }) => ({ kind: 'server' as const, name })),
    ...groups.filter(({ source }) => source === 'api').map(({ name }) => ({ kind: 'group' as const, name })),
    ...workflows.map(({ name }) => ({ kind: 'workflow' as const, name })),
  ]
  const keys = new Set(managed.map(managedKey))
  return stored.filter((object) => !keys.has(managedKey(object)))
}
