import { decodeJwt } from 'jose'
import * as oauth from 'oauth4webapi'
import { z } from 'zod'
import { isSecureUrl } from '../../../config/sections/secure-url.ts'
import { joinScopes } from '../../../model/identity/bearer-challenge.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import type { View } from '../../../operations/operation.ts'
import type { Sealer } from '../../../state/sealer.ts'
import type { Clock } from '../../../std/clock.ts'
import { fetchIssuerMetadata } from '../access/issuer-metadata.ts'
import type { LoginSettings } from '../access/policy-store.ts'
import { audienceUrls } from '../access/resource-url.ts'
import { authorizationUrl, codeOf, formOf, type Fields } from '../credentials/authorization.ts'
import { issuerMetadata, type IssuerMetadata } from '../credentials/discovery.ts'
import { readResponse } from '../credentials/issuer-response.ts'
import { authenticationOf } from '../credentials/issuer.ts'
import type { loginBegin, loginFinish, loginRefresh } from './operations.ts'

/**
 * The OAuth client of the dashboard and the CLI. The node talks to the issuer, so the client secret stays here and the
 * issuer needs no CORS. It stores nothing: callers hold the PKCE verifier and the refresh token in sealed form.
 */
export class SignIn {
  readonly settings: LoginSettings
  readonly #ports: SignInPorts
  #cached: { readonly metadata: Promise<IssuerMetadata>; until: number } | undefined

  constructor(settings: LoginSettings, ports: SignInPorts) {
    this.settings = settings
    this.#ports = ports
  }

  async begin(redirectUri: string, state = oauth.generateRandomState()): Promise<View<typeof loginBegin.output>> {
    const { login } = this.settings
    const metadata = await this.#metadata()
    const verifier = oauth.generateRandomCodeVerifier()
    const page = endpoint(metadata.authorization_endpoint, 'authorizationUrl')
    const pending: Pending = { state, verifier, redirectUri, expiresAt: this.#ports.clock.now() + ticketLifeMs }
    return {
      authorizationUrl: authorizationUrl(new URL(page), login.authorizationParameters, {
        client_id: login.clientId,
        redirect_uri: redirectUri,
        state,
        code_challenge: await oauth.calculatePKCECodeChallenge(verifier),
        scope: this.#scope(metadata),
        resource: this.#resource,
      }),
      ticket: this.#seal('ticket', pending),
    }
  }

  async finish(ticket: string, callbackUrl: string): Promise<View<typeof loginFinish.output>> {
    const pending = this.#open('ticket', ticket) as Pending | null
    if (pending === null || pending.expiresAt <= this.#ports.clock.now())
      throw new OperatingError('bad-request', 'the sign-in is invalid or took more than 10 minutes; sign in again')
    const code = codeOf(new URL(callbackUrl).searchParams, pending.state, await this.#metadata(), {
      section,
      issuerKey: 'auth.jwt.issuer',
    })
    const issued = await this.#requestTokens({
      grant_type: 'authorization_code',
      code,
      code_verifier: pending.verifier,
      redirect_uri: pending.redirectUri,
    })
    const problems: string[] = []
    // Google's access tokens are opaque. Its ID token serves if `auth.jwt` accepts it.
    for (const kind of ['access_token', 'id_token'] as const) {
      if (issued[kind] === undefined) continue
      try {
        const { id, roles } = await this.#ports.verify(issued[kind])
        return { ...this.#answer(issued, { kind }), principal: id, roles: [...roles] }
      } catch (error) {
        if (!(error instanceof OperatingError) || error.code !== 'unauthenticated') throw error
        problems.push(error.message.replace('invalid access token', kind))
      }
    }
    throw new OperatingError('denied', `auth.jwt accepts no token that the issuer sent (${problems.join('; ')})`)
  }

  /** The new token is not verified here, because a failure to fetch the keys would lose a rotated refresh token. */
  async refresh(sealed: string): Promise<View<typeof loginRefresh.output>> {
    const session = this.#open('session', sealed) as Session | null
    if (session === null) throw ended('the cluster secret or auth.login has changed')
    const fields = { grant_type: 'refresh_token', refresh_token: session.refreshToken }
    // Entra needs the scope again if one application is both the client and the API. Others refuse one that they did
    // not grant.
    const withScope = async (error: unknown): Promise<Issued> => {
      if (!(error instanceof OperatingError) || error.details?.['oauthError'] !== 'invalid_request') throw error
      return this.#requestTokens({ ...fields, scope: this.#scope(await this.#metadata()) })
    }
    const issued = await this.#requestTokens(fields)
      .catch(withScope)
      .catch((error: unknown) => {
        const { isRefusal, oauthError } = (error instanceof OperatingError && error.details) || {}
        // A wrong client secret is the operator's to fix, and the refresh token outlives it.
        throw isRefusal && oauthError !== 'invalid_client' ? ended((error as Error).message) : error
      })
    return this.#answer(issued, session)
  }

  async end(sealed: string): Promise<{ revoked: boolean }> {
    const session = this.#open('session', sealed) as Session | null
    const url = (await this.#metadata()).revocation_endpoint
    if (session === null || url === undefined) return { revoked: false }
    const fields = { token: session.refreshToken, token_type_hint: 'refresh_token' }
    return { revoked: (await this.#post(endpoint(url, 'revocationUrl'), fields)).ok }
  }

  #scope({ scopes_supported: supported }: IssuerMetadata): string {
    const { jwt, login } = this.settings
    const offline = supported?.includes('offline_access') ? 'offline_access' : ''
    return login.scopes.join(' ') || joinScopes('openid', ...jwt.scopes, offline)
  }

  get #resource(): string | undefined {
    const { jwt, login } = this.settings
    if (login.resource !== null) return login.resource || undefined
    // The text as configured, because the issuer copies it into `aud`.
    return [jwt.audience].flat().find((audience) => audienceUrls({ ...jwt, audience }).length > 0)
  }

  #answer(issued: Issued, { kind, refreshToken: previous }: Session): View<typeof loginRefresh.output> {
    const token = issued[kind] ?? ''
    const expiresAt = expiryOf(token)
    if (expiresAt === undefined) throw ended(`the issuer sent no ${kind} that is a JWT`)
    const refreshToken = issued.refresh_token ?? previous
    return {
      token,
      expiresInMs: Math.floor(expiresAt - this.#ports.clock.now()),
      session: refreshToken === undefined ? null : this.#seal('session', { kind, refreshToken }),
    }
  }

  async #requestTokens(fields: Fields): Promise<Issued> {
    const url = endpoint((await this.#metadata()).token_endpoint, 'tokenUrl')
    const response = await this.#post(url, { ...fields, resource: this.#resource })
    const secrets = [this.settings.login.clientSecret, fields['code'], fields['code_verifier'], fields['refresh_token']]
    return readResponse(response, issuedTokens, { action: 'token request', secrets, section })
  }

  async #post(url: string, fields: Fields): Promise<Response> {
    const { clientId: id, clientSecret, clientAuthMethod } = this.settings.login
    const metadata = await this.#metadata()
    const body = formOf(fields)
    const headers = new Headers({ 'content-type': 'application/x-www-form-urlencoded' })
    const authenticate = authenticationOf({ id, metadata, authMethod: clientAuthMethod ?? undefined }, clientSecret)
    await authenticate(metadata as oauth.AuthorizationServer, { client_id: id }, body, headers)
    const request = { purpose: 'OAuth', timeoutMs: requestTimeoutMs, guard: this.settings.guard }
    return fetchOnce(url, { ...request, body, headers: Object.fromEntries(headers) })
  }

  #metadata(): Promise<IssuerMetadata> {
    const { clock } = this.#ports
    if (this.#cached === undefined || this.#cached.until <= clock.monotonic()) {
      const entry = { metadata: discover(this.settings), until: clock.monotonic() + metadataLifeMs }
      entry.metadata.catch(() => (entry.until = 0))
      this.#cached = entry
    }
    return this.#cached.metadata
  }

  #seal(kind: string, value: Pending | Session): string {
    return this.#ports.sealer.sealTransient(JSON.stringify(value), this.#context(kind))
  }

  #open(kind: string, sealed: string): unknown {
    return JSON.parse(this.#ports.sealer.openTransient(sealed, this.#context(kind)) ?? 'null')
  }

  /** A refresh token must never reach another issuer or client. */
  #context(kind: string): string {
    return JSON.stringify(['sign-in', kind, this.settings.jwt.issuer, this.settings.login.clientId])
  }
}

export type SignInPorts = {
  readonly sealer: Pick<Sealer, 'sealTransient' | 'openTransient'>
  readonly clock: Clock
  /** Throws `unauthenticated` unless the whole API accepts the token. */
  readonly verify: (token: string) => Promise<Principal>
}

type Pending = Readonly<Record<'state' | 'verifier' | 'redirectUri', string>> & { readonly expiresAt: number }
type Session = { readonly kind: 'access_token' | 'id_token'; readonly refreshToken?: string }

const optionalText = z.string().min(1).optional().catch(undefined)
const issuedTokens = z.object({ access_token: z.string(), id_token: optionalText, refresh_token: optionalText })
type Issued = z.output<typeof issuedTokens>

const section = 'auth.login'
const ticketLifeMs = 600_000
const metadataLifeMs = 600_000
const requestTimeoutMs = 10_000

async function discover({ jwt: { issuer }, login, guard }: LoginSettings): Promise<IssuerMetadata> {
  const found = await fetchIssuerMetadata(issuer, 'token_endpoint', guard).catch((error: unknown) => {
    if (login.authorizationUrl === null || login.tokenUrl === null) throw error
    return {}
  })
  const parsed = issuerMetadata.omit({ issuer: true }).safeParse({
    ...found,
    ...(login.authorizationUrl && { authorization_endpoint: login.authorizationUrl }),
    ...(login.tokenUrl && { token_endpoint: login.tokenUrl }),
    ...(login.revocationUrl && { revocation_endpoint: login.revocationUrl }),
  })
  if (!parsed.success) throw missing('tokenUrl')
  return { ...parsed.data, issuer }
}

function endpoint(url: string | undefined, key: string): string {
  if (url === undefined || !isSecureUrl(url)) throw missing(key)
  return url
}

function missing(key: string): OperatingError {
  return new OperatingError('server-failed', `the issuer publishes no https endpoint for this; set ${section}.${key}`)
}

function expiryOf(token: string): number | undefined {
  try {
    const { exp } = decodeJwt(token)
    return typeof exp === 'number' ? exp * 1000 : undefined
  } catch {
    return undefined
  }
}

function ended(reason: string): OperatingError {
  return new OperatingError('unauthenticated', `the sign-in has ended: ${reason}`)
}
