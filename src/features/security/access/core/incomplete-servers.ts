/** Hides the servers with an incomplete entry (model/server/incomplete-entry.ts) from a caller who is no admin. */
import type { Catalog } from '../../../../mcp/routing/catalog.ts'
import type { ServerName } from '../../../../model/ids.ts'
import { filteredCatalog, type Restriction } from './caller-filter.ts'

/** Adds the servers to what a program that embeds the node hides. */
export function restrictionOf(servers: ReadonlySet<string>, other?: Restriction): Restriction {
  return {
    covers: (server) => servers.has(server) || other?.covers(server) === true,
    allows: (server, tool) => !servers.has(server) && other?.allows(server, tool) !== false,
  }
}

/** The result is cached, because a catalog is replaced whenever those servers change. */
export function withoutIncomplete(catalog: Catalog, servers: ReadonlySet<ServerName>): Catalog {
  let shown = cache.get(catalog)
  if (shown === undefined) {
    const hidden = [...servers].flatMap((server) => catalog.servers.get(server) ?? [])
    shown = hidden.length === 0 ? catalog : { ...filteredCatalog(catalog, restrictionOf(servers)), hidden }
    cache.set(catalog, shown)
  }
  return shown
}

const cache = new WeakMap<Catalog, Catalog>()
