import type { Dispatch } from '../../mcp/calls/dispatch.ts'
import { makeGateway } from '../../mcp/gateway/gateway.ts'
import { serveListRefreshes } from '../../features/clients/tools/list-refresh.ts'
import { groupServices } from '../../features/clients/groups/services.ts'
import { missingNameLookup } from './missing-names.ts'
import type { NodeParts, Parts } from '../parts.ts'
import { withAuthenticatedHandoffs } from '../../features/security/access/handoffs.ts'
import { InboundTransfer } from '../../features/security/identity/inbound-transfer.ts'
import { sessionSettingsState } from '../../features/clients/sessions/state/settings.ts'
import type { UnroutedCall } from '../../mcp/calls/unrouted-call.ts'

/** Builds the MCP endpoints. */
export function wireGateway(
  parts: Parts<
    | 'consensus'
    | 'cluster'
    | 'catalog'
    | 'sessions'
    | 'nextCallId'
    | 'traffic'
    | 'access'
    | 'listingLoader'
    | 'ownListings'
    | 'storedCredentials'
    | 'draining'
    | 'drainingMembers'
    | 'servers'
    | 'peers'
    | 'selfChecks'
  >,
  calls: Dispatch,
  onUnrouted: (call: UnroutedCall) => void,
): NodeParts['gateway'] {
  const { config, version, node, sessions, catalog, cluster, traffic, peers, nextCallId, draining, clock, log } = parts
  const settings = cluster.module(sessionSettingsState).tables
  serveListRefreshes({ rpc: peers.rpc, upstreams: parts.servers.upstreams, catalog, nextCallId, clock })
  const { registry } = parts.servers
  const transfer = new InboundTransfer(
    () => Array.from(registry.entries.values(), ({ policy }) => policy),
    parts.consensus.sealer,
  )
  return makeGateway(
    {
      node,
      clusterId: () => parts.consensus.status().clusterId,
      sessions,
      access: parts.access,
      onUnrouted,
      unmounted: (session) => settings.unmounted.get(session),
      sessionServers: parts.servers.ofSessions,
      catalog: () => catalog.current(),
      loadListings: (context) => parts.listingLoader.load(context),
      ownListings: parts.ownListings,
      onCatalogChanged(listener) {
        const subscriptions = [catalog.onChanged(listener), parts.storedCredentials.listings.onChanged(listener)]
        return () => subscriptions.forEach((unsubscribe) => unsubscribe())
      },
      refreshMissing: missingNameLookup({ ...parts, calls }),
      groups: groupServices(),
      revision: () => cluster.state.appliedIndex,
      calls,
      during: (work) => traffic.during(work),
      // A resumed call is answered on a GET, which does not count as traffic by itself.
      resume: (...resumed) => traffic.during(() => calls.resume(...resumed)),
      notifications: peers.notifications,
      handoffs: withAuthenticatedHandoffs(peers.handoffs, peers.rpc, transfer),
      control: peers.control,
      nextCallId,
      accepts: () => draining.accepts,
      sealer: parts.consensus.sealer,
      version,
      eras: config.mcp.eras,
      allowedOrigins: config.http.allowedOrigins,
      forwardedHeaderNames: () => transfer.headerNames(),
      clock,
      log,
    },
    { sessionIdleMs: config.mcp.sessionIdleMs, instructionsMax: config.mcp.instructionsMax },
  )
}
