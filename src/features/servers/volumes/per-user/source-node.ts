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

/** Whether the user has files here that a new volume would start with, or a process that may still write some. */
export const hasEarlierFiles: RpcMethod<{ server: ServerName; owner: string }, boolean> = {
  name: 'user-volumes.has-earlier-files',
}

/** The node of the user's last process, unless it has none of their files and exactly one other node has some. */
export async function findSourceNode(
  { node: self, rpc, members, reachable, nodeOf }: SourceNodeParts,
  server: ServerName,
  owner: string,
): Promise<string | undefined> {
  const hasFiles = async (node: NodeId): Promise<boolean | 'unknown'> =>
    node === self || reachable(node)
      ? rpc.request(node, hasEarlierFiles, { server, owner }, { timeoutMs }).catch(() => 'unknown' as const)
      : 'unknown'
  const last = nodeOf(server, owner)
  if (last === undefined || (await hasFiles(last as NodeId)) !== false) return last
  const others = members().filter((node) => node !== last)
  const answers = await Promise.all(others.map(hasFiles))
  const withFiles = others.filter((_, at) => answers[at] === true)
  return withFiles.length === 1 ? withFiles[0] : last
}

const timeoutMs = 3000
