import type { RpcMethod } from '../../net/peers/rpc.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { ServerFeatures } from '../../features/servers/local-servers.ts'
import type { Parts } from '../parts.ts'

/** Carries resource updates to the nodes that hold listen streams, and registers the metrics of stateless requests. */
export function wireModernMcp({
  gateway: { modern },
  servers,
  peers,
  metrics,
  log,
}: Parts<'gateway' | 'servers' | 'peers' | 'metrics'>): ServerFeatures['notifyStream'] {
  peers.rpc.handle(resourceUpdated, ({ stream, message }, { from }) => {
    modern.resourceUpdated(stream, from, message)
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
  return ({ node, id }, message) => {
    peers.rpc
      .request(node, resourceUpdated, { stream: id, message })
      .catch((error: unknown) => log.debug('resource-update-dropped', { node, error }))
  }
}

const resourceUpdated: RpcMethod<{ stream: string; message: JsonText }, null> = { name: 'mcp.resource-updated' }
