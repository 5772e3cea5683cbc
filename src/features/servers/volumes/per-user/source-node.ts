/**
 * A user's first volume starts with the files that the user has on one node. That is usually the node of their last
 * process. But a restart or an upgrade of a node moves its users, and their files stay behind. This file finds the node.
 */
import type { NodeId, ServerName } from '../../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../../net/peers/rpc.ts'

export type SourceNodeParts = {
  readonly node: NodeId
  readonly rpc: Rpc
  readonly members: () => readonly NodeId[]
  readonly reachable: (node: NodeId) => boolean
  /** The node of the user's last process. */
  readonly nodeOf: (server: ServerName, owner: string) => string | undefined
}

/**
 * The wall time at which the user last saved a file here that a new volume would start with, or null if there is none.
 * A process that may still save some counts as saving now.
 */
export const readSavedAt: RpcMethod<{ server: ServerName; owner: string }, number | null> = {
  name: 'user-volumes.saved-at',
}

export type Source = {
  readonly node: string | undefined
  /** No files were found, but a node that may have some has not answered. */
  readonly isUncertain: boolean
}

/** The node of the user's last process, unless it has none of their files. Then it is the node with the newest. */
export async function findSource(
  { node: self, rpc, members, reachable, nodeOf }: SourceNodeParts,
  server: ServerName,
  owner: string,
): Promise<Source> {
  const savedAtOn = async (node: NodeId): Promise<number | null | 'unknown'> =>
    node === self || reachable(node)
      ? rpc.request(node, readSavedAt, { server, owner }, { timeoutMs }).catch(() => 'unknown' as const)
      : 'unknown'
  const last = nodeOf(server, owner)
  if (last !== undefined && (await savedAtOn(last as NodeId)) !== null) return { node: last, isUncertain: false }
  // Sorted, so that all nodes break a tie in the same way.
  const others = members()
    .filter((node) => node !== last)
    .toSorted()
  const answers = await Promise.all(others.map(savedAtOn))
  const times = answers.filter((answer) => typeof answer === 'number')
  if (times.length === 0) return { node: last, isUncertain: answers.includes('unknown') }
  return { node: others[answers.indexOf(Math.max(...times))], isUncertain: false }
}

const timeoutMs = 3000
