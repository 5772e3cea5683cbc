import type { Catalog } from '../../../mcp/routing/catalog.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { PolicyLookup } from '../../../model/server/server-policy.ts'
import type { View } from '../../../operations/operation.ts'
import type { serverList, serverMatrix, ServerView } from './operations.ts'

/** Finds servers by what they offer. A server must match every filter that is given. */
export function matchesFilter(server: ServerView, filter: View<typeof serverList.input>, catalog: Catalog): boolean {
  const { tool, domain, capability, health } = filter
  const own = catalog.servers.get(server.name as ServerName)
  const hasTool = (name: string): boolean =>
    own?.tools.find(name) !== undefined || catalog.all.tools.find(name)?.server === server.name
  return (
    (tool === undefined || hasTool(tool)) &&
    (domain === undefined || server.domains.includes(domain)) &&
    (capability === undefined || hasCapability(server.capabilities, capability)) &&
    (health === undefined || server.health === health)
  )
}

/** `wanted` is a name, or `name=value`. */
function hasCapability(capabilities: ServerView['capabilities'], wanted: string): boolean {
  if (Array.isArray(capabilities)) return capabilities.includes(wanted)
  return Object.entries(capabilities).some(([name, value]) => {
    if (name === wanted) return value !== false && value !== null
    return [value].flat().some((each) => `${name}=${typeof each === 'string' ? each : JSON.stringify(each)}` === wanted)
  })
}

/** Which servers offer each tool, by the servers' own tool names, and the `requires` edges, by public names. */
export function capabilityMatrix(
  servers: readonly ServerView[],
  catalog: Catalog,
  policyOf: PolicyLookup,
): View<typeof serverMatrix.output> {
  const publicNames = new Map(catalog.all.tools.entries.map(({ server, own, name }) => [`${server}__${own}`, name]))
  const providers = new Map<string, string[]>()
  const requires: { tool: string; requires: string; available: boolean }[] = []
  const rows = servers.map(({ name, health, domains, capabilities }) => {
    const tools = catalog.servers.get(name as ServerName)?.tools.entries.map(({ own }) => own) ?? []
    for (const tool of tools) providers.set(tool, [...(providers.get(tool) ?? []), name])
    for (const [own, settings] of Object.entries(policyOf(name as ServerName)?.tools ?? {})) {
      const tool = publicNames.get(`${name}__${own}`) ?? `${name}__${own}`
      for (const other of settings.requires) {
        const found =
          catalog.all.tools.find(other)?.name ?? publicNames.get(other) ?? publicNames.get(`${name}__${other}`)
        requires.push({ tool, requires: found ?? other, available: found !== undefined })
      }
    }
    return { name, health, domains, capabilities, tools }
  })
  const tools = [...providers.keys()].sort().map((name) => ({ name, servers: providers.get(name) ?? [] }))
  return { servers: rows, tools, requires }
}
