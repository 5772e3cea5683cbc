/** Operations that list policies and explain their decision about a call. */
import { z } from 'zod'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { rawJsonObject } from '../../../operations/raw-json.ts'

const mode = z.enum(['enforce', 'report'])

export const policyList = defineOperation({
  name: 'policy.list',
  summary: 'List the policies in force on this node',
  method: 'GET',
  path: '/v1/policies',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      policies: z.array(
        z.object({
          name: z.string(),
          tools: z.array(z.string()),
          when: z.string().nullable(),
          deny: z.string().nullable(),
          approval: z.object({ roles: z.array(z.string()), timeoutMs: z.number() }).nullable(),
          check: z.object({ tool: z.string(), on: z.enum(['arguments', 'result']), timeoutMs: z.number() }).nullable(),
          mode,
          nodes: z
            .array(z.string())
            .describe("The nodes whose file has this name. The last one's version applies. Empty for a stored policy."),
          toolCount: z.int().describe('How many listed tools the patterns match.'),
        }),
      ),
      warnings: z.array(z.string()),
    }),
  permission: 'read',
  mutates: false,
})

const obstacle = z.lazy(() =>
  z.object({
    kind: z.enum(['role', 'group', 'filter', 'version', 'server', 'account', 'collision']),
    name: z.string().optional().describe('Of the role, the group or the server.'),
    version: z.int().optional(),
    message: z.string(),
  }),
)
export type Obstacle = View<typeof obstacle>

const toolAccess = z.lazy(() =>
  z.object({
    isAllowed: z
      .boolean()
      .describe('Whether the principal can reach the tool at some endpoint. Policies apply after that.'),
    endpoints: z.array(
      z.object({
        path: z.string(),
        name: z.string(),
        isSearched: z.boolean().describe('Only a search finds it there.'),
      }),
    ),
    hiddenBy: z.array(obstacle).describe('What hides it at the other endpoints.'),
  }),
)
export type ToolAccess = View<typeof toolAccess>

export const policyTest = defineOperation({
  name: 'policy.test',
  summary: 'Explain what the policies would do with a call',
  description:
    'Calls neither the tool nor a guard. If the tool does not exist, the 404 tells an admin why, also in `hiddenBy`.',
  method: 'POST',
  path: '/v1/policies/test',
  principals: { field: 'principal', keepsUnknown: true },
  input: () =>
    z.strictObject({
      tool: z.string().max(1024),
      arguments: rawJsonObject.optional(),
      principal: z
        .union([
          z.string().max(1024),
          z.strictObject({
            id: z.string().max(1024),
            roles: z.array(z.string().max(1024)).max(1000).optional(),
            claims: z.record(z.string(), z.unknown()).optional(),
            data: z.record(z.string(), z.unknown()).optional(),
          }),
        ])
        .optional()
        .describe('An id such as `key:ci`, or `{id, roles, claims, data}`. Default: the caller.'),
    }),
  output: () =>
    z.object({
      tool: z.string(),
      principal: z.object({ id: z.string(), roles: z.array(z.string()) }),
      decision: z.enum(['allow', 'deny', 'approval', 'check']).describe('`check`: it depends on a guard.'),
      policy: z.string().nullable().describe('The policy behind the decision.'),
      reason: z.string().nullable(),
      policies: z
        .array(
          z.object({
            name: z.string(),
            mode,
            when: z.string().nullable(),
            effect: z.enum(['none', 'deny', 'approval', 'check']).describe('`none`: the condition is false.'),
            reason: z.string().nullable(),
          }),
        )
        .describe('Every policy that names the tool.'),
      access: toolAccess.optional().describe('For admins. `decision` covers only the policies.'),
      warnings: z.array(z.string()),
    }),
  permission: 'read',
  mutates: false,
  readsCatalog: true,
  rawFields: ['arguments'],
  bodyRequired: true,
})
