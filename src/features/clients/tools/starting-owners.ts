/**
 * A client may call a tool just after its server was added. A server lists no tools until it has started, so the call
 * would fail as unknown. Instead, it waits for the starting servers that the tool could belong to.
 */
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { ownersAmong, type UnknownName } from '../../../mcp/routing/name-lookup.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'

export type StartingOwnersPorts = {
  readonly catalog: () => Catalog
  /** Every server that is defined, whether or not it has a replica yet. */
  readonly defined: () => ReadonlyMap<string, { readonly policy: Pick<ServerPolicy, 'name' | 'timeoutMs'> }>
  readonly isStarting: (server: ServerName) => boolean
  /** Asks for the server's next start soon, if it has failed. */
  readonly hurry: (server: ServerName) => void
  /** Never rejects. */
  readonly catchUp: () => Promise<unknown>
  readonly clock: Clock
}

export type WaitLimits = { readonly timeoutMs?: number | null; readonly signal?: AbortSignal }

const pollMs = 50

/** Resolves once the name is listed, no possible owner is still starting, or the call's timeout has passed. */
export async function awaitStartingOwners(
  ports: StartingOwnersPorts,
  unknown: UnknownName,
  { timeoutMs, signal }: WaitLimits = {},
): Promise<void> {
  const { catalog, isStarting, clock } = ports
  const startedAt = clock.monotonic()
  // Read this before catching up. A server that appears later is missing from `unknown.scope`, but is not excluded.
  const published = catalog().servers
  // The server may have just been added through another node.
  if (unknown.scope.naming !== 'always' || definedOwners(ports, unknown, published).length === 0) await ports.catchUp()
  const possible = definedOwners(ports, unknown, published)
  for (const { name } of possible) if (!isStarting(name)) ports.hurry(name)
  const owners = possible.filter(({ name }) => isStarting(name))
  const isListed = (): boolean =>
    owners.some(({ name }) => catalog().servers.get(name)?.[unknown.list].find(unknown.name) !== undefined)
  const isAwaited = (owner: (typeof owners)[number]): boolean =>
    signal?.aborted !== true && clock.monotonic() - startedAt < (timeoutMs ?? owner.timeoutMs) && isStarting(owner.name)
  while (owners.some(isAwaited) && !isListed()) await pause(pollMs, { clock })
}

function definedOwners(
  { defined }: StartingOwnersPorts,
  unknown: UnknownName,
  published: Catalog['servers'],
): Pick<ServerPolicy, 'name' | 'timeoutMs'>[] {
  const servers = defined()
  const inScope = [...servers.values()]
    .map(({ policy }) => policy.name)
    .filter((server) => unknown.scope.servers.has(server) || !published.has(server))
  return ownersAmong(inScope, unknown).flatMap((server) => servers.get(server)?.policy ?? [])
}
