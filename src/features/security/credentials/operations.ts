/**
 * Operations that log in to hosted servers. With `oauth.owner: principal`, any role uses them for its own login. None
 * returns a token.
 */
import { z } from 'zod'
import { oauthGrants } from '../../../model/server/oauth-settings.ts'
import { timestamp } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'

const named = z.strictObject({ name: z.string() })
const url = z.url({ protocol: /^https?$/ }).max(16_384)

export const serverCredentials = defineOperation({
  name: 'server.credentials',
  summary: "Show the state of a server's OAuth tokens",
  method: 'GET',
  path: '/v1/servers/{name}/login',
  input: named,
  output: () =>
    z.object({
      name: z.string(),
      status: z.enum(['none', 'active', 'login-required']),
      grant: z.enum(oauthGrants),
      owner: z.enum(['cluster', 'principal']).optional().describe("`principal`: this is the caller's own login."),
      issuer: z.string().nullable(),
      scope: z.string().nullable().describe('The requested scopes.'),
      expiresAt: timestamp.nullable().describe('When the current access token expires.'),
      refreshable: z.boolean(),
      reason: z
        .string()
        .nullish()
        .describe('Why a login is required: what the issuer said, or that the server refuses its tokens.'),
      redirectUri: z.string().nullish().describe('The configured redirect URI for the CLI.'),
    }),
  permission: 'read',
  mutates: false,
})

export const serverLogin = defineOperation({
  name: 'server.login',
  summary: 'Begin an OAuth login to a hosted server',
  method: 'POST',
  path: '/v1/servers/{name}/login',
  input: () => named.extend({ redirectUri: url }),
  output: () =>
    z.object({
      authorizationUrl: z.string().describe('The page to open in a browser.'),
      ticket: z.string().describe('Completes the login on any node.'),
      expiresAt: timestamp,
    }),
  permission: 'operate',
  mutates: true,
})

export const serverAuthorize = defineOperation({
  name: 'server.authorize',
  summary: 'Complete an OAuth login and reconnect the server',
  method: 'PUT',
  path: '/v1/servers/{name}/login',
  input: () =>
    named.extend({
      ticket: z.string(),
      callbackUrl: url.describe('The URL to which the browser was redirected.'),
    }),
  output: serverCredentials.output,
  permission: 'operate',
  mutates: true,
})

export const serverLogout = defineOperation({
  name: 'server.logout',
  summary: "Delete and revoke a server's OAuth tokens",
  method: 'DELETE',
  path: '/v1/servers/{name}/login',
  input: named,
  output: () =>
    z.object({
      name: z.string(),
      removed: z.boolean(),
      revoked: z.boolean().describe('The issuer confirmed the revocation.'),
    }),
  permission: 'operate',
  mutates: true,
})
