/**
 * What the name of a tool or prompt stands for. A listed name is looked up. Any other is split at its server's prefix,
 * because the server may be starting, down, or personal.
 */
import type { ServerName } from '../../model/ids.ts'
import { incompleteEntryRefusal } from '../../model/server/incomplete-entry.ts'
import { toJsonText } from '../../std/json/json-text.ts'
import type { Catalog, CatalogScope, ServerCatalog } from './catalog.ts'
import type { ListingEntry } from './listing.ts'
import { instanceOf } from './personal-servers.ts'

/** A name that a URL does not list. */
export type UnknownName = { readonly scope: CatalogScope; readonly list: 'tools' | 'prompts'; readonly name: string }

/** The readings of `server__name`. There can be two, because a server's name may end in an underscore. */
export function splitName(name: string): { server: ServerName; own: string }[] {
  const first = name.indexOf('__')
  return [first, first + 1]
    .filter((at) => at > 0 && name.startsWith('__', at))
    .map((at) => ({ server: name.slice(0, at) as ServerName, own: name.slice(at + 2) }))
}

/**
 * Finds a tool or prompt by its public name. Any `server__name` of a personal server is found, listed or not, so that a
 * caller who has not connected learns how to. A curated group serves only what it lists.
 */
export function findEntry(
  { servers }: Pick<Catalog, 'servers'>,
  scope: CatalogScope,
  { list, name }: Omit<UnknownName, 'scope'>,
): ListingEntry | undefined {
  const listed = scope[list].find(name)
  if (listed !== undefined || scope.curation !== undefined) return listed
  for (const { server, own } of splitName(name)) {
    const owner = own !== '' && scope.servers.has(server) ? servers.get(server) : undefined
    if (owner === undefined || instanceOf(owner.initialize) === undefined) continue
    return { server, name, own, priority: owner.priority, text: toJsonText({ name, inputSchema: { type: 'object' } }) }
  }
  return undefined
}

/** Finds the tool that a caller names. */
export function findTool(catalog: Catalog, name: string): ListingEntry | undefined {
  return findEntry(catalog, catalog.all, { list: 'tools', name })
}

/**
 * Finds the listed tool that a rule names. `server__name` works whatever the naming of `/mcp`, and wins over a public
 * name.
 */
export function findQualifiedTool({ servers, all }: Catalog, name: string): ListingEntry | undefined {
  const [qualified] = splitName(name).flatMap(({ server, own }) => servers.get(server)?.tools.find(own) ?? [])
  return qualified ?? all.tools.find(name)
}

/** Those of the servers that could own the name. */
export function ownersAmong(servers: readonly ServerName[], { scope, name }: UnknownName): readonly ServerName[] {
  const prefixed = servers.filter((server) => name.startsWith(`${server}__`))
  return prefixed.length > 0 || scope.naming === 'always' ? prefixed : servers
}

export function possibleOwners({ servers }: Pick<Catalog, 'servers'>, unknown: UnknownName): ServerCatalog[] {
  return ownersAmong([...unknown.scope.servers], unknown).flatMap((server) => servers.get(server) ?? [])
}

/** A suffix for an error about something that the client may have left out of its choice, or ''. */
export function choiceHint({ choice }: CatalogScope): string {
  if (!choice?.servers) return ''
  return ` (this client has chosen only the servers ${choice.servers.join(', ')}; "quorate connect --servers" changes that)`
}

/** The server that may have the name, among those that an incomplete entry hides from the caller. */
export function hiddenOwner(
  { hidden }: Pick<Catalog, 'hidden'>,
  { list, name }: Omit<UnknownName, 'scope'>,
): ServerName | undefined {
  return hidden?.find((own) => name.startsWith(`${own.server}__`) || own[list].find(name) !== undefined)?.server
}

const stateTexts = {
  starting: 'is still starting',
  failed: 'has failed',
  pending: 'is pending: no node runs it',
  disabled: 'is disabled',
}

/** A suffix for the "unknown tool" error that names a possible owner that is hidden or not ready, or ''. */
export function unavailableOwnerHint(
  catalog: Pick<Catalog, 'servers' | 'findAbsent' | 'hidden'>,
  unknown: UnknownName,
): string {
  const hidden = hiddenOwner(catalog, unknown)
  if (hidden !== undefined) return ` (${incompleteEntryRefusal(hidden)})`
  const chosen = unknown.scope.choice?.servers
  if (chosen && !chosen.some((server) => unknown.name.startsWith(`${server}__`))) return choiceHint(unknown.scope)
  const owner =
    catalog.findAbsent?.((server) => unknown.name.startsWith(`${server}__`)) ??
    possibleOwners(catalog, unknown).find(({ status }) => status !== 'ready')
  if (owner === undefined || owner.status === 'ready') return ''
  return ` (server "${owner.server}" ${stateTexts[owner.status]}; see "quorate server show ${owner.server}")`
}
