import type { OwnListChange } from '../../mcp/calls/stateless.ts'
import type { RpcMethod } from '../../net/peers/rpc.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { ServerFeatures } from '../../features/servers/local-servers.ts'
import type { Parts } from '../parts.ts'

/**
 * Carries resource updates and list changes to the nodes that hold listen streams, and registers the metrics of
 * stateless requests.
 */
export function wireModernMcp({
  node: self,
  gateway: { modern },
  servers,
  peers,
  metrics,
  log,
}: Parts<'gateway' | 'servers' | 'peers' | 'metrics'>): Pick<ServerFeatures, 'notifyStream' | 'announceOwnLists'> {
  peers.rpc.handle(resourceUpdated, ({ stream, message }, { from }) => {
    modern.resourceUpdated(stream, from, message)
    return null
  })
  peers.rpc.handle(ownListsChanged, (change) => {
    modern.ownListsChanged(change)
    return null
  })

  metrics.counter(
    'quorate_mcp_stateless_requests_total',
    'MCP 2026-07-28 requests accepted by this node.',
    () => modern.counters.requests,
  )
  metrics.gauge(
    'quorate_mcp_suspended_calls',
    'Calls to legacy servers that wait for input from a stateless client.',
    () => servers.suspended.size,
  )
  return {
    notifyStream({ node, id }, message) {
      peers.rpc
        .request(node, resourceUpdated, { stream: id, message })
        .catch((error: unknown) => log.debug('resource-update-dropped', { node, error }))
    },
    // Nothing records where a user's streams are, so every node is told. One of release 0.13.0 refuses the request.
    announceOwnLists(change) {
      for (const node of [self, ...peers.linked().map((hello) => hello.node)])
        peers.rpc
          .request(node, ownListsChanged, change)
          .catch((error: unknown) => log.debug('list-change-dropped', { node, error }))
    },
  }
}

const resourceUpdated: RpcMethod<{ stream: string; message: JsonText }, null> = { name: 'mcp.resource-updated' }
const ownListsChanged: RpcMethod<OwnListChange, null> = { name: 'mcp.own-lists-changed' }
