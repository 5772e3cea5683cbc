import { isLoopbackHost } from '../addresses.ts'

/** How Quorate obtains tokens for an HTTP server. Each setting replaces one discovered value. */
export type OAuthSettings = {
  readonly grant: (typeof oauthGrants)[number]
  /** Whose login it is. Null means `cluster`. */
  readonly owner: (typeof oauthOwners)[number] | null
  readonly scopes: readonly string[]
  /** False sends no resource indicator. */
  readonly resource: string | false | null
  /** An empty value removes a parameter that Quorate would send. */
  readonly authorizationParameters: Readonly<Record<string, string>> | null
  readonly clientAuthMethod: (typeof clientAuthMethods)[number] | null
} & Readonly<
  Record<'clientId' | 'clientSecret' | 'audience' | 'redirectUri' | (typeof issuerUrlKeys)[number], string | null>
>

export const oauthGrants = ['authorization_code', 'client_credentials', 'token_exchange'] as const
export const oauthOwners = ['cluster', 'principal'] as const
export const clientAuthMethods = ['client_secret_basic', 'client_secret_post'] as const
export const issuerUrlKeys = ['issuer', 'tokenUrl', 'authorizationUrl', 'registrationUrl', 'revocationUrl'] as const

/** Where the CLI receives the browser's redirect, unless told otherwise. */
export const defaultRedirectUri = 'http://127.0.0.1:6279/callback'

/** Whether the CLI can listen at this URI. */
export function isLoopbackRedirect(uri: string): boolean {
  if (!URL.canParse(uri)) return false
  const { protocol, hostname, hash, username } = new URL(uri)
  return protocol === 'http:' && hash + username === '' && isLoopbackHost(hostname.replaceAll(/^\[|\]$/g, ''))
}
