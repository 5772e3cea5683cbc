/** Operations that read resources and prompts without an MCP session. */
import { z } from 'zod'
import { integerBetween } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { rawJson, rawJsonObject } from '../../../operations/raw-json.ts'

const optionalText = z.string().nullish()

export const listedResource = z.object({
  uri: z.string(),
  name: optionalText,
  title: optionalText,
  description: optionalText,
  mimeType: optionalText,
})
export const resourceContents = z.array(
  z.object({ uri: optionalText, mimeType: optionalText, text: optionalText, blob: optionalText }),
)

const gatheredServer = z.lazy(() =>
  z.object({
    name: z.string(),
    priority: z.number(),
    domains: z.array(z.string()),
    capabilities: z.union([z.array(z.string()), z.record(z.string(), z.unknown())]),
    resources: z.array(listedResource.extend({ contents: resourceContents })),
    durationMs: z.number(),
  }),
)
export type GatheredServer = View<typeof gatheredServer>
export type GatheredResource = GatheredServer['resources'][number]

export const gatherFailures = z
  .array(z.object({ server: z.string(), code: z.string(), message: z.string() }))
  .describe('The servers that were left out. Empty unless `failFast` is false.')

export const gatherScope = {
  domain: z.string().min(1).optional().describe('Use only the servers of this domain.'),
  failFast: z.boolean().optional().describe('Set to false to continue without the servers that fail.'),
}

const match = z.object({
  server: z.string(),
  entity: z.object({
    name: z.string(),
    kind: z.enum(['resource', 'key']),
    uri: z.string(),
    path: z.array(z.string()).optional().describe('For a nested key: the keys that lead to it, and the key itself.'),
    value: rawJson.describe('JSON or text; null for a binary resource.'),
  }),
  priority: z.number(),
  score: z.number().describe('1 for an exact match.'),
})
export const resolution = match.extend({ conflicts: z.array(match).describe('Matches on other servers that lost.') })

export const resourceGather = defineOperation({
  name: 'resource.gather',
  readsCatalog: { lists: ['resources'] },
  summary: 'List and read the current resources of all servers, in priority order',
  method: 'POST',
  path: '/v1/resources/gather',
  input: () =>
    z.strictObject({
      ...gatherScope,
      timeoutMs: integerBetween(1, 600_000).optional().describe('The time allowed for each server.'),
    }),
  output: () => z.object({ servers: z.array(gatheredServer), failures: gatherFailures }),
  permission: 'use',
  mutates: false,
  drain: 'wait',
  reportsProgress: true,
  tool: { name: 'gather_resources', tier: 'read' },
})

export const resourceResolve = defineOperation({
  name: 'resource.resolve',
  readsCatalog: { lists: ['resources'] },
  summary: 'Find the server that defines an entity, and its definition',
  description: 'Searches resource names and the keys of JSON resources, five levels deep. Tolerates case and typos.',
  method: 'POST',
  path: '/v1/resources/resolve',
  input: () =>
    z.strictObject({
      name: z.string().min(1).max(1000),
      ...gatherScope,
      threshold: z.number().min(0).max(1).optional().describe('The lowest acceptable score. Default: 0.8.'),
    }),
  output: () => resolution.extend({ failures: gatherFailures }),
  permission: 'use',
  mutates: false,
  drain: 'wait',
  reportsProgress: true,
  tool: { name: 'resolve_entity', tier: 'read' },
})

const serverResult = z.object({ server: z.string(), result: rawJsonObject.describe("The server's result.") })

export const resourceRead = defineOperation({
  name: 'resource.read',
  readsCatalog: { lists: ['resources', 'resourceTemplates'] },
  summary: 'Read a resource',
  method: 'POST',
  path: '/v1/resources/read',
  input: () =>
    z.strictObject({
      uri: z.string().min(1).max(8192),
      server: z.string().optional().describe('Default: the highest-ranking server that has the URI.'),
    }),
  output: serverResult,
  permission: 'use',
  mutates: false,
  entry: { list: 'resources', field: 'uri', isConcealed: true },
  drain: 'wait',
})

export const promptGet = defineOperation({
  name: 'prompt.get',
  readsCatalog: { lists: ['prompts'] },
  summary: 'Render a prompt by its public name',
  method: 'POST',
  path: '/v1/prompts/{name}/get',
  input: () => z.strictObject({ name: z.string(), arguments: z.record(z.string(), z.string()).default({}) }),
  output: serverResult,
  permission: 'use',
  mutates: false,
  entry: { list: 'prompts', field: 'name', isConcealed: true },
  drain: 'wait',
})
