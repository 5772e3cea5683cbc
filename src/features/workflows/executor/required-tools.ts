/** Reads the `requires` of a tool from the registry, so that it applies even while the tool's server is down. */
import type { Listing } from '../../../mcp/routing/listing.ts'
import { publicName } from '../../../mcp/routing/public-name.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'

export type RegisteredServers = ReadonlyMap<string, { readonly policy: ServerPolicy }>

/** Takes and returns public names. */
export function requiredTools(tool: string, listed: Listing, servers: RegisteredServers): string[] {
  const entry = listed.find(tool)
  return (entry === undefined ? unlistedMatches(tool, servers) : [entry]).flatMap(({ server, own }) =>
    (servers.get(server)?.policy.tools[own]?.requires ?? []).flatMap((name) => publicNamesOf(name, server, listed)),
  )
}

function unlistedMatches(tool: string, servers: RegisteredServers): { server: ServerName; own: string }[] {
  return [...servers].flatMap(([name, { policy }]) =>
    Object.entries(policy.tools)
      .filter(
        ([own, { requires }]) => requires.length > 0 && (own === tool || publicName(name as ServerName, own) === tool),
      )
      .map(([own]) => ({ server: name as ServerName, own })),
  )
}

/** `name` is a public name, `SERVER__TOOL`, or a tool of `home`. An unlisted tool yields every name that it may get. */
function publicNamesOf(name: string, home: ServerName, listed: Listing): string[] {
  if (listed.find(name) !== undefined) return [name]
  const names =
    qualifiedNames.get(listed) ?? new Map(listed.entries.map((each) => [`${each.server}__${each.own}`, each.name]))
  qualifiedNames.set(listed, names)
  const found = names.get(name) ?? names.get(`${home}__${name}`)
  return found === undefined ? [name, publicName(home, name), name.replace(/^.*?__/, '')] : [found]
}

/** Public names by `SERVER__TOOL`. */
const qualifiedNames = new WeakMap<Listing, ReadonlyMap<string, string>>()
