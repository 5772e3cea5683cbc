/** Operations that inspect placement. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'

const unplaced = z.object({
  server: z.string(),
  remaining: z.int().describe('How many replicas the server would still have.'),
  reason: z.string(),
})

const node = z.lazy(() =>
  z.object({
    node: z.string(),
    replicas: z.int(),
    fits: z.boolean().describe('Whether the cluster would keep its majority, and could place all these replicas.'),
    keepsMajority: z.boolean().describe('Without a majority, writes stop and no replica moves.'),
    isDown: z.boolean().describe('The node is down already.'),
    unplaced: z.array(unplaced),
  }),
)

export const serverHeadroom = defineOperation({
  name: 'server.headroom',
  summary: 'For each node, tell whether the cluster would keep its majority and its replicas if the node were lost',
  method: 'GET',
  path: '/v1/placement/headroom',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      fits: z.boolean().describe('Whether the cluster can lose any one node.'),
      nodes: z.array(node),
    }),
  permission: 'read',
  mutates: false,
})
