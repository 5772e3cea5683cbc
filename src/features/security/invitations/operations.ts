/** Operations on invitations. Those under `/v1/invitation/` are for the holder of a link, and need no credential. */
import { z } from 'zod'
import { integerBetween, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type AuditFields } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'
import { holdings, keyLifeMs, keyWithSecret, name, newKey, roleNames } from '../access/operations.ts'

export const caLengthMax = 8192

const dayMs = 86_400_000
const token = z.string().max(256).describe('The part of the link that starts with `qi1.`, up to the next dot.')
const withLink = { permission: 'public', bodyBytesMax: 4096 } as const

const invitation = z.object({
  name: z.string(),
  roles: z.array(z.string()),
  status: z
    .enum(['pending', 'accepted', 'expired', 'void'])
    .describe('`void`: the key that made it has ended, leaked or lost its rights, or another key has its name.'),
  fresh: z.boolean(),
  createdBy: z.string(),
  createdAt: timestamp,
  expiresAt: timestamp,
  acceptedAt: timestamp.nullable(),
})

export const invitationCreate = defineOperation({
  name: 'invitation.create',
  summary: 'Create a link that gives its recipient an API key, once',
  description: 'It replaces an earlier invitation for the name.',
  method: 'POST',
  path: '/v1/invitations',
  input: () =>
    z.strictObject({
      name,
      roles: roleNames,
      expiresInMs: integerBetween(1, 90 * dayMs)
        .default(7 * dayMs)
        .describe('The life of the link.'),
      keyExpiresInMs: keyLifeMs.optional().describe('The life of the key. Default: it does not expire.'),
      fresh: z
        .boolean()
        .optional()
        .describe('Take over nothing from earlier keys of this name. Default: true if they have left anything.'),
      ca: z
        .string()
        .max(caLengthMax)
        .optional()
        .describe('PEM certificates for the link to pin. Default: the root in `tls.certFile`, if it has one.'),
    }),
  output: () =>
    invitation.extend({
      link: z.string().describe('It is not stored and cannot be shown again.'),
      replaced: z.boolean(),
      takesOver: holdings,
      declines: holdings.describe('What earlier keys of the name have left, and a fresh key does not get.'),
      warnings: z.array(z.string()),
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
  audit: { fields: ({ roles }) => ({ roles }) },
  status: 201,
})

export const invitationList = defineOperation({
  name: 'invitation.list',
  summary: 'List invitations, without their links',
  method: 'GET',
  path: '/v1/invitations',
  input: () => z.strictObject(pageInput),
  output: () => z.object({ invitations: z.array(invitation), ...pageOutput }),
  permission: 'admin',
  mutates: false,
})

export const invitationRevoke = defineOperation({
  name: 'invitation.revoke',
  summary: 'Revoke an invitation that has not been accepted',
  method: 'DELETE',
  path: '/v1/invitations/{name}',
  input: () => z.strictObject({ name }),
  output: () => z.object({ name: z.string(), revoked: z.literal(true) }),
  permission: 'admin',
  mutates: true,
  // A revocation that failed may have been given the secret instead of the name.
  audit: { fields: (_, output) => (output === undefined ? { target: undefined } : {}) },
})

export const invitationPreview = defineOperation({
  name: 'invitation.preview',
  summary: 'Show the invitation behind a link, without using it',
  method: 'POST',
  path: '/v1/invitation/preview',
  input: () => z.strictObject({ token }),
  output: invitation,
  ...withLink,
  mutates: false,
})

export const invitationAccept = defineOperation({
  name: 'invitation.accept',
  summary: 'Exchange an invitation for an API key',
  description: 'After an unknown outcome, repeat it on any node with the same `newKey`.',
  method: 'POST',
  path: '/v1/invitation/accept',
  input: () => z.strictObject({ token, newKey }),
  output: keyWithSecret,
  ...withLink,
  mutates: true,
  audit: {
    fields(_, output): AuditFields {
      const key = output as z.output<typeof keyWithSecret> | undefined
      return { target: key?.name, roles: key?.roles }
    },
  },
  status: 201,
})

export const invitationCa = defineOperation({
  name: 'invitation.ca',
  summary: 'Get the certificates that a link pins',
  method: 'GET',
  path: '/v1/invitation/ca/{pin}',
  input: () => z.strictObject({ pin: z.string().max(64) }),
  output: () => z.object({ ca: z.string() }),
  permission: 'public',
  mutates: false,
})

export const clientSetup = defineOperation({
  name: 'client.setup',
  summary: 'Show where and how clients connect',
  description: 'Every principal with a role may use this operation.',
  method: 'GET',
  path: '/v1/client-setup',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      urls: z.array(z.string()).describe('`http.publicUrl`, or else the addresses of the nodes.'),
      lastResortUrls: z
        .array(z.string())
        .optional()
        .describe('Those of `urls` whose nodes may not vote. Try them last.'),
      link: z.string().describe('For `quorate connect`. It holds no secret.'),
      ca: z.string().nullable().describe('The root in `tls.certFile`, if it has one.'),
      offersOAuth: z.boolean(),
    }),
  permission: 'discover',
  mutates: false,
})
