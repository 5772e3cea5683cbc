/** Sign-in at the cluster's token issuer. These operations need no credential, and any node serves any step. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'

const url = z.url({ protocol: /^https?$/ }).max(16_384)
const sealed = z.string().max(65_536)
const step = { permission: 'public', worksWithoutLeader: true, bodyBytesMax: 128 * 1024 } as const
const notRecorded = { isRecorded: false }

const tokens = z.object({
  token: z.string().describe('The bearer token for this cluster.'),
  expiresInMs: z.int(),
  session: z.string().nullable().describe('The encrypted refresh token. Null if the issuer sent none.'),
})

export const loginShow = defineOperation({
  name: 'login.show',
  summary: 'Show where users sign in',
  method: 'GET',
  path: '/v1/login',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      issuer: z.string().nullable().describe('Null if sign-in is not configured.'),
      redirectUri: z.string().nullable().describe('The configured redirect URI for the CLI.'),
    }),
  permission: 'public',
  mutates: false,
})

export const loginBegin = defineOperation({
  name: 'login.begin',
  summary: 'Begin a sign-in at the issuer',
  method: 'POST',
  path: '/v1/login',
  input: () => z.strictObject({ redirectUri: url }),
  output: () =>
    z.object({
      authorizationUrl: z.string().describe('The page to open in a browser.'),
      ticket: z.string().describe('Completes the sign-in within 10 minutes. Keep it secret.'),
    }),
  ...step,
  mutates: false,
})

export const loginFinish = defineOperation({
  name: 'login.finish',
  summary: 'Complete a sign-in',
  method: 'PUT',
  path: '/v1/login',
  input: () =>
    z.strictObject({ ticket: sealed, callbackUrl: url.describe('The URL to which the browser was redirected.') }),
  output: () => tokens.extend({ principal: z.string(), roles: z.array(z.string()) }),
  ...step,
  mutates: true,
  audit: { fields: (_, output) => ({ target: (output as { principal: string } | undefined)?.principal }) },
})

export const loginRefresh = defineOperation({
  name: 'login.refresh',
  summary: 'Renew the token of a sign-in',
  description: 'Returns 401 if the sign-in has ended. Use the returned session from then on.',
  method: 'POST',
  path: '/v1/login/refresh',
  input: () => z.strictObject({ session: sealed }),
  output: tokens,
  ...step,
  mutates: true,
  audit: notRecorded,
})

export const loginEnd = defineOperation({
  name: 'login.end',
  summary: 'Ask the issuer to revoke a sign-in',
  method: 'POST',
  path: '/v1/login/end',
  input: () => z.strictObject({ session: sealed }),
  output: () => z.object({ revoked: z.boolean().describe('The issuer confirmed the revocation.') }),
  ...step,
  mutates: true,
  audit: notRecorded,
})
