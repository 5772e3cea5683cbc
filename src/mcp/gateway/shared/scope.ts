import type { Catalog, CatalogScope } from '../../routing/catalog.ts'
import { isServerName } from '../../../model/ids.ts'
import type { ServerName } from '../../../model/ids.ts'
import { builtinServerName } from '../../../model/builtin-server.ts'

/**
 * What one URL shows: `/mcp` all servers, `/mcp/group/{group}` those of a group, `/mcp/{server}` one under its own names. A
 * session is bound to the scope on which it began.
 */
export type Scope = {
  readonly path: string
  /** The one server of the scope, which is passed everything as it is; null: several, whose names are translated. */
  readonly server: ServerName | null
  readonly group: string | null
}

export const allServers: Scope = { path: '/mcp', server: null, group: null }
/** Nothing is passed through to the built-in server, which has only tools, and whose `call_tool` reaches all servers. */
const builtinScope: Scope = { path: `/mcp/${builtinServerName}`, server: null, group: null }
const groupPath = '/mcp/group/'
const serverPath = '/mcp/'
/** As the configuration lets groups be named. */
const groupPattern = /^[A-Za-z0-9_-]{1,48}$/

/**
 * Undefined: nothing can be there. Whether something is there now is asked with `listsOf`. With or without a slash at its end, as
 * other servers have it.
 */
export function scopeOfPath(asked: string): Scope | undefined {
  const path = asked.endsWith('/') ? asked.slice(0, -1) : asked
  if (path === '/mcp') return allServers
  if (path.startsWith(groupPath)) {
    const group = path.slice(groupPath.length)
    return groupPattern.test(group) ? groupScope(group) : undefined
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

/** Undefined: nobody offers the scope now. */
export function listsOf(catalog: Catalog, { path, server, group }: Scope): CatalogScope | undefined {
  if (path === builtinScope.path) return catalog.servers.get(builtinServerName)
  if (server !== null) return catalog.servers.get(server)
  return group === null ? catalog.all : catalog.groups.get(group)
}
