import type { JsonText } from '../../std/json-text.ts'
import type { Replica } from '../../model/replica.ts'
import { assert } from '../../std/assert.ts'
import type { GroupDefinition } from '../../model/group.ts'
import { compareIds } from '../../model/ids.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import type { Isolation } from '../../model/isolation.ts'
import type { Naming } from '../../model/naming.ts'
import { serverCapabilities, sharedCapabilities } from './capabilities.ts'
import type { Capabilities } from './capabilities.ts'
import { curatedGroup, type Curation } from './curated-group.ts'
import { withViews } from './links.ts'
import { listed } from './listed.ts'
import { Listing, sameListing } from './listing.ts'
import type { ListingEntry, ListKind } from './listing.ts'
import { listingContents } from './listing-contents.ts'
import type { ListingContents, ListingFault } from './listing-contents.ts'
import { publicLists } from './public-lists.ts'
import type { Collision, PublicLists, ListingSource } from './public-lists.ts'

/**
 * What the cluster serves at `/mcp`, `/mcp/group/{group}` and `/mcp/{server}`. The catalog depends only on the set of
 * replicas, the group definitions and the naming policy, so it is identical on every node. Choosing a replica for a call
 * is the router's job.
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
  /** Finds a matching server that is defined but has no replica, and so is not in `servers`. Only for error messages. */
  readonly findAbsent?: (matches: (server: string) => boolean) => AbsentServer | undefined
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
  /**
   * What a view of an MCP App can mean by the original name of a tool: the public name of each such tool among the servers
   * with views, or null for one that the endpoint does not serve. Filters by role leave it whole.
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

type Merged = ReturnType<typeof publicLists>

export function buildCatalog(
  replicas: readonly Replica[],
  naming: Naming = 'always',
  definitions: ReadonlyMap<string, GroupDefinition> = new Map(),
): Catalog {
  const servers = new Map<ServerName, ServerCatalog>()
  const selected = new Map<ServerName, SelectedListings>()
  const groups = new Map<string, ServerName[]>(Array.from(definitions.keys(), (group) => [group, []]))
  const faults: CatalogFault[] = []
  const ordered = [...replicas].sort((a, b) => compareIds(a.server, b.server) || compareIds(a.node, b.node))
  for (const [server, own] of groupByServer(ordered)) {
    const part = partOf(server, own)
    const { source } = part
    selected.set(server, part)
    servers.set(server, part.catalog)
    for (const group of part.groups) {
      if (!groups.has(group)) groups.set(group, [])
      groups.get(group)?.push(server)
    }
    if (source === null) continue
    for (const fault of source.contents.faults) faults.push({ ...fault, server, node: source.node })
  }
  const collisions: Collision[] = []
  const scopeOf = (
    names: readonly ServerName[],
    merged: Merged,
    rest: Pick<CatalogScope, 'naming' | 'curation'>,
  ): CatalogScope => {
    for (const collision of merged.collisions) collisions.push(collision)
    const capabilities = sharedCapabilities(
      names.flatMap((name) => (selected.get(name)?.declared ? [servers.get(name)?.capabilities ?? {}] : [])),
      { routesMethods: rest.curation === undefined },
    )
    return withViews({
      catalog: { servers },
      lists: { ...merged.lists, servers: new Set(names), capabilities, ...rest },
    })
  }
  const shared = (names: readonly ServerName[], at: { path: string; naming: Naming }): CatalogScope => {
    const sources = names.flatMap((name) => selected.get(name)?.source ?? [])
    return scopeOf(names, publicLists(sources, at), { naming: at.naming })
  }
  const groupScope = (group: string, members: readonly ServerName[]): CatalogScope => {
    const [path, definition] = [`/mcp/group/${group}`, definitions.get(group)]
    if (definition === undefined) return shared(members, { path, naming: 'conditional' })
    const curated = curatedGroup({ path, definition, members, servers: selected })
    return scopeOf(curated.servers, curated, { naming: 'conditional', curation: curated.curation })
  }
  return {
    all: shared([...servers.keys()], { path: '/mcp', naming }),
    servers,
    groups: new Map(
      [...groups].sort(([a], [b]) => compareIds(a, b)).map(([group, names]) => [group, groupScope(group, names)]),
    ),
    collisions,
    faults,
  }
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
type SelectedListings = { readonly source: ListingSource | null; readonly declared: ListingContents | null }

/** What one server contributes to the catalog. */
type ServerPart = SelectedListings & {
  readonly replicas: readonly Replica[]
  readonly catalog: ServerCatalog
  readonly groups: ReadonlySet<string>
}

/** By the server's first replica. Records are immutable, so a part is built again only after one of them is replaced. */
const parts = new WeakMap<Replica, ServerPart>()

function partOf(server: ServerName, replicas: readonly Replica[]): ServerPart {
  const [first] = replicas
  assert(first !== undefined, 'a server in the catalog has a replica')
  const known = parts.get(first)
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
  parts.set(first, part)
  return part
}

function groupByServer(ordered: readonly Replica[]): Map<ServerName, Replica[]> {
  const groups = new Map<ServerName, Replica[]>()
  for (const replica of ordered) {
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
  if (chosen === undefined || declared === null) return { source: null, declared }
  return {
    source: { server: chosen.server, node: chosen.node, priority: chosen.priority, contents: declared },
    declared,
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
