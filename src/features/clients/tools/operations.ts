/** Operations that list the catalog and call tools without an MCP session. */
import { z } from 'zod'
import { integerBetween } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'
import { rawJsonObject } from '../../../operations/raw-json.ts'

const entry = { server: z.string(), definition: rawJsonObject.describe('The entry as MCP clients see it.') }
const namedEntries = z.array(z.object({ name: z.string(), ...entry }))

export const toolList = defineOperation({
  name: 'tool.list',
  readsCatalog: true,
  summary: 'List the tools of all servers',
  method: 'GET',
  path: '/v1/tools',
  input: () => z.strictObject({}),
  output: () => z.object({ tools: namedEntries }),
  permission: 'discover',
  mutates: false,
})

export const promptList = defineOperation({
  name: 'prompt.list',
  readsCatalog: { lists: ['prompts'] },
  summary: 'List the prompts of all servers',
  method: 'GET',
  path: '/v1/prompts',
  input: () => z.strictObject({}),
  output: () => z.object({ prompts: namedEntries }),
  permission: 'discover',
  mutates: false,
})

export const resourceList = defineOperation({
  name: 'resource.list',
  readsCatalog: { lists: ['resources', 'resourceTemplates'] },
  summary: 'List the resources and resource templates of all servers',
  method: 'GET',
  path: '/v1/resources',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      resources: z.array(z.object({ uri: z.string(), ...entry })),
      resourceTemplates: z.array(z.object({ uriTemplate: z.string(), ...entry })),
    }),
  permission: 'discover',
  mutates: false,
})

export const toolCall = defineOperation({
  name: 'tool.call',
  summary: 'Call a tool by its public name',
  method: 'POST',
  path: '/v1/tools/{name}/call',
  input: () =>
    z.strictObject({
      name: z.string(),
      arguments: rawJsonObject.optional(),
      idempotencyKey: z
        .string()
        .min(1)
        .max(255)
        .optional()
        .describe('Calls with the same key run once and get the same answer.'),
      timeoutMs: integerBetween(1, 3_600_000).nullable().default(null).describe("Default: the server's timeout."),
    }),
  output: () => z.object({ result: rawJsonObject.describe("The server's result, which may have `isError`.") }),
  permission: 'use',
  mutates: true,
  charge: 'calls',
  entry: { list: 'tools', field: 'name' },
  // The call that it makes has its own record, and is authorized again.
  audit: { isRecorded: false, hidesArguments: true },
  worksWithoutLeader: true,
  drain: 'wait',
  tool: { name: 'call_tool', tier: 'all' },
  idempotencyKey: true,
  rawFields: ['arguments'],
  bodyRequired: true,
})

export const toolShow = defineOperation({
  name: 'tool.show',
  readsCatalog: true,
  summary: 'Show the definition of a tool',
  method: 'GET',
  path: '/v1/tools/{name}',
  input: () => z.strictObject({ name: z.string() }),
  output: () =>
    namedEntries.element.extend({
      readOnly: z.boolean().describe('Whether the operator marks the tool as read-only and allows retries.'),
    }),
  permission: 'discover',
  mutates: false,
  entry: { list: 'tools', field: 'name', isConcealed: true },
})

export const toolSearch = defineOperation({
  name: 'tool.search',
  readsCatalog: true,
  summary: 'Search the tools of all servers by keywords',
  description: 'Returns the best matches with the public names and input schemas needed to call them.',
  method: 'GET',
  path: '/v1/tools',
  selectedBy: 'query',
  input: () =>
    z.strictObject({
      query: z.string().trim().min(1, 'the query is empty').max(2000).describe('Words that describe the task.'),
      server: z.string().optional().describe('Search only this server.'),
      limit: integerBetween(1, 1000).default(10),
    }),
  output: () => z.object({ tools: z.array(namedEntries.element.extend({ score: z.number() })), total: z.int() }),
  permission: 'discover',
  mutates: false,
  tool: { name: 'search_tools', tier: 'read' },
})
