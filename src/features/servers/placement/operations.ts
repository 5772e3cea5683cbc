/** Operations that inspect placement. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'

const unplaced = z.object({
  server: z.string(),
  remaining: z.int().describe('How many replicas the server would still have.'),
  reason: z.string(),
})

export const serverHeadroom = defineOperation({
  name: 'server.headroom',
  summary: 'For each node, tell whether its replicas would fit on the other nodes if it were lost',
  method: 'GET',
  path: '/v1/placement/headroom',
  input: z.strictObject({}),
  output: z.object({
    fits: z.boolean().describe('Whether the cluster can lose any one node.'),
    nodes: z.array(z.object({ node: z.string(), replicas: z.int(), fits: z.boolean(), unplaced: z.array(unplaced) })),
  }),
  permission: 'read',
  mutates: false,
})
