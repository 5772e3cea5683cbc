/** Operations that review and approve changed tool definitions. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'

const named = z.strictObject({ name: z.string() })
const jsonText = z.string().nullable().describe('The value as JSON text, or null if it is absent.')

const change = z.lazy(() =>
  z.object({
    id: z.string().describe('Identifies this exact definition.'),
    tool: z.string(),
    kind: z.enum(['added', 'changed', 'removed']),
    differences: z.array(z.object({ path: z.string(), before: jsonText, after: jsonText })),
  }),
)

export const serverDiff = defineOperation({
  name: 'server.diff',
  summary: "Show how a server's tools differ from the approved definitions",
  method: 'GET',
  path: '/v1/servers/{name}/pins',
  input: named,
  output: () =>
    z.object({
      name: z.string(),
      pinning: z.enum(['report', 'withhold']),
      pinned: z.int().describe('The number of approved definitions.'),
      changes: z.array(change),
      unreachable: z.array(z.string()).describe('Nodes whose replica could not be compared.'),
    }),
  permission: 'read',
  mutates: false,
})

export const serverApprove = defineOperation({
  name: 'server.approve',
  summary: 'Approve changed tool definitions',
  description: 'Returns 409 and approves nothing if one of the changes is no longer pending.',
  method: 'POST',
  path: '/v1/servers/{name}/pins',
  input: () => named.extend({ ids: z.array(z.string().max(200)).min(1).max(5000) }),
  output: () => z.object({ name: z.string(), approved: z.array(change) }),
  permission: 'operate',
  mutates: true,
})

export const serverUnpin = defineOperation({
  name: 'server.unpin',
  summary: "Forget a server's approvals, so that its next listing is trusted",
  method: 'DELETE',
  path: '/v1/servers/{name}/pins',
  input: named,
  output: () => z.object({ name: z.string(), removed: z.boolean() }),
  permission: 'operate',
  mutates: true,
})
