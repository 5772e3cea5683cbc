/** The trail of an endpoint's lists. See `protocol/cluster-trail.ts`. */
import type { JsonText } from '../../../std/json-text.ts'
import { markOf, readsTrail, trailOf, type Trail } from '../../protocol/cluster-trail.ts'
import type { Endpoint } from '../../routing/links.ts'
import type { GatewayOptions } from './gateway-options.ts'

export function trailFor(
  clientInfo: JsonText | undefined,
  { catalog, lists }: Endpoint,
  options: Pick<GatewayOptions, 'clusterId'>,
): Trail {
  const clusterId = readsTrail(clientInfo) ? options.clusterId?.() : null
  if (!clusterId) return []
  const behind = [...lists.servers].flatMap((server) => {
    const initialize = catalog.servers.get(server)?.initialize
    return initialize ? trailOf(initialize) : []
  })
  return [...new Set([markOf(clusterId), ...behind])]
}
