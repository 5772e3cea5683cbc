import type { Config } from '../../../config/schema.ts'
import { completions, type ServerConfig } from '../../../config/server-schema.ts'
import { resolveServer } from '../../../config/servers.ts'
import type { LinkSource } from '../../../mcp/upstream/connection/link.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { supportedFeatureLevel } from '../../../model/cluster/feature-level.ts'
import type { IncompleteEntry } from '../../../model/server/incomplete-entry.ts'
import { levelNeededBy } from '../../../model/server/key-levels.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { balancingOf } from '../../../model/server/routing-policy.ts'
import { toPolicy, type ServerPolicy } from '../../../model/server/server-policy.ts'
import { hasSharedVolume, hasUserVolumes } from '../../../model/server/volume.ts'
import { spreadsUsers } from '../../../model/server/sharing.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { fileReference, packageStatusOf, type PackageReference, type PackageStatus } from './core/package-status.ts'
import type { packagesState } from './state/packages.ts'
import { isActive, type Rollout } from './core/rollout.ts'
import { duringUpdate, type Update } from './during-update.ts'
import { guardViolation } from './core/guards.ts'
import type { RegistryCredentials } from './credentials-port.ts'
import { checkEntry, guardsOf, openEntry, type RegistrationContext } from './registration.ts'
import type { Declaration, Registration, registryState, Variant } from './state/registry.ts'
import { versionKey, type Registered } from './state/versions.ts'
import { trustDomainOf } from './trust-domain.ts'
import type { Random } from '../../../std/random.ts'
import type { RegistryDocuments } from './api-document.ts'

/**
 * Every server that this node knows: from its own file and program, from other nodes' declarations, and from the API. A
 * file takes precedence over a registration of the same name. The node's own servers need no replicated state.
 *
 * A declaration is what a node publishes about a server from its own file or program. A registration is a server that
 * was added through the API. Each server becomes one `RegistryEntry`, wherever it comes from.
 */
export class Registry implements RegistrationContext {
  readonly state: RegistryOptions['state']
  readonly packages: RegistryOptions['packages']
  readonly env: RegistryOptions['env']
  readonly random: Random
  readonly sealer: RegistryOptions['sealer']
  readonly sandboxProblem: RegistryOptions['sandboxProblem']
  readonly sandboxLimitations: () => readonly string[]
  readonly credentials: RegistryOptions['credentials']
  readonly documents: RegistryOptions['documents']
  readonly remedyFor: RegistryOptions['remedyFor']
  readonly #node: NodeId
  readonly #entries = new Map<string, RegistryEntry>()
  readonly #mounted = new Map<string, OwnServer>()
  readonly #listeners: ((changes: readonly EntryChange[]) => void)[] = []
  #fromFile = new Map<string, OwnServer>()
  #config: Config

  constructor(options: RegistryOptions) {
    const { node, config, state, packages, env, sealer, sandboxProblem, credentials, remedyFor } = options
    this.#node = node
    this.#config = config
    this.state = state
    this.packages = packages
    this.env = env
    this.random = options.random
    this.sealer = sealer
    this.sandboxProblem = sandboxProblem
    this.sandboxLimitations = options.sandboxLimitations ?? (() => [])
    this.credentials = credentials
    this.documents = options.documents
    this.remedyFor = remedyFor
    this.configure(config)
    sealer.onUnlocked(() => this.#refresh([...state.tables.registered.keys(), ...this.#usersOf(() => true)]))
    credentials?.onChanged((names) => {
      const users = this.#usersOf((name) => names.has(name))
      if (users.length > 0) this.#refresh(users)
    })
    packages?.watch(() => {
      const users = [...this.#entries.values()].filter((entry) => this.#usesPackage(entry))
      if (users.length > 0) this.#refresh(users.map(({ name }) => name))
    })
    state.watch(({ keys }) =>
      this.#refresh([...keys.registered, ...keys.declared, ...keys.disabled, ...keys.restarts, ...keys.rollouts]),
    )
  }

  /** The configuration in force, including reloads. */
  get config(): Config {
    return this.#config
  }

  get entries(): ReadonlyMap<string, RegistryEntry> {
    return this.#entries
  }

  /** Also called, without changes, when node profiles or the feature level change. */
  onChange(listener: (changes: readonly EntryChange[]) => void): void {
    this.#listeners.push(listener)
  }

  get ownNames(): string[] {
    return [...this.#fromFile.keys(), ...this.#mounted.keys()]
  }

  /** The definition from this node's file or program. */
  own(name: string): OwnServer | undefined {
    return this.#mounted.get(name) ?? this.#fromFile.get(name)
  }

  /** Why the cluster cannot take this definition yet, or null. Until it can, the node neither declares nor runs it. */
  awaitedUpgrade(definition: object): string | null {
    const needed = this.state.featureLevel < supportedFeatureLevel ? levelNeededBy(definition) : null
    if (needed === null || needed.level <= this.state.featureLevel) return null
    return `${needed.keys.join(', ')} needs feature level ${needed.level}; run "quorate upgrade status"`
  }

  /** Why the node cannot run sandboxes, or null if it can. */
  sandboxProblemOf(node: string): string | null {
    const problem = node === this.#node ? this.sandboxProblem() : this.state.tables.profiles.get(node)?.sandboxProblem
    return problem === undefined ? 'has not reported sandbox support yet' : problem
  }

  sandboxLimitationsOf(node: string): readonly string[] {
    return node === this.#node
      ? this.sandboxLimitations()
      : (this.state.tables.profiles.get(node)?.sandboxLimitations ?? [])
  }

  /** Throws if reloading this configuration would stop a server until the cluster is upgraded. */
  checkReload({ mcpServers, orchestration }: Config): void {
    for (const [name, entry] of Object.entries(mcpServers)) {
      const before = this.#fromFile.get(name)?.server
      if (before === undefined || this.awaitedUpgrade(before) !== null) continue
      const obstacle = this.awaitedUpgrade(resolveServer(name, entry, orchestration))
      if (obstacle !== null) throw new OperatingError('bad-config', `mcpServers.${name}: ${obstacle}`)
    }
  }

  configure(config: Config): void {
    this.#fromFile = new Map(
      Object.entries(config.mcpServers).map(([name, entry]) => {
        const server = resolveServer(name, entry, config.orchestration)
        const { disabled, [completions]: keys }: ServerConfig = entry
        const policy = toPolicy(server)
        return [name, { server, declaration: { source: 'file', policy, disabled, ...(keys && { completions: keys }) } }]
      }),
    )
    this.#config = config
    const { registered, declared } = this.state.tables
    this.#refresh([...this.#entries.keys(), ...this.#fromFile.keys(), ...registered.keys(), ...declared.keys()])
  }

  mount(given: ConfiguredServer, links?: LinkSource): void {
    const server: ConfiguredServer = links === undefined ? given : { ...given, link: { kind: 'in-process' } }
    const declaration = { source: 'mounted', policy: toPolicy(server), disabled: false } as const
    this.#mounted.set(server.name, { server, links, declaration })
    this.#refresh([server.name])
  }

  unmount(name: ServerName): void {
    if (this.#mounted.delete(name)) this.#refresh([name])
  }

  /** The entry that a registration would have if it were the current one. */
  entryOf(registration: Registration): RegistryEntry {
    return this.#registered({ ...registration, revision: 0 })
  }

  /** The servers that refer to a matching named credential, also in the version that an update replaces. */
  #usersOf(matches: (credential: string) => boolean): string[] {
    return [...this.#entries.values()].flatMap(({ name, policy, update }) =>
      [policy, update?.previous.policy].some((each) => each?.credentials?.credential.some(matches)) ? [name] : [],
    )
  }

  #usesPackage({ name, policy, update }: RegistryEntry): boolean {
    if (policy.package || update?.previous.policy.package) return true
    return this.state.tables.declared.get(name)?.some(({ declaration }) => declaration.policy.package) ?? false
  }

  /** A definition from a file has no `reference`. */
  #packageStatusOf({ name, package: settings }: ServerPolicy, reference?: PackageReference): PackageStatus | undefined {
    if (!settings || this.packages === undefined) return undefined
    return packageStatusOf(this.packages.tables, settings, reference ?? fileReference(name, settings))
  }

  #refresh(names: readonly string[]): void {
    const changes = [...new Set(names)].map((name) => {
      const before = this.#entries.get(name)
      const after = this.#build(name)
      if (after === undefined) this.#entries.delete(name)
      else this.#entries.set(name, after)
      return { name, before, after }
    })
    for (const listener of this.#listeners) listener(changes)
  }

  #build(name: string): RegistryEntry | undefined {
    const { declared, registered } = this.state.tables
    const own = this.own(name)
    // What this node declared earlier may be out of date.
    const variants = (declared.get(name) ?? [])
      .map((variant) => ({ ...variant, nodes: variant.nodes.filter((node) => node !== this.#node) }))
      .filter(({ nodes }) => nodes.length > 0)
    if (own !== undefined) variants.push({ declaration: own.declaration, nodes: [this.#node] })
    const latest = variants.findLast(({ declaration }) => !declaration.disabled) ?? variants.at(-1)
    if (latest !== undefined) return this.#declared(latest.declaration, variants)
    const registration = registered.get(name)
    return registration && this.#withUpdate(this.#registered(registration))
  }

  #withUpdate(next: RegistryEntry): RegistryEntry {
    const { name, rollout } = next
    if (!isActive(rollout)) return next
    const previous = this.state.tables.versions.get(versionKey(name, rollout.previous))
    return previous === undefined
      ? next
      : duringUpdate(rollout, { previous: this.entryOf(previous.registration), next })
  }

  #declared({ source, policy, disabled }: Declaration, variants: readonly Variant[]): RegistryEntry {
    const { name } = policy
    const { tables } = this.state
    const override = tables.disabled.get(name)
    const byNode = new Map(variants.flatMap(({ nodes, declaration }) => nodes.map((node) => [node, declaration])))
    // All nodes must agree on placement even while their files differ: the newest variant decides, an exclusive one
    // first.
    const agreed = (tables.declared.get(name) ?? [])
      .filter(({ declaration }) => !(override ?? declaration.disabled))
      .map(({ declaration }) => placementOf(declaration.policy))
    const enabled = variants.flatMap(({ declaration }) =>
      (override ?? declaration.disabled) ? [] : declaration.policy,
    )
    const hasVolume = [hasSharedVolume, hasUserVolumes].find((has) => enabled.some(has))
    const exclusive = [placementOf(policy), ...agreed].findLast((placement) => placement.exclusive)
    const incomplete = variants.flatMap(({ nodes, declaration: { completions: keys, disabled: isOff } }) =>
      keys === undefined || (override ?? isOff) ? [] : [{ name, completions: keys, nodes }],
    )
    const packageStatus = this.#packageStatusOf(policy)
    let resolved: Runnable | OperatingError | undefined
    return {
      name,
      source,
      ...(packageStatus && { package: packageStatus }),
      ...(incomplete.length > 0 && { incomplete }),
      revision: 0,
      version: null,
      rollout: tables.rollouts.get(name),
      policy,
      placement: exclusive ?? agreed.at(-1) ?? placementOf(policy),
      disabled: override ?? disabled,
      restartedAt: tables.restarts.get(name) ?? 0,
      exclusion: ({ id, labels }) => {
        const declaration = byNode.get(id)
        // No node publishes a definition that awaits an upgrade.
        if (declaration === undefined) return this.awaitedUpgrade(policy) ?? 'does not define the server'
        if (override ?? declaration.disabled) return 'disabled'
        if (hasVolume?.(declaration.policy) === false) return 'defines the server without its volume'
        return (
          labelMismatch(declaration.policy, labels) ??
          this.awaitedUpgrade(declaration.policy) ??
          (declaration.policy.sandbox ? this.#lacksSandbox(id) : null) ??
          this.#packageStatusOf(declaration.policy)?.obstacleOn(id) ??
          null
        )
      },
      resolve: () => (resolved ??= orError(() => withPackage(this.#openOwn(name), packageStatus))),
    }
  }

  #registered(registration: Registered): RegistryEntry {
    const { policy, overrides, requirements } = registration
    const { name } = policy
    const { tables } = this.state
    const defaults = this.#config.orchestration
    const packageStatus = this.#packageStatusOf(policy, registration.package)
    let resolved: Runnable | OperatingError | undefined
    return {
      name,
      source: 'api',
      ...(packageStatus && { package: packageStatus }),
      revision: registration.revision,
      version: registration.version ?? 1,
      rollout: tables.rollouts.get(name),
      policy: {
        ...policy,
        loadBalancing: balancingOf(defaults.loadBalancing, overrides.loadBalancing),
        ...('strategy' in overrides.loadBalancing && { hasOwnBalancing: true }),
        circuitBreaker: { ...defaults.circuitBreaker, ...overrides.circuitBreaker },
        retry: { ...defaults.retry, ...overrides.retry },
      },
      placement: placementOf(policy),
      disabled: tables.disabled.get(name) ?? false,
      restartedAt: tables.restarts.get(name) ?? 0,
      exclusion: ({ id, labels }) => {
        const guards = id === this.#node ? guardsOf(this.#config) : tables.profiles.get(id)?.guards
        if (guards === undefined) return 'has not reported its settings yet'
        const isSandboxed = Boolean(policy.sandbox) || (requirements.command && guards.allowCommands === 'sandboxed')
        return (
          labelMismatch(policy, labels) ??
          guardViolation(requirements, guards) ??
          (isSandboxed ? this.#lacksSandbox(id) : null) ??
          packageStatus?.obstacleOn(id) ??
          null
        )
      },
      resolve: () => (resolved ??= orError(() => withPackage(this.#open(registration), packageStatus))),
    }
  }

  #lacksSandbox(node: string): string | null {
    const problem = this.sandboxProblemOf(node)
    return problem === null ? null : `cannot run a sandbox: ${problem}`
  }

  #openOwn(name: string): Runnable {
    const own = this.own(name)
    if (own === undefined) throw new OperatingError('not-here', `this node does not define server ${name}`)
    return { ...own, server: this.#withSecrets(own.server) }
  }

  #open(registration: Registration): Runnable {
    const { name } = registration.policy
    const written = openEntry(name, registration, this)
    const server = this.#withSecrets(checkEntry(name, written, this).server, written)
    if (!server.sandbox) return { server }
    const grants = (server.credentials && this.credentials?.grantsOf(server, written)) ?? []
    const trustDomain = [trustDomainOf(written, grants), registration.incarnation ?? []].flat().join('/')
    return { server: { ...server, trustDomain } }
  }

  #withSecrets(server: ConfiguredServer, written?: Readonly<Record<string, unknown>>): ConfiguredServer {
    return (server.credentials && this.credentials?.resolve(server, written)) ?? server
  }
}

function withPackage(runnable: Runnable, packageStatus: PackageStatus | undefined): Runnable {
  if (packageStatus === undefined || !runnable.server.package) return runnable
  return { ...runnable, server: { ...runnable.server, packageId: packageStatus.id } }
}

function orError(open: () => Runnable): Runnable | OperatingError {
  try {
    return open()
  } catch (error) {
    if (error instanceof OperatingError) return error
    throw error
  }
}

export type RegistryOptions = Omit<RegistrationContext, 'config'> & {
  readonly node: NodeId
  readonly random: Random
  readonly config: Config
  readonly state: ModuleHandle<typeof registryState>
  readonly packages?: ModuleHandle<typeof packagesState> | undefined
  /** Why this node cannot run sandboxes, or null. */
  readonly sandboxProblem: () => string | null
  /** What this node's sandboxes do not enforce. */
  readonly sandboxLimitations?: () => readonly string[]
  /** Called only after the node has started. */
  readonly documents?: (() => RegistryDocuments) | undefined
  readonly credentials?: RegistryCredentials | undefined
}

export type RegistryEntry = {
  readonly name: ServerName
  readonly source: Declaration['source'] | 'api'
  /** The log index of the last update through the API, or 0. */
  readonly revision: number
  /** Null unless the server is registered. */
  readonly version: number | null
  /** The latest one, whatever its status. */
  readonly rollout: Rollout | undefined
  readonly update?: Update
  /** Set if any file has an incomplete entry for it, because a call may run on any node. */
  readonly incomplete?: readonly IncompleteEntry[]
  /** Set if the definition has a package. */
  readonly package?: PackageStatus
  readonly policy: ServerPolicy
  /** The placement that the whole cluster follows. */
  readonly placement: ServerPolicy['placement']
  readonly disabled: boolean
  readonly restartedAt: number
  /** Why a node may not run the server, or null. `labels` includes `node`. */
  readonly exclusion: (node: { readonly id: string; readonly labels: Labels }) => string | null
  /**
   * The full definition with this node's variables and the values of its named credentials. Returns the same object
   * each time.
   */
  resolve(): Runnable | OperatingError
}

export type Runnable = { readonly server: ConfiguredServer; readonly links?: LinkSource | undefined }
export type EntryChange = { readonly name: string } & Readonly<Record<'before' | 'after', RegistryEntry | undefined>>
type OwnServer = Runnable & { readonly declaration: Declaration }
type Labels = Readonly<Record<string, string>>

function labelMismatch({ placement: { where } }: ServerPolicy, labels: Labels): string | null {
  for (const label in where) if (labels[label] !== where[label]) return `lacks label ${label}=${where[label]}`
  return null
}

/** A user's process runs under a replica, so a server whose users are spread has one on every eligible node. */
function placementOf(policy: ServerPolicy): ServerPolicy['placement'] {
  const { placement } = policy
  if (spreadsUsers(policy)) return { ...placement, replicas: null }
  return placement.exclusive ? { ...placement, replicas: placement.replicas ?? 1 } : placement
}
