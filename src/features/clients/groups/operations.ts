/** The operations on groups. */
import { z } from 'zod'
import { groupNamePattern } from '../../../model/server/group.ts'
import { consistency, managingOwner } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'

const name = z
  .string()
  .regex(groupNamePattern, 'must have 1 to 48 characters from A-Z a-z 0-9 _ -')
  .refine((given) => given !== '__proto__', 'cannot be __proto__')

const summary = z.object({
  name: z.string(),
  path: z.string().describe('The MCP endpoint.'),
  source: z.enum(['file', 'api', 'servers']).describe('With `servers`, only the `groups` of servers name the group.'),
  revision: z.int().nullable().describe('For `ifRevision`. Null unless the source is `api`.'),
  discovery: z.enum(['list', 'search']),
  servers: z.array(z.string()),
  toolCount: z.int(),
  warnings: z.array(z.string()).describe('What does not fit the tools that the servers list now.'),
})

const group = summary.extend({
  node: z.string().optional().describe('The node whose file defines it.'),
  definition: z.record(z.string(), z.unknown()).nullable().describe('Without the keys that have their default.'),
  tools: z.array(
    z.object({
      name: z.string().describe('The name that clients see.'),
      tool: z.string().describe('The real tool.'),
      server: z.string(),
      description: z.string().nullable(),
      fixed: z.array(z.string()).describe('The names of the fixed arguments.'),
      defaults: z.array(z.string()).describe('The names of the arguments with a default.'),
    }),
  ),
})

export const groupApply = defineOperation({
  name: 'group.apply',
  summary: 'Create or replace a group',
  description: 'Returns 409 for a group that a configuration file defines.',
  method: 'PUT',
  path: '/v1/groups/{name}',
  input: () =>
    z.strictObject({
      name,
      definition: z.string().describe('YAML or JSON.'),
      ifRevision: z.int().min(0).optional().describe('Applies only at this revision; 0 if the group must not exist.'),
      owner: managingOwner,
    }),
  output: group,
  permission: 'operate',
  mutates: true,
  query: ['ifRevision', 'owner'],
  body: { field: 'definition', format: 'text' },
  bodyBytesMax: 1024 * 1024,
})

export const groupList = defineOperation({
  name: 'group.list',
  summary: 'List groups',
  method: 'GET',
  path: '/v1/groups',
  input: () => z.strictObject({ ...pageInput, consistency }),
  output: () => z.object({ groups: z.array(summary), ...pageOutput }),
  permission: 'read',
  mutates: false,
})

export const groupShow = defineOperation({
  name: 'group.show',
  summary: "Show a group's definition and the tools that it serves",
  method: 'GET',
  path: '/v1/groups/{name}',
  input: () => z.strictObject({ name, consistency }),
  output: group,
  permission: 'read',
  mutates: false,
})

export const groupDelete = defineOperation({
  name: 'group.delete',
  summary: 'Delete a group that was created through the API',
  method: 'DELETE',
  path: '/v1/groups/{name}',
  input: () => z.strictObject({ name }),
  output: () => z.object({ name: z.string(), warnings: z.array(z.string()).optional() }),
  permission: 'operate',
  mutates: true,
  proposes: (input) => ({ groups: { [input.name]: null } }),
})
