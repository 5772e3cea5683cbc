import type { NodeId, ServerName } from './ids.ts'
import type { Isolation } from './isolation.ts'
import type { Offer } from './offer.ts'

/** One replica of a server, as its node last published it. The status is `failed` while that node is down. */
export type Replica = {
  readonly node: NodeId
  readonly generation: number
  readonly server: ServerName
  readonly transport: 'stdio' | 'http'
  readonly status: 'starting' | 'ready' | 'failed'
  /** One sentence on why it is not ready. Empty when ready. */
  readonly reason: string
  /** Higher wins where two servers offer the same resource URI. */
  readonly priority: number
  /** Its listings after filtering. Null until it has been ready once, in this or an earlier generation. */
  readonly offer: Offer | null
  readonly isolation: Isolation
  /** Whether its listings stay visible while no replica is ready. */
  readonly whenUnavailable: 'keep' | 'hide'
  /** The server's groups, sorted. */
  readonly groups: readonly string[]
}

/**
 * A sleeping replica accepts calls, so it is published as ready, with this reason: the record's format has no room for
 * another status. Sleep needs feature level 3, so no node mistakes the reason for a failed health check.
 */
export const sleepingReason = 'sleeping'

export function isSleeping({ status, reason }: Pick<Replica, 'status' | 'reason'>): boolean {
  return status === 'ready' && reason === sleepingReason
}

/**
 * What is known of a replica's node. A `draining` node still accepts calls. A `closed` one does not: it is drained, or its
 * drain only waits for the calls in flight.
 */
export type NodeCondition = 'serving' | 'draining' | 'closed' | 'unreachable'

/**
 * Whether a replica would accept a call now, if need be by waking up. Routing, the admission of forwarded calls, the status,
 * the alerts, the metrics, the planner and the drain all ask this, so that they cannot disagree. `refusalOf` gives the reason.
 */
export function acceptsCalls(replica: Pick<Replica, 'status' | 'reason'>, node: NodeCondition): boolean {
  return refusalOf(replica, node) === null
}

/** Why the replica accepts no call, or null if it does. A replica that fails its health checks still accepts calls. */
export function refusalOf({ status, reason }: Pick<Replica, 'status' | 'reason'>, node: NodeCondition): string | null {
  if (node === 'unreachable') return 'its node is unreachable'
  if (node === 'closed') return 'its node is drained'
  if (status === 'ready') return null
  return reason || (status === 'starting' ? 'it is starting' : 'it has failed')
}
