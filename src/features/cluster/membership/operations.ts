/** Operations on nodes, the Raft configuration and join tokens. A change returns once it is committed. */
import { z } from 'zod'
import { parseAddress } from '../../../model/addresses.ts'
import {
  isJoinTokenId,
  joinTokenLifetimeMaxMs,
  joinTokenLifetimeMinMs,
  joinTokenNoteMax,
  joinTokenUsesMax,
} from '../../../model/cluster/join-token-limits.ts'
import { integerBetween, nodeId } from '../../../operations/fields.ts'
import { defineOperation, type AuditRule } from '../../../operations/operation.ts'
import { createdTokenSchema, drainPlanSchema, memberSchema, raftSchema, tokenSchema } from './schemas.ts'

const change = { deadline: true, bodyBytesMax: 4096 }
const changed = z.object({ id: z.string() })
const desiredState = changed.extend({ wanted: z.enum(['drain', 'leave']).nullable() })
const drainRequest = z.strictObject({
  id: nodeId,
  dryRun: z.boolean().optional().describe('Change nothing, and return only the plan.'),
  force: z
    .boolean()
    .optional()
    .describe(
      'Finish at node.drainTimeoutMs, even if a server then has no replica, or a leave takes away a needed copy of stored data.',
    ),
})
const plannedState = desiredState.extend(drainPlanSchema.shape)
/** The record of a dry run must not read as a change. */
const marksDryRun: AuditRule = {
  fields: ({ id, dryRun }) => (dryRun === true ? { target: `${String(id)} (dry run)` } : {}),
}
const plannedChange = { ...change, query: ['dryRun', 'force'], audit: marksDryRun }
const raftAddress = z
  .string()
  .max(256)
  .refine((text) => (parseAddress(text)?.port ?? 0) !== 0, "expected HOST:PORT of the node's raft listener")

export const nodeList = defineOperation({
  name: 'node.list',
  summary: 'List the nodes with their liveness, roles and load',
  method: 'GET',
  path: '/v1/members',
  input: () => z.strictObject({}),
  output: () => z.object({ members: z.array(memberSchema) }),
  permission: 'read',
  mutates: false,
  tool: { name: 'list_nodes', tier: 'read' },
})

export const nodeDrain = defineOperation({
  name: 'node.drain',
  summary: 'Make a node refuse new work and finish the work in flight',
  description:
    'Returns the plan, and does not wait. A replica serves until its replacement does; follow `drainWaitsFor` of the member. A repeated request tries failed replacements again.',
  method: 'POST',
  path: '/v1/nodes/{id}/drain',
  input: drainRequest,
  output: plannedState,
  permission: 'operate',
  mutates: true,
  ...plannedChange,
})

export const nodeUndrain = defineOperation({
  name: 'node.undrain',
  summary: 'Cancel a drain or a pending leave',
  method: 'DELETE',
  path: '/v1/nodes/{id}/drain',
  input: () => z.strictObject({ id: nodeId }),
  output: desiredState,
  permission: 'operate',
  mutates: true,
  ...change,
})

export const nodeLeave = defineOperation({
  name: 'node.leave',
  summary: 'Drain a node, remove it from the cluster and stop it',
  method: 'POST',
  path: '/v1/nodes/{id}/leave',
  input: drainRequest,
  output: plannedState,
  permission: 'admin',
  mutates: true,
  ...plannedChange,
})

export const nodeRemove = defineOperation({
  name: 'node.remove',
  summary: 'Remove a dead node from the cluster',
  method: 'DELETE',
  path: '/v1/nodes/{id}',
  input: () =>
    z.strictObject({
      id: nodeId,
      force: z
        .boolean()
        .default(false)
        .describe('Remove it even if it is alive, or may hold a needed copy of stored data.'),
    }),
  output: changed,
  permission: 'admin',
  mutates: true,
  ...change,
})

export const nodeReplace = defineOperation({
  ...nodeRemove,
  name: 'node.replace',
  summary: 'Let a node that has lost its data return under its id',
  description: 'Removes the node, and admits its id again as a learner. It becomes a voter once it has caught up.',
  method: 'POST',
  path: '/v1/nodes/{id}/replace',
})

export const raftStatus = defineOperation({
  name: 'raft.status',
  summary: "Show this node's Raft state",
  method: 'GET',
  path: '/v1/raft',
  input: () => z.strictObject({}),
  output: raftSchema,
  permission: 'read',
  mutates: false,
})

export const raftTransfer = defineOperation({
  name: 'raft.transfer',
  summary: 'Transfer leadership',
  method: 'POST',
  path: '/v1/raft/transfer',
  input: () =>
    z.strictObject({
      to: nodeId.nullable().default(null).describe('Default: the most up-to-date voter.'),
      forward: z.boolean().optional().describe('Pass the request on if this node is not the leader.'),
    }),
  output: () => z.object({ leader: z.string() }),
  permission: 'operate',
  mutates: true,
  description:
    'Without `forward`, a node that does not lead returns `not-leader` with the address of the leader. Autopilot does not move a leader that was chosen in this way.',
  ...change,
})

export const raftAddLearner = defineOperation({
  name: 'raft.add-learner',
  summary: 'Add a learner',
  method: 'POST',
  path: '/v1/raft/learners',
  input: () =>
    z.strictObject({
      id: nodeId,
      address: raftAddress.nullable().default(null),
      promote: z.boolean().default(false).describe('Promote it once it has the log and the stored data.'),
    }),
  output: changed,
  permission: 'admin',
  mutates: true,
  ...change,
})

export const raftPromote = defineOperation({
  name: 'raft.promote',
  summary: 'Promote a learner to voter',
  method: 'POST',
  path: '/v1/raft/promote',
  input: () => z.strictObject({ id: nodeId }),
  output: changed,
  permission: 'admin',
  mutates: true,
  ...change,
})

export const raftRemove = defineOperation({
  name: 'raft.remove',
  summary: 'Remove a voter or learner, even a live one',
  method: 'DELETE',
  path: '/v1/raft/members/{id}',
  input: () =>
    z.strictObject({
      id: nodeId,
      force: z.boolean().optional().describe('Remove it even if it may hold a needed copy of stored data.'),
    }),
  output: changed,
  permission: 'admin',
  mutates: true,
  ...change,
})

export const tokenList = defineOperation({
  name: 'token.list',
  summary: 'List the join tokens, without their secrets',
  method: 'GET',
  path: '/v1/tokens',
  input: () => z.strictObject({}),
  output: () => z.object({ tokens: z.array(tokenSchema) }),
  permission: 'admin',
  mutates: false,
})

export const tokenCreate = defineOperation({
  name: 'token.create',
  summary: 'Create a join token',
  method: 'POST',
  path: '/v1/tokens',
  input: () =>
    z.strictObject({
      expiresInMs: integerBetween(joinTokenLifetimeMinMs, joinTokenLifetimeMaxMs)
        .nullish()
        .describe('Default: one hour.'),
      uses: integerBetween(1, joinTokenUsesMax).nullish().describe('Default: 1.'),
      note: z
        .string(`expected a string of at most ${joinTokenNoteMax} characters`)
        .refine((text) => text.length <= joinTokenNoteMax)
        .nullish(),
      replace: z
        .string()
        .nullish()
        .describe('A dead member. It is replaced as by `node.replace`, and the link admits one machine under its id.'),
    }),
  output: createdTokenSchema,
  permission: 'admin',
  mutates: true,
  ...change,
})

export const tokenRevoke = defineOperation({
  name: 'token.revoke',
  summary: 'Revoke a join token',
  method: 'DELETE',
  path: '/v1/tokens/{id}',
  input: () =>
    z.strictObject({ id: z.string().refine(isJoinTokenId, 'expected a join token id: 16 hexadecimal digits') }),
  output: changed,
  permission: 'admin',
  mutates: true,
  ...change,
})
