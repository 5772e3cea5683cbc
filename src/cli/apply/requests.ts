/** What `apply` and `export` need of a node, and the requests that take several pages or batches. */
import type { ApiClient } from '../../api/client/client.ts'
import { groupList } from '../../features/clients/groups/operations.ts'
import { managedList, objectsPerRequestMax } from '../../features/managed/operations.ts'
import { workflowList } from '../../features/workflows/operations.ts'
import type { Result } from '../../operations/operation.ts'
import type { Claim } from './ownership.ts'

export type Client = Pick<ApiClient, 'call'>

type Page = { readonly limit: number; readonly after: string | undefined }

export async function allPages<Body extends { readonly next?: string | undefined }>(
  read: (page: Page) => Promise<Body>,
): Promise<Body[]> {
  const pages: Body[] = []
  do pages.push(await read({ limit: 1000, after: pages.at(-1)?.next }))
  while (pages.at(-1)?.next !== undefined)
  return pages
}

export async function allClaims(client: Client): Promise<Claim[]> {
  return (await allPages((page) => client.call(managedList, page))).flatMap(({ objects }) => objects)
}

export async function allGroups(client: Client): Promise<Result<typeof groupList.output>['groups']> {
  return (await allPages((page) => client.call(groupList, page))).flatMap(({ groups }) => groups)
}

export async function allWorkflows(client: Client): Promise<Result<typeof workflowList.output>['workflows']> {
  return (await allPages((page) => client.call(workflowList, page))).flatMap(({ workflows }) => workflows)
}

export function batchesOf<Item>(items: readonly Item[]): Item[][] {
  const length = Math.ceil(items.length / objectsPerRequestMax)
  return Array.from({ length }, (_, at) => items.slice(at * objectsPerRequestMax, (at + 1) * objectsPerRequestMax))
}
