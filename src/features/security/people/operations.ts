/** Operations on people: API keys and users of the issuer alike. */
import { z } from 'zod'
import { timestamp } from '../../../operations/fields.ts'
import { defineOperation, type AuditRule } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'
import { holdings, isSecret } from '../access/operations.ts'

const id = z
  .string()
  .min(1)
  .max(1024)
  .describe('A principal such as `key:ada` or `jwt:SUBJECT`, or a name that only one person has.')
const strings = z.array(z.string())

const person = z.object({
  id: z.string().describe('The principal.'),
  name: z.string().nullable().describe("A key's name, or the name in a user's newest token."),
  source: z.enum(['key', 'issuer', 'program']).describe('`program`: the `authenticate` hook of an embedding program.'),
  status: z.enum(['active', 'expired', 'revoked', 'removed']),
  roles: strings.describe("A key's roles, or those of a user's newest token."),
  lastUsedAt: timestamp.nullable().describe('Its last request. Null if none is known.'),
  removedAt: timestamp.nullable(),
  removedBy: z.string().nullable(),
})

const removal = z.object({
  ends: holdings,
  pauses: holdings.describe('Paused until someone applies the workflow again.'),
  stays: holdings.describe('What the person has made that outlives them.'),
  unattributed: holdings.describe('What they may have made or changed, whose author only the audit log has.'),
  runsToUndo: z
    .array(z.object({ id: z.string(), workflow: z.string(), steps: strings }))
    .describe("Runs whose compensations or `finally` steps need the person's rights, and are left to you."),
})

const unconfirmed = strings.describe('Nodes that learn of the change only when they reach the leader again.')
const unreachable = strings.describe('Nodes that did not answer. Up to five minutes of their requests may be missing.')

/** The id may be a name, or a secret that was given by mistake. */
const audit: AuditRule = {
  fields: ({ id: given }, output) => ({
    target: (output as { id: string } | undefined)?.id ?? (isSecret(given) ? undefined : given),
  }),
}

export const personList = defineOperation({
  name: 'person.list',
  summary: 'List the API keys and the users who have made a request',
  description: 'Works without a quorum.',
  method: 'GET',
  path: '/v1/people',
  input: () =>
    z.strictObject({
      search: z.string().max(256).optional().describe('Only those whose id or name contains this text, in any case.'),
      ...pageInput,
    }),
  output: () => z.object({ people: z.array(person), unreachable, ...pageOutput }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: false,
})

export const personShow = defineOperation({
  name: 'person.show',
  summary: 'Show a person, what they hold, and what their removal would do',
  method: 'GET',
  path: '/v1/people/{id}',
  input: () => z.strictObject({ id }),
  output: () =>
    person.extend({
      isLastAdmin: z.boolean().describe('Whether no other admin is known.'),
      holdings,
      removal,
      unreachable,
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: false,
})

export const personRemove = defineOperation({
  name: 'person.remove',
  summary: 'Remove a person, and end everything that acts for them',
  description:
    "A key is revoked. A user's tokens are refused until `person.readmit`, also if the user has never made a request. It is safe to repeat.",
  method: 'DELETE',
  path: '/v1/people/{id}',
  input: () =>
    z.strictObject({
      id,
      force: z
        .boolean()
        .optional()
        .describe('Remove them even if no other admin is known, or a newer key has their name.'),
    }),
  output: () =>
    removal.extend({
      id: z.string(),
      name: z.string().nullable(),
      removed: z.literal(true),
      unconfirmed,
      warnings: strings,
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
  audit,
})

export const personReadmit = defineOperation({
  name: 'person.readmit',
  summary: "Accept a removed user's tokens again",
  description:
    'The user starts with no accounts, files or grants, and their schedules stay paused. It is safe to repeat.',
  method: 'POST',
  path: '/v1/people/{id}/readmit',
  input: () => z.strictObject({ id }),
  output: () => z.object({ id: z.string(), readmitted: z.literal(true), unconfirmed }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
  audit,
})
