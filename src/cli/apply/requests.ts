/** What `apply` and `export` need of a node, and the requests that take several pages or batches. */
import type { ApiClient } from '../../api/client/client.ts'
import { groupList } from '../../features/clients/groups/operations.ts'
import { managedList, objectsPerRequestMax } from '../../features/managed/operations.ts'
import { workflowList } from '../../features/workflows/api/operations.ts'
import type { Result } from '../../operations/operation.ts'
import { allPages } from '../pages.ts'

export type Client = Pick<ApiClient, 'call'>

export async function allClaims(client: Client): Promise<Result<typeof managedList.output>> {
  return allPages('objects', (page) => client.call(managedList, page))
}

export async function allGroups(client: Client): Promise<Result<typeof groupList.output>['groups']> {
  return (await allPages('groups', (page) => client.call(groupList, page))).groups
}

export async function allWorkflows(client: Client): Promise<Result<typeof workflowList.output>['workflows']> {
  return (await allPages('workflows', (page) => client.call(workflowList, page))).workflows
}

export function batchesOf<Item>(items: readonly Item[]): Item[][] {
  const length = Math.ceil(items.length / objectsPerRequestMax)
  return Array.from({ length }, (_, at) => items.slice(at * objectsPerRequestMax, (at + 1) * objectsPerRequestMax))
}
