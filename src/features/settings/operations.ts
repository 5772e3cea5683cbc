/** The operations on the settings that the cluster stores. */
import { z } from 'zod'
import { settingSections } from '../../model/cluster/settings.ts'
import { consistency, managingOwner, nodeId } from '../../operations/fields.ts'
import { defineOperation } from '../../operations/operation.ts'

export const sectionBytesMax = 1024 * 1024
export const affectedKeysMax = 20

const section = z.enum(settingSections)
const names = z.array(z.string())
const revision = z.int().describe('The log index of the last change of any section, or 0. For `ifRevision`.')

const change = z.lazy(() =>
  z.object({
    section: z.string(),
    name: z.string().nullable().describe('Of a role or a policy.'),
    action: z.enum(['add', 'change', 'remove', 'reorder']),
    keys: names.describe('The keys whose values differ, for `change`.'),
    affects: z.object({
      keys: names.describe(`The names of at most ${affectedKeysMax} API keys.`),
      keyCount: z.int(),
      tokens: z.boolean().describe('Whether it may affect people who sign in at the issuer.'),
    }),
  }),
)

const outcome = z.object({
  revision,
  changes: z.array(change).describe('Empty if the cluster stores the same already.'),
  overridden: z
    .array(z.object({ key: z.string(), files: names }))
    .describe("Given settings that are not in force, because these nodes' files have another value."),
  warnings: names,
  unconfirmed: names.describe('The nodes that have not confirmed the change.'),
})

const conditions = {
  dryRun: z.boolean().default(false).describe('Checks the change and reports its effects, but does not make it.'),
  ifRevision: z.int().min(0).optional().describe('Applies only at this revision.'),
}

const changing = {
  output: outcome,
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
} as const

export const settingsShow = defineOperation({
  name: 'settings.show',
  summary: 'Show the settings in force, and where each comes from',
  method: 'GET',
  path: '/v1/settings',
  input: () => z.strictObject({ consistency }),
  output: () =>
    z.object({
      revision,
      settings: z.array(
        z.object({
          key: z.string().describe('For example `auth.roles.analyst` or `alerts`.'),
          section: z.string(),
          name: z.string().nullable().describe('Of a role or a policy.'),
          value: z.unknown().describe('Without defaults and secrets. Null if its node does not answer.'),
          source: z.enum(['stored', 'file', 'lost-file']),
          nodes: names.describe(
            "The nodes whose file has this value. A file's `alerts`, `llm` and `audit.arguments` apply only there.",
          ),
          stored: z.enum(['no', 'same', 'different']).describe('Whether the cluster also stores it.'),
        }),
      ),
      stored: z
        .partialRecord(section, z.unknown())
        .describe('The stored sections as they were given. `[stored]` stands for a secret.'),
      departures: z
        .array(z.object({ node: z.string(), settings: names }))
        .describe("What only a member's file has, and its removal would take away."),
      warnings: names,
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: false,
})

export const settingsSet = defineOperation({
  ...changing,
  name: 'settings.set',
  summary: 'Store one section of the settings, or replace it',
  description:
    'The body is the value of the section, as in a file. `${NAME}` is never expanded. `[stored]` in place of a secret keeps the stored one.',
  method: 'PUT',
  path: '/v1/settings/{section}',
  input: () => z.strictObject({ section, value: z.unknown(), ...conditions }),
  query: ['dryRun', 'ifRevision'],
  body: { field: 'value', format: 'json' },
  bodyRequired: true,
  audit: { hidesArguments: true, fields: (input) => ({ target: targetOf([input['section']], input) }) },
  proposes: (input) => ({ settings: { [input.section]: input.value } }),
})

export const settingsDelete = defineOperation({
  ...changing,
  name: 'settings.delete',
  summary: 'Delete one stored section of the settings',
  method: 'DELETE',
  path: '/v1/settings/{section}',
  input: () => z.strictObject({ section, ...conditions }),
  audit: { fields: (input) => ({ target: targetOf([input['section']], input) }) },
  proposes: (input) => ({ settings: { [input.section]: null } }),
})

export const settingsUpdate = defineOperation({
  ...changing,
  name: 'settings.update',
  summary: 'Store or delete several sections of the settings at one moment',
  method: 'PATCH',
  path: '/v1/settings',
  input: () =>
    z.strictObject({
      sections: z.partialRecord(section, z.unknown()).describe('Each replaces its section. Null deletes it.'),
      owner: managingOwner,
      ...conditions,
    }),
  bodyBytesMax: settingSections.length * sectionBytesMax,
  audit: {
    hidesArguments: true,
    fields: (input) => ({ target: targetOf(Object.keys(input['sections'] ?? {}), input) }),
  },
  proposes: ({ sections }) => ({ settings: sections }),
})

export const settingsAdopt = defineOperation({
  ...changing,
  name: 'settings.adopt',
  summary: "Store the settings that a node's file declares, or declared before it was lost",
  description: 'It adopts no API key. A lost file then no longer wins over what is stored.',
  method: 'POST',
  path: '/v1/settings/adopt',
  input: () =>
    z.strictObject({
      node: nodeId.optional().describe('Default: the node that receives the request.'),
      discard: z.boolean().default(false).describe("Ends what the node's lost file has declared, and stores nothing."),
      dryRun: conditions.dryRun,
    }),
  output: () => outcome.extend({ node: z.string() }),
  audit: { fields: (input, output) => ({ target: targetOf([input['node'] ?? Object(output).node], input) }) },
})

function targetOf(parts: readonly unknown[], { dryRun }: Readonly<Record<string, unknown>>): string {
  return parts.join(', ') + (dryRun === true ? ' (dry run)' : '')
}
