import path from 'node:path'
import { unrelayedCapabilities } from '../../../mcp/routing/capabilities.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { reservationWarnings } from '../../../mcp/routing/reserved-names.ts'
import type { ServerName } from '../../../model/ids.ts'
import { writingToolsOf } from '../../../mcp/routing/writing-tools.ts'
import { realPath } from '../../../process/sandbox/real-path.ts'
import { singleFileWarning } from '../../../model/server/sandbox.ts'
import { isPersonal } from '../../../model/server/credential-references.ts'
import { guessWarnings } from '../../../model/secrets.ts'
import type { Replica } from '../../../model/server/replica.ts'
import { effectiveAffinity } from '../../../model/server/routing-policy.ts'
import { cannotAskNote } from '../../../model/server/questions.ts'
import { spreadsUsers } from '../../../model/server/sharing.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import { jsonAt } from '../../../std/json/json-text.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import { plural } from '../../../std/text/plural.ts'

/** What an operator should know about a server whose definition is valid. */
export function serverWarnings(entry: RegistryEntry, replicas: readonly Replica[]): string[] {
  return [
    disagreeingReplicas(entry, replicas),
    singleFile(entry),
    ignoredReplicas(entry),
    unmetCapabilities(entry, replicas),
  ].filter((warning) => warning !== null)
}

/** For the newest version of an HTTP API. A node cannot read an entry that only other nodes' files have. */
export function guessedValues(entry: RegistryEntry, { env }: Pick<Registry, 'env'>): string[] {
  const resolved = entry.policy.api ? (entry.update?.next ?? entry).resolve() : null
  return resolved !== null && 'server' in resolved ? guessWarnings(resolved.server, env) : []
}

export function unknownFallbacks({ policy }: RegistryEntry, servers: ReadonlyMap<string, unknown>): string[] {
  const unknown = policy.fallback?.filter((name) => !servers.has(name)) ?? []
  return unknown.map((name) => `its fallback ${name} is not a server of the cluster; add it, or correct the name`)
}

/** Warns of the server's tools and prompts that get a prefix, because their names are reserved for another server. */
export function prefixedNames(server: ServerName, catalog: Catalog): string[] {
  if (catalog.reserved === undefined) return []
  const groups = [...catalog.groups].map(([group, scope]) => ({ path: `/mcp/group/${group}`, scope }))
  return [{ path: '/mcp', scope: catalog.all }, ...groups].flatMap((endpoint) =>
    endpoint.scope.servers.has(server) ? reservationWarnings(catalog.reserved, { ...endpoint, server }) : [],
  )
}

/**
 * Warns of capabilities that work only at the server's own endpoint. `/mcp` and groups cannot relay them, because a
 * request for one does not say which server it is for.
 */
export function ownEndpointOnly(server: ServerName, catalog: Catalog): string[] {
  const names = unrelayedCapabilities(catalog.servers.get(server)?.capabilities ?? {}, catalog.all.capabilities)
  if (names.length === 0) return []
  const listed = names.slice(0, 10).map((name) => JSON.stringify(name.slice(0, 100)))
  const what = `${plural(names.length, 'capability', 'capabilities')} ${listed.join(', ')}`
  return [`/mcp and groups do not relay its ${what}; a client that needs that connects to /mcp/${server}`]
}

function ignoredReplicas({ policy }: RegistryEntry): string | null {
  if (!spreadsUsers(policy) || (policy.placement.replicas ?? 1) === 1) return null
  return 'placement.replicas has no effect, because placement.users: spread runs it on every eligible node; remove one of the two keys'
}

/** The filters keep a server from offering more than it declares. This reports that it offers less. */
function unmetCapabilities({ policy }: RegistryEntry, replicas: readonly Replica[]): string | null {
  const offer = policy.enforceCapabilities ? replicas.find(({ status }) => status === 'ready')?.offer : undefined
  if (!offer) return null
  const missing = (['tools', 'resources', 'prompts'] as const).flatMap((kind) => {
    if (policy.deny[kind].includes('*')) return []
    if (jsonAt(offer.initialize, ['capabilities', kind]) === undefined) return [kind]
    if (kind === 'resources') return []
    const listed = new Set((JSON.parse(offer[kind]) as { name?: unknown }[]).map(({ name }) => name))
    return policy.allow[kind].filter((name) => !name.includes('*') && !listed.has(name))
  })
  return missing.length === 0
    ? null
    : `it does not offer what its capabilities declare: ${missing.slice(0, 20).join(', ')}`
}

/** Checked against this node's files. The server's own node says the same in the server's log. */
function singleFile({ policy }: RegistryEntry): string | null {
  const file = policy.sandbox?.write.find((each) => realPath(each).kind === 'file')
  return file === undefined ? null : singleFileWarning(file)
}

/** A user's own script is outside `allowPaths` by default. `remedyFor` says how to change a guard on this node. */
export function refusedProgram(replicas: readonly Replica[], remedyFor: Registry['remedyFor']): string[] {
  const outside =
    /(cwd:|command|script) "([^"]+)" (?:is neither in the node's PATH nor under|leads outside) registry\.allowPaths/
  const [, what, file] = replicas.map(({ reason }) => outside.exec(reason ?? '')).find((found) => found !== null) ?? []
  if (file === undefined) return []
  const needs = 'the program needs its directory in registry.allowPaths'
  return [needs + (remedyFor?.(needs, [what === 'cwd:' ? file : path.dirname(file)]) ?? '')]
}

/** What the sandboxes on the server's nodes do not enforce. */
export function limitedSandboxes(
  { policy }: RegistryEntry,
  replicas: readonly Replica[],
  registry: Registry,
): string[] {
  const nodesOf = new Map<string, string[]>()
  for (const { node } of policy.sandbox ? replicas : [])
    for (const text of registry.sandboxLimitationsOf(node)) nodesOf.set(text, [...(nodesOf.get(text) ?? []), node])
  return Array.from(nodesOf, ([text, nodes]) => `on ${nodes.sort().join(', ')}, ${text}`)
}

export function questionNotes(entry: RegistryEntry): string[] {
  return (entry.update?.next ?? entry).policy.questions === false ? [`it ${cannotAskNote}`] : []
}

const toolsNamedMax = 3
const writingReplicas = 'replicas have tools that may write'

export function isReplicasWarning(warning: string): boolean {
  return warning.includes(writingReplicas)
}

function disagreeingReplicas(entry: RegistryEntry, replicas: readonly Replica[]): string | null {
  // During an update, the entry still has the old placement, which the update may be about to correct.
  const { policy, placement } = entry.update?.next ?? entry
  const count = Math.min(placement.replicas ?? Infinity, replicas.length)
  // The replicas of a personal server publish only a placeholder, so its tools are unknown.
  if (policy.transport !== 'stdio' || count < 2 || spreadsUsers(policy) || isPersonal(policy)) return null
  // A user's volume follows them to any replica.
  if (hasUserVolumes(policy)) return null
  const tools = writingToolsOf(policy, replicas)
  if (tools.length === 0) return null
  const named = tools.slice(0, toolsNamedMax).join(', ') + (tools.length > toolsNamedMax ? ', ...' : '')
  const remedy =
    entry.source === 'api' ? `run "quorate server update ${policy.name} --replicas 1"` : 'set placement.replicas: 1'
  const who = whoDisagrees[effectiveAffinity(policy)]
  return `${count} ${writingReplicas} (${named}), so ${who} may see different data; unless the replicas share their storage, ${remedy}`
}

const whoDisagrees = {
  auto: 'different sessions, and calls without a session,',
  principal: 'different principals',
  none: 'any two calls',
}
