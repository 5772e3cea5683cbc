/** Tells callers who they are, and lets a change of access wait for every node. */
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { Authorizer } from './authorizer.ts'
import { authWhoami } from './operations.ts'

const catchUp: RpcMethod<null, null> = { name: 'access.catch-up' }
const catchUpMs = 2000

export function handleAccess(operations: OperationRegistry, access: Authorizer, rpc: Rpc): void {
  const { state } = access.policies
  rpc.handle(catchUp, () => state.barrier(catchUpMs).then(() => null))

  operations.register(authWhoami, (_, { request }) => ({
    authentication: access.isEnabled,
    principal: request.principal?.id ?? null,
    roles: request.principal?.roles ?? [],
    ...access.grantsOf(request).role,
    groups: access.grantsOf(request).groups,
    claims: request.principal?.claims ?? {},
    operations: operations
      .list()
      .flatMap((operation) => (access.mayInvoke(request, operation) ? [operation.name] : [])),
  }))
}

/** Has the nodes apply everything that is committed, such as a revocation. Returns those that did not confirm it. */
export async function confirmOnAllNodes(rpc: Rpc, nodes: readonly NodeId[]): Promise<NodeId[]> {
  const answers = await Promise.allSettled(
    nodes.map((node) => rpc.request(node, catchUp, null, { timeoutMs: catchUpMs })),
  )
  return nodes.filter((_, at) => answers[at]?.status === 'rejected')
}
