/** Summarizes the health of the cluster and its servers. */
import type { Member, Server, Status } from '../client/operations.ts'

/** Only the leader reports the tolerance. Elsewhere it is derived from the voters that gossip sees alive. */
export function quorumOf({ members, leader, autopilot }: Status): {
  voters: number
  alive: number
  needed: number
  tolerance: number | null
} {
  const voters = members.filter(({ raft }) => raft === 'leader' || raft === 'voter')
  const alive = voters.filter(({ status }) => status === 'alive').length
  const needed = Math.floor(voters.length / 2) + 1
  const tolerance = Math.max(0, Math.min(alive - needed, autopilot?.failureTolerance ?? Infinity))
  return { voters: voters.length, alive, needed, tolerance: leader === null ? null : tolerance }
}

export function memberState({ status, draining }: Member): string {
  if (status !== 'alive' || draining === 'no') return status
  return draining === 'drained' ? 'drained' : 'draining'
}

export function replicaState({ status, health }: Pick<Server, 'status' | 'health'>): string {
  return status === 'ready' && health !== 'unknown' ? health : status
}

export function isServing(replica: Pick<Server, 'status' | 'health'>): boolean {
  return ['healthy', 'ready', 'sleeping'].includes(replicaState(replica))
}

export function wantedReplicas({ desiredReplicas, replicas, disabled }: Server): number {
  return disabled ? 0 : (desiredReplicas ?? replicas.length)
}

export function serverState(server: Server): string {
  if (server.disabled) return 'disabled'
  const usable = server.replicas.filter((replica) => isServing(replica) && replica.breaker === 'closed')
  return isServing(server) && usable.length < wantedReplicas(server) ? 'degraded' : replicaState(server)
}
