/** What a caller can choose from for its clients. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'

const counts = {
  tools: z.int().describe('The tools that the caller may use.'),
  prompts: z.int(),
  resources: z.int().describe('Listed resources and templates.'),
}

export const offerShow = defineOperation({
  name: 'offer.show',
  readsCatalog: { lists: ['tools', 'prompts', 'resources', 'resourceTemplates'] },
  summary: 'Show the servers and groups that the caller may use',
  description: 'Every principal with a role may use this operation.',
  method: 'GET',
  path: '/v1/offer',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      servers: z
        .array(z.object({ name: z.string(), description: z.string().nullable(), ...counts }))
        .describe('Those at `/mcp`. The description is `metadata.description`.'),
      groups: z.array(
        z.object({
          name: z.string(),
          discovery: z.enum(['list', 'search']),
          servers: z.array(z.string()),
          ...counts,
        }),
      ),
    }),
  permission: 'discover',
  mutates: false,
})
