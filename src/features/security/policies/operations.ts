/** Operations that list policies and explain their decision about a call. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'
import { rawJsonObject } from '../../../operations/raw-json.ts'

const mode = z.enum(['enforce', 'report'])

export const policyList = defineOperation({
  name: 'policy.list',
  summary: 'List the policies in force on this node',
  method: 'GET',
  path: '/v1/policies',
  input: z.strictObject({}),
  output: z.object({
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

export const policyTest = defineOperation({
  name: 'policy.test',
  summary: 'Explain what the policies would do with a call',
  description: 'Calls neither the tool nor a guard.',
  method: 'POST',
  path: '/v1/policies/test',
  principals: { field: 'principal', keepsUnknown: true },
  input: z.strictObject({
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
  output: z.object({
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
    warnings: z.array(z.string()),
  }),
  permission: 'read',
  mutates: false,
  readsCatalog: true,
  rawFields: ['arguments'],
  bodyRequired: true,
})
