/** The changes of a server's tools as `server history` shows them. */
import { isEmptyChange, type ToolChange, type ToolRecord } from '../registry/state/tools.ts'
import type { ToolChangeView } from '../rollout/operations.ts'

/** Who has called those tools of the server shortly before that time. */
export type FindUsers = (tools: readonly string[], before: number) => Promise<ToolChangeView['usedBy']>

/** Each search reads a month of usage on every node. */
const searchesMax = 5

/** `findUsers` is absent for a reader who may not see the usage of others. */
export async function toolHistoryView(
  record: ToolRecord | undefined,
  findUsers: FindUsers | undefined,
): Promise<{ toolChanges: ToolChangeView[]; toolsVersion: number | null }> {
  const changes = record?.changes.filter((change) => !isEmptyChange(change)) ?? []
  const searched = changes.filter(({ removed }) => removed.length > 0).slice(-searchesMax)
  const views = changes.map(async (change) =>
    findUsers && searched.includes(change) ? { ...change, usedBy: await usersOf(change, findUsers) } : change,
  )
  return { toolChanges: await Promise.all(views), toolsVersion: record?.version ?? null }
}

/** The dashboard asks again and again, and a complete answer about the past stays true. */
const knownUsers = new WeakMap<ToolChange, ToolChangeView['usedBy']>()

async function usersOf(change: ToolChange, findUsers: FindUsers): ReturnType<FindUsers> {
  const usedBy = knownUsers.get(change) ?? (await findUsers(change.removed, change.at))
  if (usedBy?.isComplete) knownUsers.set(change, usedBy)
  return usedBy
}
