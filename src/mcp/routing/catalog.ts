import type { JsonText } from '../../std/json/json-text.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { Offer } from '../../model/server/offer.ts'
import { sameValue } from '../../std/same-value.ts'
import { assert } from '../../std/assert.ts'
import type { GroupDefinition } from '../../model/server/group.ts'
import { compareIds } from '../../model/ids.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import type { Naming } from '../../model/server/naming.ts'
import { serverCapabilities, sharedCapabilities } from './capabilities.ts'
import type { Capabilities } from './capabilities.ts'
import { CombinedScopes } from './combined-scopes.ts'
import type { Curation } from './curated-group.ts'
import { listed } from './listed.ts'
import { Listing, sameListing } from './listing.ts'
import type { ListingEntry, ListKind } from './listing.ts'
import { listingContents } from './listing-contents.ts'
import type { ListingContents, ListingFault } from './listing-contents.ts'
import type { Collision, PublicLists, ListingSource } from './public-lists.ts'
import type { ReservedNames } from './reserved-names.ts'
import type { ToolChoice } from '../../model/server/tool-choice.ts'
import type { Isolation } from '../../model/server/sharing.ts'

/**
 * The catalog holds the tools, prompts and resources that the cluster serves at `/mcp`, `/mcp/group/{group}` and
 * `/mcp/{server}`. It is built from the lists that each replica publishes, which are called its offer. It depends only
 * on the set of replicas, the group definitions, the reserved names and the naming policy, so it is identical on every
 * node. Choosing a replica for a call is the router's job.
 */
export type Catalog = {
  /** `/mcp`: every server, tools and prompts named by policy. */
  readonly all: CatalogScope
  /**
   * `/mcp/{server}`: each server that has a replica, with its original names and entry order. Sorted by server name.
   */
  readonly servers: ReadonlyMap<ServerName, ServerCatalog>
  /** `/mcp/group/{group}`: the group's servers and chosen tools, with `conditional` naming. Sorted by group name. */
  readonly groups: ReadonlyMap<string, CatalogScope>
  /** Entries hidden from an endpoint because another entry has the same name. */
  readonly collisions: readonly Collision[]
  /** Parts of listings that were invalid and were omitted or repaired. */
  readonly faults: readonly CatalogFault[]
  /** Undefined if no name is reserved. */
  readonly reserved?: ReservedNames | undefined
  /**
   * Finds a matching server that is defined but has no replica, and so is not in `servers`. Only for error messages.
   */
  readonly findAbsent?: (matches: (server: string) => boolean) => AbsentServer | undefined
  /** The servers with an incomplete entry in a node's file. Undefined if there is none, or that rule is not in force. */
  readonly adminsOnly?: ReadonlySet<ServerName>
  /** In the catalog of a caller who is no admin: those of them that it could otherwise use. Only for error messages. */
  readonly hidden?: readonly ServerCatalog[]
  /**
   * Set on the catalog of a caller who has lists of its own for some servers; see `overlaidCatalog`. A server for which
   * `affects` is false has the same entries and public names as in `shared`.
   */
  readonly overlay?: { readonly shared: Catalog; readonly affects: (server: ServerName) => boolean }
}

export type AbsentServer = { readonly server: string; readonly status: 'pending' | 'disabled' }

/** What one endpoint serves. */
export type CatalogScope = PublicLists & {
  /** The scope's servers, ready or not, sorted by name. */
  readonly servers: ReadonlySet<ServerName>
  readonly capabilities: Capabilities
  readonly naming: Naming
  /** Set for a group that has a definition. */
  readonly curation?: Curation
  /** Set if the client has narrowed the endpoint. `whole` is the endpoint without that. */
  readonly choice?: ToolChoice & { readonly whole: CatalogScope }
  /**
   * The view of an MCP App calls tools by their original names. For each such name, this has the public names of the
   * tools that it may mean, among the servers with views. Null stands for a tool that the endpoint does not serve. This
   * map is not filtered by role.
   */
  readonly viewCalls?: ReadonlyMap<string, readonly (string | null)[]>
}

export type ServerCatalog = CatalogScope & {
  readonly server: ServerName
  /** The node whose listings are shown. Null if there is none, and then the lists are empty. */
  readonly node: NodeId | null
  readonly priority: number
  /** The best status among its replicas. */
  readonly status: 'ready' | 'starting' | 'failed'
  /** From the server's `initialize` result. Null until a replica has been ready, or if the server sent none. */
  readonly instructions: string | null
  readonly initialize: JsonText | null
  /** Whether one of its tools has a view. */
  readonly hasViews: boolean
  /** A listed resource, in the form that a combined endpoint shows. */
  readonly sharedResource: (uri: string) => ListingEntry | undefined
  /** The isolation modes of its replicas. A per-session connection may list different entries. */
  readonly isolations: readonly Isolation[]
}

export type CatalogFault = ListingFault & { readonly server: ServerName; readonly node: NodeId }

export function buildCatalog(
  replicas: readonly Replica[],
  naming: Naming = 'always',
  definitions: ReadonlyMap<string, GroupDefinition> = new Map(),
): Catalog {
  const builder = new CatalogBuilder(naming, definitions)
  for (const [server, own] of groupByServer(replicas)) builder.set(server, own)
  return builder.snapshot()
}

/**
 * Keeps a catalog up to date server by server. The combined endpoints depend on all servers, so they are merged only
 * when they are read, and are shared between snapshots until some server contributes something else to them.
 */
export class CatalogBuilder {
  readonly #naming: Naming
  readonly #parts = new Map<ServerName, ServerPart>()
  #definitions: ReadonlyMap<string, GroupDefinition>
  #reserved: ReservedNames | undefined
  /** Sorted. Null after a server was added or removed. */
  #names: readonly ServerName[] | null = null
  #combined: CombinedScopes | null = null

  constructor(naming: Naming, definitions: ReadonlyMap<string, GroupDefinition> = new Map()) {
    this.#naming = naming
    this.#definitions = definitions
  }

  /** Replaces the replicas of one server. A server without replicas leaves the catalog. */
  set(server: ServerName, replicas: readonly Replica[]): void {
    const before = this.#parts.get(server)
    const ordered = replicas.toSorted((a, b) => compareIds(a.node, b.node))
    const after = ordered.length === 0 ? undefined : partOf(server, ordered)
    if (before === after) return
    if (after === undefined) this.#parts.delete(server)
    else this.#parts.set(server, after)
    if (before === undefined || after === undefined) this.#names = null
    if (before === undefined || after === undefined || !contributesAlike(before, after)) this.#combined = null
  }

  setGroups(definitions: ReadonlyMap<string, GroupDefinition>): void {
    this.#definitions = definitions
    this.#combined = null
  }

  setReserved(reserved: ReservedNames | undefined): void {
    this.#reserved = reserved
    this.#combined = null
  }

  /** Later changes do not affect the result. */
  snapshot(): Catalog {
    this.#names ??= [...this.#parts.keys()].sort(compareIds)
    const parts = new Map(this.#names.map((name) => [name, this.#parts.get(name) as ServerPart]))
    this.#combined ??= new CombinedScopes(parts, {
      naming: this.#naming,
      definitions: this.#definitions,
      reserved: this.#reserved,
    })
    return catalogOf(parts, this.#combined)
  }
}

/** What each catalog was made of. */
const makings = new WeakMap<Catalog, { readonly parts: Parts; readonly combined: CombinedScopes }>()

function catalogOf(parts: Parts, combined: CombinedScopes): Catalog {
  let faults: CatalogFault[] | undefined
  const catalog: Catalog = {
    servers: new Map(Array.from(parts, ([server, part]) => [server, part.catalog])),
    reserved: combined.reserved,
    get all() {
      return combined.all
    },
    get groups() {
      return combined.groups
    },
    get collisions() {
      return combined.collisions
    },
    get faults() {
      return (faults ??= [...parts.values()].flatMap(faultsOf))
    },
  }
  makings.set(catalog, { parts, combined })
  return catalog
}

/** Returns the listings that a caller has in place of a replica's. */
export type OwnOffer = (published: Offer | null) => Offer | null

/**
 * One caller's catalog: a builder's, with other listings for some servers. It shares everything that those leave
 * unchanged.
 */
export function overlaidCatalog(shared: Catalog, offers: ReadonlyMap<ServerName, OwnOffer>): Catalog {
  const making = makings.get(shared)
  assert(making !== undefined, "an overlay lies over a builder's catalog")
  const own = new Map<ServerName, ServerPart>()
  for (const [server, offerOf] of offers) {
    const published = making.parts.get(server)?.replicas ?? []
    const replicas = published.map((replica) => withOffer(replica, offerOf(replica.offer)))
    if (replicas.some((replica, at) => replica !== published[at])) own.set(server, partOf(server, replicas))
  }
  if (own.size === 0) return shared
  const combined = making.combined.overlaid(own)
  return Object.assign(catalogOf(new Map([...making.parts, ...own]), combined), {
    overlay: { shared, affects: (server: ServerName) => combined.affected.has(server) },
    ...(shared.adminsOnly && { adminsOnly: shared.adminsOnly }),
    ...(shared.findAbsent && { findAbsent: shared.findAbsent }),
  })
}

const replicasByOffer = new WeakMap<Offer, WeakMap<Replica, Replica>>()

/** Callers with the same listings get the same record, and so share what is built from it. */
function withOffer(replica: Replica, offer: Offer | null): Replica {
  if (offer === null || offer === replica.offer) return replica
  const known = replicasByOffer.get(offer) ?? new WeakMap<Replica, Replica>()
  const changed = known.get(replica) ?? { ...replica, offer }
  replicasByOffer.set(offer, known.set(replica, changed))
  return changed
}

function faultsOf({ source }: ServerPart): CatalogFault[] {
  return source?.contents.faults.map((fault) => ({ ...fault, server: source.server, node: source.node })) ?? []
}

/**
 * Compares everything that `CombinedScopes` reads of a server. That leaves out its status, and which replica's listings
 * are shown.
 */
function contributesAlike(a: ServerPart, b: ServerPart): boolean {
  return (
    (a.source === null) === (b.source === null) &&
    a.catalog.priority === b.catalog.priority &&
    sameValue([...a.groups], [...b.groups]) &&
    sameValue(a.offer, b.offer)
  )
}

export { findCompletionTarget, findResource, serversWithResources } from './resource-owners.ts'

/** Which lists differ between two versions of a scope. Templates count as resources. */
export type CatalogDiff = Readonly<Record<'tools' | 'resources' | 'prompts', boolean>>

export function catalogDiff(before: CatalogScope, after: CatalogScope): CatalogDiff {
  return {
    tools: !sameListing(listed(before, 'tools'), listed(after, 'tools')),
    resources:
      !sameListing(before.resources, after.resources) ||
      !sameListing(before.resourceTemplates, after.resourceTemplates),
    prompts: !sameListing(before.prompts, after.prompts),
  }
}

const emptyLists: PublicLists = {
  tools: new Listing('tools', []),
  resources: new Listing('resources', []),
  resourceTemplates: new Listing('resourceTemplates', []),
  prompts: new Listing('prompts', []),
}

/** The scope of a server that has no replica, or of a group that has no server. */
export const emptyScope: CatalogScope = {
  ...emptyLists,
  servers: new Set(),
  naming: 'always',
  capabilities: sharedCapabilities([]),
}

/** The replica whose listings are shown, and what the server declared when it was last ready. */
type SelectedListings = {
  readonly source: ListingSource | null
  readonly declared: ListingContents | null
  /** The text of both. */
  readonly offer: Offer | null
}

/** What one server contributes to the catalog. */
export type ServerPart = SelectedListings & {
  readonly replicas: readonly Replica[]
  readonly catalog: ServerCatalog
  readonly groups: ReadonlySet<string>
}

/** Sorted by name. */
export type Parts = ReadonlyMap<ServerName, ServerPart>

/**
 * By the server's first replica. Records are immutable, so a part is built again only after one of them is replaced.
 */
const partsByReplica = new WeakMap<Replica, ServerPart>()

function partOf(server: ServerName, replicas: readonly Replica[]): ServerPart {
  const [first] = replicas
  assert(first !== undefined, 'a server in the catalog has a replica')
  const known = partsByReplica.get(first)
  if (known?.replicas.length === replicas.length && known.replicas.every((each, at) => each === replicas[at]))
    return known
  const selected = selectListings(replicas)
  const catalog: ServerCatalog = {
    ...serverCatalog(server, selected),
    priority: (selected.source ?? first).priority,
    status: (['ready', 'starting'] as const).find((best) => replicas.some(({ status }) => status === best)) ?? 'failed',
    isolations: replicas.map(({ isolation }) => isolation),
  }
  const part = { ...selected, replicas, catalog, groups: new Set(replicas.flatMap(({ groups }) => groups)) }
  partsByReplica.set(first, part)
  return part
}

function groupByServer(replicas: readonly Replica[]): Map<ServerName, Replica[]> {
  const groups = new Map<ServerName, Replica[]>()
  for (const replica of replicas) {
    const group = groups.get(replica.server)
    if (group === undefined) groups.set(replica.server, [replica])
    else group.push(replica)
  }
  return groups
}

/**
 * Chooses the ready replica with the smallest node id, or else the first whose listings are kept while it is
 * unavailable. Even if there is none, the last known capabilities tell new sessions what to expect.
 */
function selectListings(own: readonly Replica[]): SelectedListings {
  const isServing = (replica: Replica): boolean => replica.offer !== null && replica.status === 'ready'
  const isKept = (replica: Replica): boolean => replica.offer !== null && replica.whenUnavailable === 'keep'
  // A replica is ready even if its tools/list failed, and must not hide the tools of the others.
  const withTools = own.find((replica) => isServing(replica) && replica.offer?.tools !== '[]')
  const chosen = withTools ?? own.find(isServing) ?? own.find(isKept)
  const past = (chosen ?? own.find((replica) => replica.offer !== null))?.offer ?? null
  const declared = past === null ? null : listingContents(past)
  if (chosen === undefined || declared === null) return { source: null, declared, offer: past }
  return {
    source: { server: chosen.server, node: chosen.node, priority: chosen.priority, contents: declared },
    declared,
    offer: past,
  }
}

function serverCatalog(
  server: ServerName,
  { source, declared }: SelectedListings,
): Omit<ServerCatalog, 'priority' | 'status' | 'isolations'> {
  return {
    ...(source === null ? emptyLists : ownLists(source)),
    server,
    servers: new Set([server]),
    naming: 'never',
    node: source?.node ?? null,
    capabilities: serverCapabilities(declared?.capabilities ?? null),
    instructions: declared?.instructions ?? null,
    initialize: declared?.initialize ?? null,
    hasViews: declared?.hasViews ?? false,
    sharedResource(uri) {
      const text = source?.contents.lists.resources.find(({ own }) => own === uri)?.shared.text ?? null
      return source === null || text === null
        ? undefined
        : { server, name: uri, own: uri, priority: source.priority, text }
    },
  }
}

function ownLists({ server, priority, contents }: ListingSource): PublicLists {
  const listing = (list: ListKind): Listing =>
    new Listing(
      list,
      contents.lists[list].map(({ own, text }) => ({ server, name: own, own, priority, text })),
      'as-given',
    )
  return {
    tools: listing('tools'),
    resources: listing('resources'),
    resourceTemplates: listing('resourceTemplates'),
    prompts: listing('prompts'),
  }
}
