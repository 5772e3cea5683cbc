import { incompleteEntryRefusal } from '../../../model/server/incomplete-entry.ts'
import { emptyScope, type Catalog, type CatalogScope } from '../../routing/catalog.ts'
import type { Endpoint } from '../../routing/links.ts'
import { groupNamePattern } from '../../../model/server/group.ts'
import { isServerName } from '../../../model/ids.ts'
import type { ServerName } from '../../../model/ids.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'

/**
 * What an endpoint serves: all servers at `/mcp`, a group at `/mcp/group/{group}`, or one server with its original
 * names at `/mcp/{server}`. A session is bound to the scope in which it was opened.
 */
export type Scope = {
  readonly path: string
  /** The scope's only server, which receives everything unchanged. Null if names are translated for several servers. */
  readonly server: ServerName | null
  readonly group: string | null
}

export const allServers: Scope = { path: '/mcp', server: null, group: null }
/**
 * Nothing is passed through to the built-in server, which has only tools, and whose `call_tool` reaches all servers.
 */
const builtinScope: Scope = { path: `/mcp/${builtinServerName}`, server: null, group: null }
const groupPath = '/mcp/group/'
const serverPath = '/mcp/'

/**
 * Returns undefined if the path cannot be an endpoint. `listsOf` tells whether it currently has servers. A trailing
 * slash is accepted, as on other MCP servers.
 */
export function scopeOfPath(asked: string): Scope | undefined {
  const path = asked.endsWith('/') ? asked.slice(0, -1) : asked
  if (path === '/mcp') return allServers
  if (path.startsWith(groupPath)) {
    const group = path.slice(groupPath.length)
    return groupNamePattern.test(group) ? groupScope(group) : undefined
  }
  const name = path.startsWith(serverPath) ? path.slice(serverPath.length) : ''
  if (name === builtinServerName) return builtinScope
  return isServerName(name) ? serverScope(name) : undefined
}

export function serverScope(server: ServerName): Scope {
  return { path: `${serverPath}${server}`, server, group: null }
}

export function groupScope(group: string): Scope {
  return { path: `${groupPath}${group}`, server: null, group }
}

/** Returns undefined if the scope's server or group is not in the catalog. */
export function listsOf(catalog: Catalog, { path, server, group }: Scope): CatalogScope | undefined {
  if (path === builtinScope.path) return catalog.servers.get(builtinServerName)
  if (server !== null) return catalog.servers.get(server)
  return group === null ? catalog.all : catalog.groups.get(group)
}

/** The catalog and the lists of a combined endpoint, as one caller sees them. */
export function endpointOf(catalog: Catalog, scope: Scope): Endpoint {
  return { catalog, lists: listsOf(catalog, scope) ?? emptyScope }
}

/** The error for a scope for which `listsOf` has nothing. */
export function whyNotServed({ hidden }: Catalog, { path }: Scope): string {
  const own = hidden?.find(({ server }) => serverScope(server).path === path)
  return own === undefined ? `no server or group is registered at ${path}` : incompleteEntryRefusal(own.server)
}
