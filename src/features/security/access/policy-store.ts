/**
 * Keeps the access `Policy`: the keys, roles and token issuer that are in force. (It is unrelated to the `policies`
 * section, which checks tool calls.) It is merged from every node's `auth` section and from the replicated state, and
 * is rebuilt when one of them changes. This file also replicates this node's own section.
 */
import { hasAuthentication, type AuthConfig, type JwtConfig, type LoginConfig } from '../../../config/sections/auth.ts'
import { declaredSettings } from '../../../config/sections/authorization-server.ts'
import type { StoredSections } from '../../../config/stored-sections.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { belongsToCluster } from '../../../model/cluster/settings.ts'
import { FileSection } from '../../../state/file-section.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Sealer } from '../../../state/sealer.ts'
import type { AddressGuard } from '../../../std/os/address-guard.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isReplicated, Policy, type OwnDeclaration, type StoredAccess } from './core/policy.ts'
import type { accessState, Declaration } from './state.ts'

export class PolicyStore extends FileSection<Policy> {
  readonly state: ModuleHandle<typeof accessState>
  readonly #options: PolicyStoreOptions
  #own: OwnDeclaration
  #login: LoginConfig | null
  #clientProofs: readonly string[]

  constructor(options: PolicyStoreOptions) {
    super()
    const { node, auth, hasHook, state } = options
    this.#options = options
    this.state = state
    this.isHeld = options.isHeld === true
    this.#login = auth.login
    this.#clientProofs = clientProofsOf(auth)
    const declaration = declarationOf(auth, hasHook)
    // A start without the section, as after a restore, must not lock everybody out.
    const isEmpty =
      !declaration.enablesAuthentication &&
      Object.keys(auth.roles).length === 0 &&
      auth.staleMaxMs === null &&
      !auth.authorizationServer
    this.#own = { node, declaration: isEmpty ? null : declaration }
    state.watch(({ keys, restored }) => {
      const mayBeAddition =
        !restored && keys.flags.size + keys.declarations.size + keys.revoked.size + keys.removals.size === 0
      if (!mayBeAddition || ![...keys.keys].every((name) => this.#tryAdd(name))) this.changed()
    })
    options.stored?.onChanged(['auth.roles', 'auth.jwt', 'auth.login'], () => this.changed())
  }

  /** Adds a new key to the cached policy. That takes no right from anybody, so listeners need not hear of it. */
  #tryAdd(name: string): boolean {
    const key = this.state.tables.keys.get(name)
    return key !== undefined && this.merged?.tryAdd(key, this.#options.clock.now()) === true
  }

  /** Also changes when a key expires. */
  override get current(): Policy {
    const { clock } = this.#options
    const policy = this.merged
    if (policy?.validFrom === -Infinity && policy.validUntil === Infinity) return policy
    const now = clock.now()
    if (policy !== null && policy.validFrom <= now && now < policy.validUntil) return policy
    return (this.merged = this.merge(now))
  }

  /** The names of the fresh keys that open invitations will create. */
  invitedFreshKeys(): string[] {
    const now = this.#options.clock.now()
    return this.state.tables.invitations
      .values()
      .flatMap(({ name, isFresh, acceptedAt, expiresAt }) =>
        isFresh && acceptedAt === null && expiresAt > now ? name : [],
      )
  }

  protected merge(now = this.#options.clock.now()): Policy {
    return new Policy(this.state.tables, this.#ownInForce(), now, this.#stored())
  }

  /** The policy that would be in force with these stored sections, and without these files. */
  supposing(
    stored: StoredAccess,
    without: readonly string[] = [],
    supposedRoles?: OwnDeclaration['supposedRoles'],
  ): Policy {
    const own = { ...this.#ownInForce(), without, supposedRoles }
    return new Policy(this.state.tables, own, this.#options.clock.now(), { ...this.#stored(), ...stored })
  }

  #stored(): StoredAccess {
    const { stored } = this.#options
    if (stored === undefined) return {}
    const { loginIssuer } = stored
    return {
      roles: stored.get('auth.roles'),
      jwt: stored.get('auth.jwt'),
      login: stored.get('auth.login'),
      loginIssuer,
    }
  }

  /** The log index of the last change of a role. */
  get rolesRevision(): number {
    const declared = this.state.tables.declarations.values().map(({ index }) => index)
    return Math.max(this.#options.stored?.revision ?? 0, this.state.tables.revisions.get('roles') ?? 0, ...declared)
  }

  /** Set while the issuer is stored. */
  get issuerGuard(): AddressGuard | undefined {
    return this.current.isIssuerStored ? this.#options.stored?.guard : undefined
  }

  /** What this node's file has. Null if it has no `auth` section. */
  get own(): Declaration | null {
    return this.#own.declaration
  }

  get isPublished(): boolean {
    return isReplicated(this.state.tables, this.#ownInForce())
  }

  get ownLogin(): LoginConfig | null {
    return this.#login
  }

  #ownInForce(): OwnDeclaration {
    return { ...this.#own, keepsEarlier: this.isHeld }
  }

  get hasHook(): boolean {
    return this.#options.hasHook
  }

  reload(auth: AuthConfig): void {
    const declaration = { ...declarationOf(auth, this.#options.hasHook) }
    // Until the cluster has stored the flag, nothing else remembers that authentication is on.
    declaration.enablesAuthentication ||= this.current.isEnabled && !this.state.tables.flags.has('enabled')
    this.#own = { ...this.#own, declaration }
    this.#login = auth.login
    this.#clientProofs = clientProofsOf(auth)
    this.changed()
  }

  /** Null if sign-in is not configured. This node's own client applies until it is replicated. */
  loginSettings(): LoginSettings | null {
    const { sealer, stored } = this.#options
    const { jwt, login: sealed, storedLogin: login, isIssuerStored } = this.current
    if (jwt === null) return null
    const { declaration } = this.#own
    if (this.#login !== null && declaration?.login === undefined && declaration?.jwt?.issuer === jwt.issuer)
      return { jwt, login: this.#login }
    if (login !== undefined) {
      const hasStoredAddress = isIssuerStored || (login.tokenUrl ?? login.revocationUrl) !== null
      return { jwt, login, ...(hasStoredAddress && { guard: stored?.guard }) }
    }
    try {
      return sealed === undefined ? null : { jwt, login: JSON.parse(sealer.open(sealed, loginContext)) as LoginConfig }
    } catch (error) {
      // A restore may have discarded the secrets.
      if (error instanceof OperatingError) return null
      throw error
    }
  }

  async replicate(members: readonly string[]): Promise<void> {
    await this.publish()
    await this.forgetDeparted(members)
  }

  async publish(): Promise<void> {
    const { state } = this
    if (this.isHeld) return
    await this.#sealLogin()
    await this.#sealClients()
    const { node, declaration } = this.#own
    if (declaration !== null && !this.isPublished) await state.propose('declare', { node, declaration })
  }

  /** A node that cannot seal must still replicate its keys and roles. */
  async #sealLogin(): Promise<void> {
    const { sealer } = this.#options
    const { node, declaration } = this.#own
    if (this.#login === null || declaration === null || declaration.login !== undefined) return
    if (sealer.isLocked) return
    const login = await sealer.seal(JSON.stringify(this.#login), loginContext)
    if (declaration !== this.#own.declaration) return this.#sealLogin()
    this.#own = { node, declaration: { ...declaration, login } }
    this.changed()
  }

  async #sealClients(): Promise<void> {
    const { sealer } = this.#options
    const { node, declaration } = this.#own
    const server = declaration?.authorizationServer
    if (!declaration || server?.assertions === undefined || server.assertions.sealed !== undefined) return
    if (sealer.isLocked) return
    const sealed = await sealer.seal(JSON.stringify(this.#clientProofs), clientProofsContext)
    if (declaration !== this.#own.declaration) return this.#sealClients()
    const authorizationServer = { ...server, assertions: { ...server.assertions, sealed } }
    this.#own = { node, declaration: { ...declaration, authorizationServer } }
    this.changed()
  }

  /** Drops the declarations of former members, provided that this node's file has credentials to take their place. */
  async forgetDeparted(members: readonly string[]): Promise<void> {
    const { node, declaration } = this.#own
    if (this.isHeld || declaration === null || (declaration.keys.length === 0 && declaration.jwt === null)) return
    const departed = this.state.tables.declarations.keys().filter((each) => !belongsToCluster(each, members))
    if (members.includes(node) && departed.length > 0) await this.state.propose('forget', departed)
  }

  warnings(): string[] {
    const { jwt, authorizationServer } = this.current
    if (jwt === null && authorizationServer?.assertions !== undefined)
      return [
        ...this.#fileWarnings(),
        'auth.authorizationServer.assertions accepts nothing until auth.jwt names the issuer',
      ]
    if (jwt?.rolesClaim !== 'groups' || jwt.roleMap !== undefined) return this.#fileWarnings()
    return [
      ...this.#fileWarnings(),
      'auth.jwt.rolesClaim is "groups", so any group of the issuer that is named "admin" makes its members admins; set auth.jwt.roleMap',
    ]
  }

  #fileWarnings(): string[] {
    if (this.#own.declaration !== null) return []
    const stored = this.state.tables.declarations.get(this.#own.node)?.declaration
    if (stored?.enablesAuthentication !== true) return []
    return ['this node has no auth section, but its earlier keys, issuer and roles still apply; see "quorate key list"']
  }
}

export type PolicyStoreOptions = {
  readonly node: string
  readonly auth: AuthConfig
  /** Whether the embedding program supplies `authenticate`. */
  readonly hasHook: boolean
  readonly state: ModuleHandle<typeof accessState>
  readonly stored?: StoredSections
  /** Whether the node has started on a new disk. Its own section is then not replicated until `release`. */
  readonly isHeld?: boolean
  readonly sealer: Sealer
  readonly clock: Pick<Clock, 'now'>
}

export type LoginSettings = {
  readonly jwt: JwtConfig
  readonly login: LoginConfig
  /** Set if requests go to a stored address. */
  readonly guard?: AddressGuard | undefined
}

export const loginContext = 'auth.login'
export const clientProofsContext = 'auth.authorizationServer.assertions'

/** The hash of what a Basic header holds. */
export const clientProof = (id: string, secret: string): string => sha256Hex(`${id}:${secret}`)

function clientProofsOf({ authorizationServer }: AuthConfig): string[] {
  return (
    authorizationServer?.assertions?.clients.map(({ id, secret }) =>
      secret === null ? '' : clientProof(id, secret),
    ) ?? []
  )
}

export function withoutAudienceClaim(jwt: JwtConfig): JwtConfig {
  const { audienceClaim: _, ...rest } = jwt
  return rest
}

function declarationOf(auth: AuthConfig, hasHook: boolean): Declaration {
  const keys = auth.apiKeys.map(({ name, key, sha256, roles }) => ({
    name,
    hash: key === null ? (sha256 ?? '').toLowerCase() : sha256Hex(key.trim()),
    roles,
  }))
  const { jwt, roles, staleMaxMs, authorizationServer } = auth
  return {
    enablesAuthentication: hasHook || hasAuthentication(auth),
    keys,
    // An unchanged file must declare the same as it did in earlier releases.
    jwt: jwt === null || (jwt.audienceClaim ?? 'aud') !== 'aud' ? jwt : withoutAudienceClaim(jwt),
    roles,
    ...(staleMaxMs !== null && { staleMaxMs }),
    ...(authorizationServer && { authorizationServer: declaredSettings(authorizationServer) }),
  }
}
