import { joinScopes } from '../../../model/identity/bearer-challenge.ts'
import { isPersonal } from '../../../model/server/credential-references.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Registry } from '../../servers/registry/registry.ts'
import type { Challenges } from './challenges.ts'
import { forAccount, grantPrefix, isUsable, openGrant, sealGrant, targetOf, type Target } from './grant.ts'
import type { PendingLogin } from './issuer.ts'
import type { OAuthHttp } from './oauth-http.ts'
import type { serverCredentials, serverLogin, serverLogout } from './operations.ts'
import type { personalCredentialsState } from './personal/state.ts'
import type { TokenPorts } from './server-tokens.ts'

/** Logs in to the servers that this node defines. A login in progress is stored only in its sealed ticket. */
export class Logins {
  readonly #ports: LoginPorts

  constructor(ports: LoginPorts) {
    this.#ports = ports
  }

  status(subject: LoginSubject): View<typeof serverCredentials.output> {
    const { state, sealer, clock } = this.#ports
    const { name, key, oauth, account } = this.#target(subject)
    const stored = state.tables.grants.get(key)
    const tokens = openGrant(sealer, key, stored?.sealed)
    const { client, refreshToken, refusal, isRejected, expiresAt = null } = tokens ?? {}
    const { grant = 'authorization_code' } = oauth
    const refreshable = grant === 'client_credentials' || (refreshToken !== undefined && !stored?.isRevoked)
    const isActive = refreshable || (tokens !== undefined && isUsable(tokens, stored, clock.now()))
    const status = client === undefined ? 'none' : isActive && !isRejected ? 'active' : 'login-required'
    return {
      name,
      status,
      grant,
      owner: account === undefined ? 'cluster' : 'principal',
      issuer: client?.metadata.issuer ?? null,
      scope: client?.scope ?? null,
      expiresAt,
      refreshable,
      reason: refusal ?? (isRejected ? rejection : null),
      redirectUri: oauth.redirectUri ?? null,
    }
  }

  async begin(subject: LoginSubject, redirectUri: string): Promise<View<typeof serverLogin.output>> {
    const { state, sealer, clock, httpOf, challenges } = this.#ports
    const target = this.#target(subject)
    if (target.oauth.grant === 'client_credentials')
      throw new OperatingError('conflict', `server "${target.name}" uses client credentials and needs no login`)
    const { beginLogin } = await import('./issuer.ts')
    const hints = await challenges.gather(target)
    // A new login keeps the scopes that an earlier one has added.
    const earlier = openGrant(sealer, target.key, state.tables.grants.get(target.key)?.sealed)?.client.scope
    const addedScope = joinScopes(earlier, hints.addedScope)
    const { url, login } = await beginLogin(httpOf(target), redirectUri, { ...hints, addedScope })
    const expiresAt = Math.floor(clock.now()) + ticketLifeMs
    const ticket = await sealer.seal(JSON.stringify({ ...login, expiresAt }), `login/${target.key}`)
    return { authorizationUrl: url, ticket, expiresAt }
  }

  async finish(
    subject: LoginSubject,
    ticket: string,
    callbackUrl: string,
  ): Promise<View<typeof serverCredentials.output>> {
    const { state, sealer, clock, httpOf } = this.#ports
    const target = this.#target(subject)
    const { finishLogin } = await import('./issuer.ts')
    const grant = await finishLogin(httpOf(target), this.#openTicket(target, ticket), new URL(callbackUrl), clock.now())
    await state.propose('login', {
      key: target.key,
      sealed: await sealGrant(sealer, target.key, grant),
    })
    await this.#reconnect(subject, true)
    return this.status(subject)
  }

  /** Also deletes the tokens of earlier definitions, and of a server that no longer exists. */
  async logout(subject: LoginSubject): Promise<View<typeof serverLogout.output>> {
    const { state } = this.#ports
    const { name, account } = subject
    const prefixes = [`${name}/`, `${name}+`].map((start) => grantPrefix(account) + start)
    const stored = new Map(prefixes.flatMap((prefix) => state.tables.grants.entries({ prefix })))
    if (stored.size === 0) return { name: this.#target(subject).name, removed: false, revoked: false }
    await state.propose('remove', [...stored.keys()])
    const revoked = await this.#revoke(subject, stored).catch(() => false)
    await this.#reconnect(subject, false)
    return { name, removed: true, revoked }
  }

  /** A server's session may belong to the earlier login. A principal's login affects only its own connections. */
  #reconnect({ name, account }: LoginSubject, isActive: boolean): Promise<unknown> {
    const { registry, personal } = this.#ports
    if (account === undefined) return registry.state.propose('restart', { name })
    return personal.propose('recordLogin', { account, name, isActive })
  }

  async #revoke(subject: LoginSubject, stored: ReadonlyMap<string, { readonly sealed: string }>): Promise<boolean> {
    const target = this.#target(subject)
    const grant = openGrant(this.#ports.sealer, target.key, stored.get(target.key)?.sealed)
    const { revoke } = await import('./issuer.ts')
    return grant !== undefined && revoke(this.#ports.httpOf(target), grant)
  }

  #openTicket({ key }: Target, ticket: string): PendingLogin {
    const { sealer, clock } = this.#ports
    try {
      const login = JSON.parse(sealer.open(ticket, `login/${key}`)) as PendingLogin & { expiresAt: number }
      if (clock.now() < login.expiresAt) return login
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
    }
    throw new OperatingError(
      'bad-request',
      'the login ticket is invalid or expired, or the server has changed; log in again',
    )
  }

  #target({ name, account }: LoginSubject): Target {
    const entry = this.#ports.registry.entries.get(name)
    if (entry === undefined) throw new OperatingError('not-found', `server "${name}" not found; see "server list"`)
    const resolved = entry.resolve()
    if (resolved instanceof OperatingError) throw resolved
    const { server } = resolved
    const target = targetOf(server, entry.source === 'api')
    const conflict = (text: string): OperatingError => new OperatingError('conflict', `server "${name}" ${text}`)
    if (target === undefined) throw conflict('has no URL and cannot use OAuth; pass its credentials in env')
    if (target.oauth.grant === 'token_exchange') throw conflict("exchanges each caller's token and has no login")
    if (isPersonal(server) && target.oauth.grant === undefined)
      throw conflict('uses personal credentials, not a login; see "quorate credential list"')
    // The caller was authorized for one kind of login.
    if ((account !== undefined) !== (target.oauth.owner === 'principal'))
      throw conflict('has another oauth.owner on the node that runs it; try again when its update has ended')
    return account === undefined ? target : forAccount(target, account)
  }
}

/** A server, and the account whose login it is unless it is the cluster's. */
export type LoginSubject = { readonly name: string; readonly account?: string | undefined }

type LoginPorts = Pick<TokenPorts, 'state' | 'sealer' | 'clock'> & {
  readonly registry: Registry
  readonly personal: ModuleHandle<typeof personalCredentialsState>
  readonly challenges: Pick<Challenges, 'gather'>
  readonly httpOf: (target: Target) => OAuthHttp
}

const rejection =
  'the server has refused the newest token with HTTP status 401; check oauth.scopes and oauth.resource, and log in again'
const ticketLifeMs = 600_000
