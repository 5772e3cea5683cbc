/** Operations on API keys and on the caller's identity. */
import { z } from 'zod'
import { accessNamePattern } from '../../../model/principal.ts'
import { integerBetween, timestamp } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'

const name = z
  .string()
  .refine((text) => accessNamePattern.test(text), 'expected 1 to 64 letters, digits, spaces or . _ @ : / -')
const strings = z.array(z.string())

const key = z.object({
  name: z.string(),
  roles: strings,
  source: z.enum(['file', 'api']),
  status: z.enum(['active', 'expired', 'revoked']),
  createdAt: timestamp.nullable(),
  createdBy: z.string().nullable(),
  expiresAt: timestamp.nullable(),
})

export const authWhoami = defineOperation({
  name: 'auth.whoami',
  summary: "Show the caller's identity and rights",
  description: 'Every authenticated caller may use this operation, even without a role.',
  method: 'GET',
  path: '/v1/whoami',
  input: z.strictObject({}),
  output: z.object({
    authentication: z.boolean(),
    principal: z.string().nullable(),
    roles: strings,
    operations: strings.describe('The names of the operations that the caller may invoke.'),
    tools: strings,
    resources: strings,
    prompts: strings,
    groups: strings.describe('The groups that a role of the caller is held to.'),
    claims: z.record(z.string(), z.unknown()).describe('What policies read as `principal.claims`.'),
    rateLimit: z.object({ requests: z.number(), perMs: z.number() }).nullable(),
  }),
  permission: 'discover',
  mutates: false,
})

export const keyCreate = defineOperation({
  name: 'key.create',
  summary: 'Create an API key',
  method: 'POST',
  path: '/v1/keys',
  input: z.strictObject({
    name,
    roles: z.array(name).min(1).max(64),
    expiresInMs: integerBetween(1, 3650 * 86_400_000)
      .optional()
      .describe('Default: the key does not expire.'),
  }),
  output: key.extend({ key: z.string().describe('The secret. It is not stored and cannot be shown again.') }),
  permission: 'admin',
  mutates: true,
  audit: { fields: ({ roles }) => ({ roles }) },
  status: 201,
})

export const keyList = defineOperation({
  name: 'key.list',
  summary: 'List API keys',
  method: 'GET',
  path: '/v1/keys',
  input: z.strictObject(pageInput),
  output: z.object({ keys: z.array(key), ...pageOutput }),
  permission: 'admin',
  mutates: false,
})

export const keyRevoke = defineOperation({
  name: 'key.revoke',
  summary: 'Revoke an API key on all nodes and close its streams',
  method: 'DELETE',
  path: '/v1/keys/{name}',
  input: z.strictObject({ name }),
  output: z.object({
    name: z.string(),
    revoked: z.literal(true),
    unconfirmed: strings.describe('Nodes that may accept the key until they reach the leader again.'),
  }),
  permission: 'admin',
  mutates: true,
  // A revocation that failed may have been given the secret instead of the name.
  audit: { fields: (_, output) => (output === undefined ? { target: undefined } : {}) },
})
