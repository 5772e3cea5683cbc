/** Operations on API keys and on the caller's identity. */
import { z } from 'zod'
import { holdingKinds } from '../../../model/identity/holding.ts'
import { accessNamePattern } from '../../../model/identity/principal.ts'
import { integerBetween, namesOutput, timestamp } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'

export const name = z
  .string()
  .refine((text) => accessNamePattern.test(text), 'expected 1 to 64 letters, digits, spaces or . _ @ : / -')
const strings = z.array(z.string())

/** Whether a name has the form of a key or of an invitation's secret. */
export const isSecret = (text: unknown): boolean => typeof text === 'string' && /^q[ki]1\./.test(text)

export const keyLifeMs = integerBetween(1, 3650 * 86_400_000)
export const roleNames = z.array(name).min(1).max(64)

export const newKey = z
  .string()
  .refine((text) => /^qk1\.[\w-]{43}$/.test(text), 'expected "qk1." and 32 random bytes in base64url')
  .optional()
  .describe('The new secret, for a caller that must not lose it with the response. Default: the node draws one.')

export const holdings = z.array(
  z.object({
    kind: z.enum(holdingKinds),
    text: z.string(),
    names: strings.optional().describe('Up to 10,000 names, if `text` shows only the first five.'),
  }),
)

const unattributed = holdings.describe('What the key may have made or changed, whose author only the audit log has.')

const key = z.object({
  name: z.string(),
  principal: z.string(),
  roles: strings,
  source: z.enum(['file', 'api']),
  status: z.enum(['active', 'expired', 'revoked']),
  createdAt: timestamp.nullable(),
  createdBy: z.string().nullable(),
  expiresAt: timestamp.nullable(),
  rotatedAt: timestamp.nullable(),
})

export const keyWithSecret = key.extend({
  key: z.string().describe('The secret. It is not stored and cannot be shown again.'),
})
const unconfirmed = strings.describe('Nodes that may accept the old secret until they reach the leader again.')

export const authWhoami = defineOperation({
  name: 'auth.whoami',
  summary: "Show the caller's identity and rights",
  description: 'Every authenticated caller may use this operation, even without a role.',
  method: 'GET',
  path: '/v1/whoami',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      authentication: z.boolean(),
      principal: z.string().nullable(),
      roles: strings,
      operations: strings.describe('The names of the operations that the caller may invoke.'),
      tools: strings,
      resources: strings,
      prompts: strings,
      groups: strings.describe('The groups that a role of the caller is restricted to.'),
      claims: z.record(z.string(), z.unknown()).describe('What policies read as `principal.claims`.'),
      rateLimit: z.object({ requests: z.number(), perMs: z.number() }).nullable(),
      ...namesOutput,
    }),
  principals: { shownIn: ({ principal }) => [principal] },
  permission: 'discover',
  mutates: false,
})

export const keyCreate = defineOperation({
  name: 'key.create',
  summary: 'Create an API key',
  method: 'POST',
  path: '/v1/keys',
  input: () =>
    z.strictObject({
      name,
      roles: roleNames,
      expiresInMs: keyLifeMs.optional().describe('Default: the key does not expire.'),
      fresh: z
        .boolean()
        .optional()
        .describe('Take over nothing from earlier keys of this name. Default: true if they have left anything.'),
    }),
  output: () =>
    keyWithSecret.extend({
      takesOver: holdings,
      declines: holdings.describe('What earlier keys of the name have left, and a fresh key does not get.'),
      warnings: strings.optional(),
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
  audit: { fields: ({ roles }) => ({ roles }) },
  status: 201,
})

export const keyList = defineOperation({
  name: 'key.list',
  summary: 'List API keys',
  method: 'GET',
  path: '/v1/keys',
  input: () => z.strictObject(pageInput),
  output: () => z.object({ keys: z.array(key), ...pageOutput }),
  permission: 'admin',
  mutates: false,
})

export const keyHoldings = defineOperation({
  name: 'key.holdings',
  summary: 'Show what revoking a key would delete, and what a new key of its name would take over',
  method: 'GET',
  path: '/v1/keys/{name}/holdings',
  input: () => z.strictObject({ name }),
  output: () =>
    z.object({
      isActive: z.boolean().describe('Whether an active key has this name.'),
      isLastAdmin: z.boolean(),
      deletes: holdings,
      leaves: holdings.describe('What belongs to the principal, and outlives the key.'),
      made: holdings.describe('What else it has made that outlives it. No later key takes this over.'),
      unattributed,
    }),
  permission: 'admin',
  mutates: false,
})

export const keyRotate = defineOperation({
  name: 'key.rotate',
  summary: 'Give an API key a new secret',
  description:
    'Its processes, files, accounts, grants and runs stay, unless `endGrants` ends them. Every key with a role may rotate itself.',
  method: 'POST',
  path: '/v1/keys/{name}/rotate',
  input: () =>
    z.strictObject({
      name,
      overlapMs: integerBetween(0, 30 * 86_400_000)
        .default(0)
        .describe('How long the old secret still works.'),
      endGrants: z
        .boolean()
        .default(false)
        .describe('The old secret has leaked: end what it has left pending, and list what stays.'),
      newKey,
    }),
  output: () =>
    keyWithSecret.extend({
      overlapEndsAt: timestamp.nullable(),
      unconfirmed,
      ended: holdings.optional().describe('With `endGrants`, like the next three fields.'),
      stays: holdings.optional(),
      unattributed: unattributed.optional(),
      warnings: strings.optional(),
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
  audit: {
    fields: ({ name: given }, output) => (output === undefined && isSecret(given) ? { target: undefined } : {}),
  },
})

export const keyUpdate = defineOperation({
  name: 'key.update',
  summary: "Change an API key's roles",
  description: 'It stays the same person, with the same secret. Its open sessions, grants, runs and schedules follow.',
  method: 'PATCH',
  path: '/v1/keys/{name}',
  input: () =>
    z.strictObject({
      name,
      roles: roleNames.describe('They replace its roles.'),
      force: z.boolean().optional().describe('Change it even if no admin key remains.'),
    }),
  output: () =>
    key.extend({
      unconfirmed: strings.describe('Nodes that may apply the old roles until they reach the leader again.'),
      warnings: strings.optional(),
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
  audit: { fields: ({ name: given, roles }) => ({ roles, ...(isSecret(given) && { target: undefined }) }) },
  proposes: (input) => ({ keys: { [input.name]: input.roles } }),
})

export const keyRevoke = defineOperation({
  name: 'key.revoke',
  summary: 'Revoke an API key on all nodes and close its streams',
  method: 'DELETE',
  path: '/v1/keys/{name}',
  input: () =>
    z.strictObject({
      name,
      force: z.boolean().optional().describe('Revoke it even if it is the last admin key.'),
    }),
  output: () =>
    z.object({
      name: z.string(),
      revoked: z.literal(true),
      warnings: strings.optional(),
      unconfirmed,
      deleted: holdings.optional().describe('Its volumes, if it had any.'),
    }),
  permission: 'admin',
  mutates: true,
  // A revocation that failed may have been given the secret instead of the name.
  audit: { fields: (_, output) => (output === undefined ? { target: undefined } : {}) },
  proposes: (input) => ({ keys: { [input.name]: null } }),
})
