/**
 * The endpoints that several servers share: `/mcp` and the groups. Each is merged when it is first read.
 *
 * A caller may have lists of its own for some servers, such as personal ones. Merging everything again for each caller
 * would be slow, so it gets an overlay on the shared lists. At `/mcp`, the overlay merges only the caller's servers,
 * those that compete with them for a name, and those with MCP Apps views. Groups without the caller's servers are
 * reused. So the cost depends on what the caller has connected, and not on the size of the catalog.
 */
import type { GroupDefinition } from '../../model/server/group.ts'
import { compareIds, type ServerName } from '../../model/ids.ts'
import type { Naming } from '../../model/server/naming.ts'
import { sharedCapabilities } from './capabilities.ts'
import type { CatalogScope, Parts } from './catalog.ts'
import { curatedGroup, type CuratedGroup } from './curated-group.ts'
import { withViews, type Endpoint } from './links.ts'
import { Listing, type ListKind } from './listing.ts'
import { claimsOf, publicLists, type Collision, type ListingSource, type PublicLists } from './public-lists.ts'
import type { ReservedNames } from './reserved-names.ts'

type Merged = { readonly scope: CatalogScope; readonly collisions: readonly Collision[] }
type Rules = {
  readonly naming: Naming
  readonly definitions: ReadonlyMap<string, GroupDefinition>
  readonly reserved: ReservedNames | undefined
}
type Overlay = { readonly shared: CombinedScopes; readonly own: Parts }

export class CombinedScopes {
  readonly #parts: Parts
  readonly #naming: Naming
  readonly #definitions: ReadonlyMap<string, GroupDefinition>
  readonly #reserved: ReservedNames | undefined
  readonly #overlay: Overlay | undefined
  #all: Merged | undefined
  #mergedGroups: ReadonlyMap<string, Merged> | undefined
  #groups: ReadonlyMap<string, CatalogScope> | undefined
  #collisions: readonly Collision[] | undefined
  #claimants: ReadonlyMap<string, readonly ServerName[]> | undefined
  #affected: ReadonlySet<ServerName> | undefined

  constructor(parts: Parts, { naming, definitions, reserved }: Rules, overlay?: Overlay) {
    this.#reserved = reserved
    this.#parts = parts
    this.#naming = naming
    this.#definitions = definitions
    this.#overlay = overlay
  }

  /** `own` replaces some of the servers. */
  overlaid(own: Parts): CombinedScopes {
    const rules = { naming: this.#naming, definitions: this.#definitions, reserved: this.#reserved }
    return new CombinedScopes(new Map([...this.#parts, ...own]), rules, { shared: this, own })
  }

  get reserved(): ReservedNames | undefined {
    return this.#reserved
  }

  get all(): CatalogScope {
    return this.#mergedAll().scope
  }

  get groups(): ReadonlyMap<string, CatalogScope> {
    return (this.#groups ??= new Map(Array.from(this.#groupsByName(), ([group, { scope }]) => [group, scope])))
  }

  get collisions(): readonly Collision[] {
    return (this.#collisions ??= [this.#mergedAll(), ...this.#groupsByName().values()].flatMap(
      (each) => each.collisions,
    ))
  }

  /** The servers whose entries at `/mcp` an overlay may change. */
  get affected(): ReadonlySet<ServerName> {
    if (this.#affected !== undefined || this.#overlay === undefined) return this.#affected ?? new Set()
    const { shared, own } = this.#overlay
    const affected = new Set(own.keys())
    for (const [server, { catalog }] of this.#parts) if (catalog.hasViews) affected.add(server)
    const claimants = shared.#claimantsByName()
    // The loop also visits the servers that it adds.
    for (const server of affected)
      for (const source of [shared.#parts.get(server)?.source, own.get(server)?.source])
        for (const name of source ? claimsOf(source, this.#naming) : [])
          for (const other of claimants.get(name) ?? []) affected.add(other)
    return (this.#affected = affected)
  }

  #claimantsByName(): ReadonlyMap<string, readonly ServerName[]> {
    if (this.#claimants !== undefined) return this.#claimants
    const claimants = new Map<string, ServerName[]>()
    for (const source of this.#sources([...this.#parts.keys()]))
      for (const name of claimsOf(source, this.#naming))
        if (claimants.get(name)?.push(source.server) === undefined) claimants.set(name, [source.server])
    return (this.#claimants = claimants)
  }

  #mergedAll(): Merged {
    const at = { path: '/mcp', naming: this.#naming }
    return (this.#all ??= this.#overlay
      ? this.#layOver(this.#overlay.shared)
      : this.#merge([...this.#parts.keys()], at))
  }

  #layOver(shared: CombinedScopes): Merged {
    const below = shared.#mergedAll()
    const replaced = this.affected
    const naming = this.#naming
    const derived = (own: PublicLists): PublicLists => {
      const of = (list: ListKind): Listing => new Listing(list, { shared: below.scope[list], replaced, own: own[list] })
      return {
        tools: of('tools'),
        resources: of('resources'),
        resourceTemplates: of('resourceTemplates'),
        prompts: of('prompts'),
      }
    }
    const { lists, collisions } = publicLists(this.#sources([...replaced]), {
      path: '/mcp',
      naming,
      reserved: this.#reserved,
    })
    const endpoint = this.#endpoint([...this.#parts.keys()], derived(lists), { naming })
    const own = withViews(endpoint, { ...endpoint.lists, ...lists })
    return {
      scope: { ...own, ...derived(own) },
      collisions: [...below.collisions.filter(({ hidden }) => !replaced.has(hidden)), ...collisions],
    }
  }

  #groupsByName(): ReadonlyMap<string, Merged> {
    if (this.#mergedGroups !== undefined) return this.#mergedGroups
    const groups = new Map<string, ServerName[]>(Array.from(this.#definitions.keys(), (group) => [group, []]))
    for (const [server, part] of this.#parts)
      for (const group of part.groups) if (groups.get(group)?.push(server) === undefined) groups.set(group, [server])
    return (this.#mergedGroups = new Map(
      [...groups]
        .sort(([a], [b]) => compareIds(a, b))
        .map(([group, members]) => [group, this.#sharedGroup(group, members) ?? this.#mergeGroup(group, members)]),
    ))
  }

  /** Undefined unless this is an overlay that leaves the group as it is. */
  #sharedGroup(group: string, members: readonly ServerName[]): Merged | undefined {
    if (this.#overlay === undefined) return undefined
    const { shared, own } = this.#overlay
    const merged = shared.#groupsByName().get(group)
    const wasMember = [...own.keys()].some((server) => merged?.scope.servers.has(server))
    return wasMember || this.#curate(group, members, own)?.servers.length ? undefined : merged
  }

  #mergeGroup(group: string, members: readonly ServerName[]): Merged {
    const curated = this.#curate(group, members, this.#parts)
    if (curated === undefined) return this.#merge(members, { path: pathOf(group), naming: 'conditional' })
    const { servers, lists, curation, collisions } = curated
    return { scope: withViews(this.#endpoint(servers, lists, { naming: 'conditional', curation })), collisions }
  }

  #curate(group: string, members: readonly ServerName[], servers: Parts): CuratedGroup | undefined {
    const definition = this.#definitions.get(group)
    return definition && curatedGroup({ path: pathOf(group), reserved: this.#reserved, definition, members, servers })
  }

  #merge(names: readonly ServerName[], at: { readonly path: string; readonly naming: Naming }): Merged {
    const { lists, collisions } = publicLists(this.#sources(names), { ...at, reserved: this.#reserved })
    return { scope: withViews(this.#endpoint(names, lists, { naming: at.naming })), collisions }
  }

  #sources(names: readonly ServerName[]): ListingSource[] {
    return names.flatMap((name) => this.#parts.get(name)?.source ?? [])
  }

  #endpoint(
    names: readonly ServerName[],
    lists: PublicLists,
    rest: Pick<CatalogScope, 'naming' | 'curation'>,
  ): Endpoint {
    const parts = names.flatMap((name) => this.#parts.get(name) ?? [])
    const capabilities = sharedCapabilities(
      parts.flatMap(({ declared, catalog }) => (declared ? [catalog.capabilities] : [])),
      { routesMethods: rest.curation === undefined },
    )
    return {
      catalog: { servers: new Map(parts.map(({ catalog }) => [catalog.server, catalog])) },
      lists: { ...lists, servers: new Set(names), capabilities, ...rest },
    }
  }
}

function pathOf(group: string): string {
  return `/mcp/group/${group}`
}
