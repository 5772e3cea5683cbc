/** Wires the webhooks of workflows. An unverified request does not load the engine. */
import type { WorkflowServices } from '../../features/workflows/service/index.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import { handleWebhooks } from '../../features/workflows/service/webhooks/handlers.ts'
import { RecentDeliveries } from '../../features/workflows/service/webhooks/recent-deliveries.ts'
import { memberIds } from '../observability/history.ts'
import type { Parts } from '../parts.ts'
import { runBoundsOf } from '../security/run-bounds.ts'

export function wireWebhooks(
  parts: Parts<'access' | 'cluster' | 'consensus' | 'metrics' | 'operations' | 'peers' | 'traffic'>,
  loadServices: () => Promise<WorkflowServices>,
): void {
  const { node, access, metrics, traffic, clock, random } = parts
  const state = parts.cluster.module(workflowState)
  const stopped = new AbortController()
  parts.stops.add('webhooks', () => stopped.abort())
  handleWebhooks(parts.operations, {
    state,
    loadServices,
    recent: new RecentDeliveries({ node, state, metrics, clock }),
    sealer: parts.consensus.sealer,
    bounds: runBoundsOf(parts),
    hasRole: (context) => !access.grantsOf(context).isEmpty,
    isAdmin: (request) => access.allows(request, 'admin'),
    rpc: parts.peers.rpc,
    members: () => memberIds(parts),
    traffic,
    stopped: stopped.signal,
    clock,
    random,
  })
}
