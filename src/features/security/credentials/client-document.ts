/** Quorate's client ID metadata document. Its URL serves as the client ID at issuers that support such documents. */
import { z } from 'zod'
import { isSecureUrl } from '../../../config/sections/secure-url.ts'
import { defaultRedirectUri } from '../../../model/server/oauth-settings.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'

const strings = z.array(z.string())

export const oauthClient = defineOperation({
  name: 'oauth.client',
  summary: 'Show the client ID metadata document with which Quorate logs in to servers',
  method: 'GET',
  path: '/oauth/client.json',
  input: z.strictObject({}),
  output: z.object({
    client_id: z.string(),
    client_name: z.string(),
    client_uri: z.string(),
    redirect_uris: strings,
    grant_types: strings,
    response_types: strings,
    token_endpoint_auth_method: z.literal('none'),
  }),
  permission: 'public',
  mutates: false,
})

/** Undefined unless `http.publicUrl` is one that an issuer may fetch. */
export function clientDocumentUrl(publicUrl: string | null): string | undefined {
  return publicUrl !== null && isSecureUrl(publicUrl) ? publicUrl.replace(/\/+$/, '') + oauthClient.path : undefined
}

export function clientDocument(publicUrl: string | null): View<typeof oauthClient.output> {
  const url = clientDocumentUrl(publicUrl)
  if (url === undefined)
    throw new OperatingError('not-found', 'set http.publicUrl to an https URL to publish this document')
  const dashboard = url.slice(0, 1 - oauthClient.path.length)
  return {
    client_id: url,
    client_name: 'Quorate',
    client_uri: dashboard,
    redirect_uris: [dashboard, defaultRedirectUri, defaultRedirectUri.replace('127.0.0.1', 'localhost')],
    grant_types: ['authorization_code', 'refresh_token'],
    response_types: ['code'],
    token_endpoint_auth_method: 'none',
  }
}
