import type { AdmissionUsage } from '../../../mcp/calls/admission.ts'
import type { Router } from '../../../mcp/routing/router.ts'
import type { EndpointState } from '../../../mcp/upstream/server/endpoint-set.ts'
import type { Distances } from '../../../model/cluster/distance.ts'
import { isServerName, type NodeId, type ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { routingShow, routingUsage } from './operations.ts'

/**
 * Serves the routing operations. Usage and endpoint states change too fast for gossip, so their nodes are asked
 * directly.
 */
export function handleRouting(
  operations: OperationRegistry,
  { self, router, distances, rpc, clock, members, usage, endpoints }: RoutingParts,
): void {
  rpc.handle(readUsage, usage)
  rpc.handle(readEndpoints, endpoints)

  operations.register(routingShow, async ({ name }) => {
    const states = isServerName(name) ? router.of(name).states(clock.monotonic()) : []
    if (!isServerName(name) || states.length === 0)
      throw new OperatingError(
        'not-found',
        `server ${JSON.stringify(name.slice(0, 100))} is unknown or has no replicas`,
      )
    const { policy, affinity, preference } = router.of(name)
    const { hasEndpoints, loadBalancing } = policy
    const replicas = states.map(async (state) => ({
      ...state,
      distanceMs: distances.to(state.node),
      endpoints: hasEndpoints ? await rpc.request(state.node, readEndpoints, name, { timeoutMs }).catch(() => []) : [],
    }))
    return {
      server: name,
      measuredBy: self,
      strategy: loadBalancing.strategy,
      prefers: preference,
      affinity,
      isolation: policy.isolation,
      replicas: await Promise.all(replicas),
    }
  })

  operations.register(routingUsage, async () => {
    const answers = await Promise.all(
      members().map(async (node) => ({
        node,
        used: await rpc.request(node, readUsage, null, { timeoutMs }).catch(() => null),
      })),
    )
    return {
      nodes: answers.flatMap(({ node, used }) => (used === null ? [] : [{ node, ...used }])),
      unreachable: answers.filter(({ used }) => used === null).map(({ node }) => node),
    }
  })
}

export type RoutingParts = {
  readonly self: NodeId
  readonly router: Router
  readonly distances: Distances
  readonly rpc: Rpc
  readonly clock: Clock
  readonly members: () => readonly NodeId[]
  readonly usage: () => AdmissionUsage
  readonly endpoints: (server: ServerName) => readonly EndpointState[]
}

const readUsage: RpcMethod<null, AdmissionUsage> = { name: 'routing.usage' }
const readEndpoints: RpcMethod<ServerName, readonly EndpointState[]> = { name: 'routing.endpoints' }
const timeoutMs = 2000
