/** The operation that says what a change would strand. */
import { z } from 'zod'
import { settingSections } from '../../model/cluster/settings.ts'
import { defineOperation, type View } from '../../operations/operation.ts'

const consequence = z.lazy(() =>
  z.object({
    kind: z.enum([
      'files',
      'accounts',
      'workflow',
      'schedule',
      'webhook',
      'group',
      'policy',
      'role',
      'admin',
      'server',
    ]),
    name: z
      .string()
      .nullable()
      .describe(
        'The object. For files and accounts, their server. Null if it concerns several, or you may not read it.',
      ),
    count: z.int().optional().describe('How many users, or objects that you may not read.'),
    users: z.array(z.string()).optional().describe('Whose files or accounts, if you may list people.'),
    liftsRule: z.boolean().optional().describe("A server's new tools escape a restriction."),
    text: z.string(),
  }),
)

export type Consequence = View<typeof consequence>

const versions = z.record(z.string().max(256), z.record(z.string(), z.unknown()).nullable()).optional()

export const changePreview = defineOperation({
  name: 'change.preview',
  summary: 'Show what a change would strand, and what is broken already',
  description:
    'It changes nothing. Each object is given by name as a file has it, and null removes it. The caller needs the rights to make the change.',
  method: 'POST',
  path: '/v1/changes/preview',
  input: () =>
    z.strictObject({
      servers: versions,
      workflows: versions,
      groups: versions,
      settings: z.partialRecord(z.enum(settingSections), z.unknown()).optional(),
      keys: z
        .record(z.string().max(256), z.array(z.string()).nullable())
        .optional()
        .describe('The roles of API keys. Not together with `settings`.'),
    }),
  output: () =>
    z.object({
      consequences: z.array(consequence).describe('What works now, and would not afterwards.'),
      broken: z.array(consequence).describe('What does not work now, and would not afterwards either.'),
    }),
  permission: 'read',
  mutates: false,
  bodyBytesMax: 32 * 2 ** 20,
  audit: { hidesArguments: true },
})
