/** Wires the lookup of names that the catalog lacks. */
import { refreshOwners } from '../../features/clients/tools/list-refresh.ts'
import { awaitStartingOwners, type WaitLimits } from '../../features/clients/tools/starting-owners.ts'
import { serverView } from '../../features/servers/management/views.ts'
import { ignoreRefusal } from '../../mcp/calls/ignore-refusal.ts'
import type { UnknownName } from '../../mcp/routing/name-lookup.ts'
import type { ServerName } from '../../model/ids.ts'
import { serverViewParts } from '../servers/servers.ts'

const catchUpMs = 1000

/** Returns what a node does before it reports a tool or prompt as unknown: wait for a start, then refresh the list. */
export function missingNameLookup(
  parts: Parameters<typeof serverViewParts>[0],
): (missing: UnknownName, limits?: WaitLimits) => Promise<void> {
  const { cluster, peers, stops, clock } = parts
  const views = serverViewParts(parts)
  const { catalog, registry } = views
  const isStarting = (name: ServerName): boolean => {
    const { status, pending } = serverView(name, views) ?? {}
    return !stops.isRunning && (status === 'starting' || (status === 'pending' && pending?.blocked === false))
  }
  const catchUp = (): Promise<unknown> => ignoreRefusal(cluster.barrier(catchUpMs))
  const hurry = (server: ServerName): void => parts.calls.hurryStart(server)
  const ports = { catalog, defined: () => registry.entries, isStarting, hurry, catchUp, clock }
  return async (missing, limits) => {
    await awaitStartingOwners(ports, missing, limits)
    await refreshOwners(peers.rpc, catalog(), missing)
  }
}
