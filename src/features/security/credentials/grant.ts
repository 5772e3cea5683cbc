/**
 * The OAuth tokens with which Quorate calls an HTTP server. A `Grant` is the result of one login, and is stored
 * encrypted. A `Target` identifies the server and the addresses for which it was made, so that it is never sent
 * anywhere else.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { withCredentialValues } from '../../../model/server/credential-references.ts'
import type { OAuthSettings } from '../../../model/server/oauth-settings.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { TlsSettings } from '../../../model/server/server-tls.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { IssuerMetadata } from './discovery.ts'

export type Target = {
  readonly name: string
  /** Changes with the server's URLs and OAuth client, so tokens never follow a definition to another address. */
  readonly key: string
  readonly urls: readonly string[]
  readonly oauth: Partial<OAuthSettings>
  readonly tls?: TlsSettings | undefined
  /** The server was registered through the API, so the registry guards apply. */
  readonly isRegistered: boolean
  /** Set if the tokens are one principal's. */
  readonly account?: string
}

/**
 * Everything that a token request needs. It is stored, so a server cannot later redirect a refresh to another issuer.
 */
export type OAuthClient = {
  readonly metadata: IssuerMetadata
  readonly resource: string | undefined
  readonly scope: string
  readonly id: string
  /** Only from dynamic registration. A configured secret is read from the definition. */
  readonly secret?: string | undefined
  readonly authMethod?: string | undefined
}

export type Grant = {
  readonly client: OAuthClient
  readonly accessToken: string
  readonly refreshToken: string | undefined
  readonly issuedAt: number
  readonly expiresAt: number | null
  /** Why the issuer ended this login. Such a grant has no refresh token and counts as expired. */
  readonly refusal?: string
  /** The scope that the issuer has granted. Without it, that is the scope which the client has asked for. */
  readonly scope?: string | undefined
  /** The server refuses even a new token. The login is kept, because the fault may be the server's. */
  readonly isRejected?: boolean | undefined
}

export function targetOf(server: ConfiguredServer, isRegistered: boolean): Target | undefined {
  const { name, link, endpoints } = withCredentialValues(server)
  if (link.kind !== 'http') return undefined
  const urls = [...new Set([link.url, ...endpoints.map(({ url }) => url)])]
  const oauth: Target['oauth'] = link.oauth ?? {}
  const { grant = 'authorization_code', clientId, issuer, tokenUrl, audience, scopes = [], resource = null } = oauth
  const host = Object.entries(link.headers).filter(([header]) => header.toLowerCase() === 'host')
  const binding = sha256Hex(
    JSON.stringify([
      urls.toSorted(),
      host,
      grant,
      clientId,
      issuer,
      tokenUrl,
      audience,
      scopes,
      ...(resource === null ? [] : [resource]),
      // Another CA could vouch for another server. This is the credential's name, so a renewal keeps the tokens.
      ...(isRegistered && server.link.kind === 'http' && server.link.tls?.ca ? [{ ca: server.link.tls.ca }] : []),
    ]),
  )
  return { name, key: `${name}/${isRegistered ? 'api' : 'file'}/${binding}`, urls, oauth, tls: link.tls, isRegistered }
}

/** The target for one account's own tokens. No server's name starts with `~`, so these keys sort together. */
export function forAccount(target: Target, account: string): Target {
  return { ...target, account, key: `${grantPrefix(account)}${target.key}` }
}

export function grantPrefix(account: string | undefined): string {
  return account === undefined ? '' : `~${account}/`
}

export function accountOfGrant(key: string): string {
  return key.slice(1, key.indexOf('/'))
}

/** Whether a login has an access token that is valid, or can get one. */
export function isUsable(grant: Grant, stored: { readonly isRevoked?: boolean } | undefined, now: number): boolean {
  if (stored?.isRevoked === true) return false
  return grant.refreshToken !== undefined || (grant.refusal === undefined && now < (grant.expiresAt ?? Infinity))
}

export function sealGrant(sealer: Sealer, key: string, grant: Grant): Promise<string> {
  return sealer.seal(JSON.stringify(grant), `oauth/${key}`)
}

/** Undefined also if the grant cannot be decrypted, as after a restore with `--discard-secrets`. */
export function openGrant(sealer: Sealer, key: string, sealed: string | undefined): Grant | undefined {
  try {
    return sealed === undefined ? undefined : (JSON.parse(sealer.open(sealed, `oauth/${key}`)) as Grant)
  } catch (error) {
    if (error instanceof OperatingError) return undefined
    throw error
  }
}
