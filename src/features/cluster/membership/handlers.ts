/** Handles the operations on nodes, the Raft configuration and join tokens. */
import type { NodeId } from '../../../model/ids.ts'
import { joinTokenLifetimeDefaultMs, joinTokenUsesDefault } from '../../../model/join-token-limits.ts'
import type { Rpc } from '../../../net/peers/rpc.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { DrainRequests } from '../drain/requests.ts'
import type { Directory } from './directory.ts'
import { forwardedTransfer } from './forwarded-transfer.ts'
import type { Leadership } from './leadership.ts'
import type { ChangeMembers } from './member-changes.ts'
import type { NodeCommands } from './node-commands.ts'
import {
  nodeDrain,
  nodeLeave,
  nodeList,
  nodeRemove,
  nodeReplace,
  nodeUndrain,
  raftAddLearner,
  raftPromote,
  raftRemove,
  raftStatus,
  raftTransfer,
  tokenCreate,
  tokenList,
  tokenRevoke,
} from './operations.ts'
import type { MemberView, RaftView } from './schemas.ts'
import type { OperatorTokens } from './tokens.ts'

export type MembershipHandlerParts = {
  readonly views: { members(): readonly MemberView[]; raft(): RaftView }
  readonly nodeCommands: NodeCommands
  readonly drains: Pick<DrainRequests, 'request' | 'cancel'>
  readonly leadership: Pick<Leadership, 'transfer'>
  readonly directory: Pick<Directory, 'introduce'>
  readonly changeMembers: ChangeMembers
  readonly peers: { readonly rpc: Rpc }
  readonly tokens: OperatorTokens
  readonly settings: { keepFileOf(node: NodeId): Promise<void> }
}

export function handleMembership(operations: OperationRegistry, parts: MembershipHandlerParts): void {
  handleNodes(operations, parts)
  handleRaft(operations, parts)
  handleTokens(operations, parts)
}

function handleNodes(operations: OperationRegistry, parts: MembershipHandlerParts): void {
  const { views, nodeCommands, drains, settings } = parts
  operations.register(nodeList, () => ({ members: views.members() }))
  operations.register(
    nodeDrain,
    (input, context) => drains.request('drain', input, context),
    ({ id }) => nodeCommands.checkDrain(id),
  )
  operations.register(
    nodeUndrain,
    async ({ id }, context) => {
      await drains.cancel(id, context)
      return { id, wanted: null }
    },
    ({ id }) => nodeCommands.checkUndrain(id),
  )
  operations.register(
    nodeLeave,
    (input, context) => drains.request('leave', input, context),
    ({ id }) => nodeCommands.checkLeave(id),
  )
  operations.register(
    nodeRemove,
    async ({ id, force }, { timeoutMs }) => {
      await nodeCommands.remove(id, { force, timeoutMs })
      return { id }
    },
    ({ id, force }) => nodeCommands.checkRemove(id, force),
  )
  operations.register(
    nodeReplace,
    async ({ id, force }, { timeoutMs }) => {
      await settings.keepFileOf(nodeCommands.checkRemove(id, force, 'replace'))
      await nodeCommands.replace(id, { force, timeoutMs })
      return { id }
    },
    ({ id, force }) => nodeCommands.checkRemove(id, force, 'replace'),
  )
}

function handleRaft(operations: OperationRegistry, parts: MembershipHandlerParts): void {
  const { views, leadership, directory, changeMembers, nodeCommands } = parts
  operations.register(raftStatus, () => views.raft())
  const forwarded = forwardedTransfer(leadership, parts.peers.rpc)
  operations.register(raftTransfer, async ({ to, forward }, { timeoutMs }) => ({
    leader: await (forward === true ? forwarded(to, timeoutMs) : leadership.transfer(to, timeoutMs)),
  }))
  operations.register(raftAddLearner, async ({ id, address, promote }, { timeoutMs }) => {
    // Record the address first: after an unknown outcome, a retry would be refused because the learner already exists.
    if (address !== null) directory.introduce(id, address)
    await changeMembers({ kind: 'add-learner', node: id, promote }, timeoutMs)
    return { id }
  })
  operations.register(raftPromote, async ({ id }, { timeoutMs }) => {
    await changeMembers({ kind: 'promote', node: id }, timeoutMs)
    return { id }
  })
  operations.register(
    raftRemove,
    async ({ id, force }, { timeoutMs }) => {
      await nodeCommands.removeMember(id, timeoutMs, force)
      return { id }
    },
    ({ id }) => nodeCommands.checkRemoveMember(id),
  )
}

function handleTokens(operations: OperationRegistry, { tokens }: MembershipHandlerParts): void {
  operations.register(tokenList, () => ({ tokens: tokens.list() }))
  operations.register(tokenCreate, ({ expiresInMs, uses, note }, context) =>
    tokens.create(
      { lifetimeMs: expiresInMs ?? joinTokenLifetimeDefaultMs, uses: uses ?? joinTokenUsesDefault, note: note ?? '' },
      context,
    ),
  )
  operations.register(tokenRevoke, async ({ id }, context) => {
    await tokens.revoke(id, context)
    return { id }
  })
}
