import type { JsonText } from '../../std/json-text.ts'
import type { Replica } from '../../model/replica.ts'
import { assert } from '../../std/assert.ts'
import { isObject } from '../../std/is-object.ts'
import { compareIds } from '../../model/ids.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import type { Isolation } from '../../model/isolation.ts'
import type { Naming } from '../../model/naming.ts'
import { serverCapabilities, sharedCapabilities } from './capabilities.ts'
import type { Capabilities } from './capabilities.ts'
import { Listing, sameListing } from './listing.ts'
import type { ListingEntry, ListKind } from './listing.ts'
import { listingContents } from './listing-contents.ts'
import type { ListingContents, ListingFault } from './listing-contents.ts'
import { comparePriority, publicLists } from './public-lists.ts'
import type { Collision, PublicLists, ListingSource } from './public-lists.ts'
import { TemplateMatcher } from './resource-template.ts'

/**
 * What the cluster serves at `/mcp`, `/mcp/group/{group}` and `/mcp/{server}`. The catalog depends only on the set of
 * replicas and the naming policy, so it is identical on every node. Choosing a replica for a call is the router's job.
 */
export type Catalog = {
  /** `/mcp`: every server, tools and prompts named by policy. */
  readonly all: CatalogScope
  /**
   * `/mcp/{server}`: each server that has a replica, with its original names and entry order. Sorted by server name.
   */
  readonly servers: ReadonlyMap<ServerName, ServerCatalog>
  /** `/mcp/group/{group}`: the group's servers, with `conditional` naming. Sorted by group name. */
  readonly groups: ReadonlyMap<string, CatalogScope>
  /** Entries hidden from an endpoint because another entry has the same name. */
  readonly collisions: readonly Collision[]
  /** Parts of listings that were invalid and were omitted or repaired. */
  readonly faults: readonly CatalogFault[]
}

/** What one endpoint serves. */
export type CatalogScope = PublicLists & {
  /** The scope's servers, ready or not, sorted by name. */
  readonly servers: ReadonlySet<ServerName>
  readonly capabilities: Capabilities
  readonly naming: Naming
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
  /** The isolation modes of its replicas. A per-session connection may list different entries. */
  readonly isolations: readonly Isolation[]
}

export type CatalogFault = ListingFault & { readonly server: ServerName; readonly node: NodeId }

export function buildCatalog(replicas: readonly Replica[], naming: Naming = 'always'): Catalog {
  const servers = new Map<ServerName, ServerCatalog>()
  const selected = new Map<ServerName, SelectedListings>()
  const groups = new Map<string, ServerName[]>()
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
  const shared = (names: readonly ServerName[], at: { path: string; naming: Naming }): CatalogScope => {
    const here = names.flatMap((name) => selected.get(name) ?? [])
    const merged = publicLists(
      here.flatMap(({ source }) => source ?? []),
      at,
    )
    for (const collision of merged.collisions) collisions.push(collision)
    const capabilities = sharedCapabilities(
      here.flatMap(({ declared }) => (declared === null ? [] : [declared.capabilities])),
    )
    return { ...merged.lists, servers: new Set(names), capabilities, naming: at.naming }
  }
  return {
    all: shared([...servers.keys()], { path: '/mcp', naming }),
    servers,
    groups: new Map(
      [...groups]
        .sort(([a], [b]) => compareIds(a, b))
        .map(([group, names]) => [group, shared(names, { path: `/mcp/group/${group}`, naming: 'conditional' })]),
    ),
    collisions,
    faults,
  }
}

/**
 * The server that lists the URI, or else the first with a matching template, by priority and then name. Returns
 * undefined if there is none.
 */
export function findResource(scope: CatalogScope, uri: string): ServerName | undefined {
  const listed = scope.resources.find(uri)
  if (listed !== undefined) return listed.server
  const matcher = new TemplateMatcher(uri)
  let best: ListingEntry | undefined
  for (const entry of scope.resourceTemplates.entries)
    if ((best === undefined || comparePriority(entry, best) < 0) && matcher.matches(entry.name)) best = entry
  return best?.server
}

/**
 * The servers that may have an unlisted resource, ready or not, by priority and then name. They must declare the
 * `resources` capability, and `subscribe` if it is needed.
 */
export function serversWithResources(
  { servers }: Pick<Catalog, 'servers'>,
  scope: CatalogScope,
  { subscribes }: { readonly subscribes: boolean },
): ServerName[] {
  return [...scope.servers]
    .flatMap((name) => servers.get(name) ?? [])
    .filter(({ initialize, capabilities: { resources } }) => {
      if (initialize === null || !isObject(resources)) return false
      return !subscribes || resources['subscribe'] === true
    })
    .sort(comparePriority)
    .map(({ server }) => server)
}

/** The subject of a completion as the client names it: a prompt name, a resource template or a URI. */
export type CompletionRef = { readonly kind: 'prompt' | 'resource'; readonly name: string }

/** Finds the subject's server and its original name there. */
export function findCompletionTarget(
  scope: CatalogScope,
  { kind, name }: CompletionRef,
): { readonly server: ServerName; readonly own: string } | undefined {
  const entry = kind === 'prompt' ? scope.prompts.find(name) : scope.resourceTemplates.find(name)
  if (entry !== undefined || kind === 'prompt') return entry
  const server = findResource(scope, name)
  return server === undefined ? undefined : { server, own: name }
}

/** Which lists differ between two versions of a scope. Templates count as resources. */
export type CatalogDiff = Readonly<Record<'tools' | 'resources' | 'prompts', boolean>>

export function catalogDiff(before: CatalogScope, after: CatalogScope): CatalogDiff {
  return {
    tools: !sameListing(before.tools, after.tools),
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
