/** Operations on the grants that users have given to MCP clients. */
import { z } from 'zod'
import { namesOutput, timestamp } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'

const grant = z.lazy(() =>
  z.object({
    id: z.string(),
    principal: z.string(),
    client: z.string().describe('The name that the client gave itself.'),
    clientUrl: z.string().nullable().describe("The client's metadata document. Null if it registered."),
    redirectsTo: z.string().describe('The host or application that received the code, or `(assertion)`.'),
    endpoint: z.string().describe('The path at which its tokens are valid.'),
    createdAt: timestamp,
    refreshedAt: timestamp,
    expiresAt: timestamp.describe('When the grant ends unless the client refreshes its token.'),
  }),
)

export const grantList = defineOperation({
  name: 'grant.list',
  summary: 'List the MCP clients that users have allowed to act for them',
  description: "An admin sees everyone's grants. Any other principal sees its own.",
  method: 'GET',
  path: '/v1/grants',
  input: () =>
    z.strictObject({
      principal: z
        .string()
        .max(1024)
        .optional()
        .describe('Only the grants of this principal, such as `key:ada` or `ada`.'),
      ...pageInput,
    }),
  output: () =>
    z.object({
      isEnabled: z.boolean().describe('Whether the cluster issues and accepts its own tokens.'),
      grants: z.array(grant),
      ...namesOutput,
      ...pageOutput,
    }),
  principals: { field: 'principal', shownIn: ({ grants }) => grants.map(({ principal }) => principal) },
  permission: 'discover',
  mutates: false,
})

export const grantRevoke = defineOperation({
  name: 'grant.revoke',
  summary: 'Revoke a grant on all nodes and close its streams',
  description: "An admin may revoke anyone's grant. Any other principal may revoke its own.",
  method: 'DELETE',
  path: '/v1/grants/{id}',
  input: () => z.strictObject({ id: z.string().max(1024) }),
  output: () =>
    z.object({
      id: z.string(),
      revoked: z.literal(true),
      unconfirmed: z.array(z.string()).describe('Nodes that may accept its tokens until they reach the leader again.'),
    }),
  permission: 'discover',
  mutates: true,
})
