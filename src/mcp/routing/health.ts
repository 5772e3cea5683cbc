import type { Replica } from '../../model/server/replica.ts'
import type { BreakerState } from './breaker.ts'

/** A replica's health, derived from what its node publishes and what this node observes. */
export const healthStates = ['healthy', 'unhealthy', 'unknown', 'disconnected'] as const
export type Health = (typeof healthStates)[number]

/** A ready replica carries a reason exactly while it fails its health checks. Level 1 nodes ignore that reason. */
export function healthOf({ status, reason }: Pick<Replica, 'status' | 'reason'>, breaker: BreakerState): Health {
  if (status === 'starting') return 'unknown'
  if (status === 'failed') return 'disconnected'
  return reason === '' && breaker !== 'open' ? 'healthy' : 'unhealthy'
}
