import { hash } from 'node:crypto'
import {
  InvalidGrantError,
  InvalidTargetError,
  UnsupportedGrantTypeError,
} from '@modelcontextprotocol/sdk/server/auth/errors.js'
import type { OAuthTokens } from '@modelcontextprotocol/sdk/shared/auth.js'
import { refreshGraceDefaultMs, type AuthorizationServerConfig } from '../../../config/sections/authorization-server.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { assertionClientKey, assertionGrantType, type Assertions } from './assertions.ts'
import { parameter, required } from './authorization-request.ts'
import { grantTypes, scopes, type ClientCredentials, type Clients } from './clients.ts'
import { endpointOfResource } from './core/endpoints.ts'
import { redirectProblem } from './core/redirects.ts'
import type { GrantHolders, GrantPorts } from './grant-holders.ts'
import type { GrantLog } from './grant-log.ts'
import type { IssuerLogins } from './issuer-logins.ts'
import type { StoredGrant } from './state.ts'
import { grantIdOf, readToken, signToken, type Token } from './tokens.ts'

/**
 * The token and revocation endpoints. Nothing is written to the log before the request has proved that it holds a
 * grant.
 */
export class TokenRequests {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  async exchange(request: TokenRequest): Promise<OAuthTokens> {
    const { clients, holders, log, sealer, state } = this.#ports
    const { form, credentials, settings, address } = request
    const type = required(form, 'grant_type')
    if (type === assertionGrantType) {
      if (settings.assertions !== undefined) return this.#ports.assertions.exchange(request, settings.assertions)
      throw new UnsupportedGrantTypeError('auth.authorizationServer.assertions is not in force; see quorate status')
    }
    if (!grantTypes.includes(type)) throw new UnsupportedGrantTypeError(`grant_type must be ${grantTypes.join(' or ')}`)
    const isCode = type === 'authorization_code'
    const name = isCode ? 'code' : 'refresh token'
    const text = required(form, isCode ? 'code' : 'refresh_token')
    const client = await clients.authenticate(credentials)
    if (!sealer.hasKey) await log.catchUp()
    const token = readToken(sealer, isCode ? 'code' : 'refresh', text)
    if (token === null) throw new InvalidGrantError(`this cluster did not issue the ${name}`)
    await log.catchUp()
    const id = grantIdOf(token.handle)
    const grant = state.tables.grants.get(id)
    if (grant === undefined || !holders.isLive(id, grant)) throw ended(`the ${name} has expired or was revoked`)
    if (grant.client.key !== client) throw new InvalidGrantError(`the ${name} was issued to another client`)
    if (isCode) checkProof(form, grant)
    checkResource(request, grant)
    if (redirectProblem(grant.redirectUri, settings.allowRedirects) !== null) {
      await log.end(id, grant, 'redirect-not-allowed', address)
      throw ended("the client's redirect URI is no longer in auth.authorizationServer.allowRedirects")
    }
    const lifeMs = Math.ceil(Math.min(settings.refreshTokenMs, this.#loginRemainsMs(id, grant)))
    const graceMs = settings.refreshGraceMs ?? refreshGraceDefaultMs
    const verdict = await log.propose('useWithGrace', { id, serial: token.serial, lifeMs, graceMs })
    if (verdict === 'unknown') throw ended(`the ${name} has expired or was revoked`)
    if (verdict === 'reused') {
      log.record('grant.end', id, grant, { code: 'reused', address })
      throw ended(`the ${name} was used before, so its grant has ended`)
    }
    const tokens = await this.#issue({ ...token, serial: verdict.serial }, request)
    log.record(isCode ? 'grant.redeem' : 'grant.refresh', id, grant, { address })
    return tokens
  }

  /** Either token ends the whole grant. An unknown token is no error (RFC 7009). */
  async revoke(request: TokenRequest): Promise<void> {
    const { form, credentials, settings, address } = request
    const { assertions, clients, log, sealer, state } = this.#ports
    const text = required(form, 'token')
    const listed =
      settings.assertions?.sealed === undefined ? undefined : await assertions.clientOf(request, settings.assertions)
    // A listed client whose ID is a URL may also hold grants from the consent page.
    const ownKeys =
      listed === undefined ? [await clients.authenticate(credentials)] : [assertionClientKey(listed), sha256Hex(listed)]
    await log.catchUp()
    const id = grantIdOf((readToken(sealer, 'refresh', text) ?? readToken(sealer, 'access', text))?.handle ?? '')
    const grant = state.tables.grants.get(id)
    if (grant === undefined) return
    if (!ownKeys.includes(grant.client.key)) throw new InvalidGrantError('the token was issued to another client')
    await log.end(id, grant, 'revoked-by-client', address)
    await this.#ports.confirmEverywhere()
  }

  /** A failure here loses nothing, because the client may repeat its refresh token. */
  async #issue({ kind, handle, serial }: Token, { settings, address }: TokenRequest): Promise<OAuthTokens> {
    const { holders, log, sealer, state, policies, clock } = this.#ports
    const id = grantIdOf(handle)
    const isRenewed = await this.#renewLogin(id, kind)
    const grant = state.tables.grants.get(id)
    const principal = grant && holders.holderOf(id, grant)?.principal
    if (grant === undefined || !principal) throw ended('the grant was revoked')
    if (!isRenewed || (grant.login !== undefined && policies.current.grantsOf(principal).isEmpty)) {
      await log.end(id, grant, 'ended-by-issuer', address)
      throw ended('the issuer has ended the sign-in, or gives the user no role')
    }
    const now = clock.now()
    const expiresAt = Math.floor(Math.min(now + settings.accessTokenMs, principal.expiresAt ?? Infinity))
    if (expiresAt <= now) throw new OperatingError('server-unavailable', 'the issuer has not renewed the sign-in')
    const common = { handle, serial, index: state.appliedIndex }
    const isRenewable = this.#loginRemainsMs(id, grant) === Infinity
    return {
      access_token: signToken(sealer, { ...common, kind: 'access', expiresAt }),
      token_type: 'Bearer',
      scope: isRenewable ? scopes.join(' ') : scopes[0],
      expires_in: Math.max(1, Math.floor((expiresAt - now) / 1000)),
      ...(isRenewable && { refresh_token: signToken(sealer, { ...common, kind: 'refresh', expiresAt: 0 }) }),
    }
  }

  /**
   * Each refresh of the grant renews the issuer's token once. While the issuer is unavailable, its last token is used
   * until it expires.
   */
  async #renewLogin(id: string, kind: Token['kind']): Promise<boolean> {
    const { state, holders, logins, clock } = this.#ports
    const grant = state.tables.grants.get(id)
    if (grant?.login === undefined) return true
    const expiresAt = holders.holderOf(id, grant)?.principal?.expiresAt ?? 0
    const isValid = (): boolean => expiresAt - clock.now() >= 1000
    if (isValid() && (kind === 'code' || grant.login.version > grant.index)) return true
    return logins.renew(id, grant).catch((error: unknown) => (isValid() ? true : Promise.reject(error)))
  }

  /** A login without a refresh token ends with the issuer's token. */
  #loginRemainsMs(id: string, grant: StoredGrant): number {
    const { holders, clock } = this.#ports
    if (grant.login === undefined || holders.openLogin(id, grant.login.sealed).session !== null) return Infinity
    return (holders.holderOf(id, grant)?.principal?.expiresAt ?? 0) - clock.now()
  }
}

export type TokenRequest = {
  readonly form: URLSearchParams
  readonly credentials: ClientCredentials
  readonly settings: AuthorizationServerConfig
  /** The cluster's base URL, as this request reached it. */
  readonly issuer: string
  readonly address: string
}

type Ports = GrantPorts & {
  readonly assertions: Assertions
  readonly clients: Clients
  readonly holders: GrantHolders
  readonly log: GrantLog
  readonly logins: IssuerLogins
  readonly confirmEverywhere: () => Promise<unknown>
}

function ended(reason: string): InvalidGrantError {
  return new InvalidGrantError(`${reason}; sign in again`)
}

/** Someone who has only seen a code can neither redeem it nor end its grant. */
function checkProof(form: URLSearchParams, { challenge, redirectUri }: StoredGrant): void {
  if (hash('sha256', required(form, 'code_verifier'), 'base64url') !== challenge)
    throw new InvalidGrantError('code_verifier does not match the code_challenge')
  if ((parameter(form, 'redirect_uri') ?? redirectUri) !== redirectUri)
    throw new InvalidGrantError('redirect_uri differs from that of the authorization request')
}

/** Without `http.publicUrl`, each node has a base URL of its own. */
function checkResource({ form, issuer }: TokenRequest, { resource, endpoint }: StoredGrant): void {
  const bases = [issuer, resource.slice(0, -endpoint.length)]
  const fits = (asked: string): boolean => bases.some((base) => endpointOfResource(asked, base)?.path === endpoint)
  if (!form.getAll('resource').filter(Boolean).every(fits))
    throw new InvalidTargetError(`the grant is only for ${resource}`)
}
