/** Summarizes the health of the cluster and its servers. */
import type { Member, Server, Status } from '../client/operations.ts'

/** Only the leader reports the tolerance. Elsewhere it is derived from the voters that gossip sees alive. */
export function quorumOf({ members, leader, autopilot }: Status): {
  voters: number
  alive: number
  drained: number
  needed: number
  tolerance: number | null
} {
  const voters = members.filter(({ raft }) => raft === 'leader' || raft === 'voter')
  const alive = voters.filter(({ status }) => status === 'alive').length
  const drained = voters.filter(({ status, draining }) => status === 'alive' && draining !== 'no').length
  const needed = Math.floor(voters.length / 2) + 1
  const tolerance = Math.max(0, Math.min(alive - needed, autopilot?.failureTolerance ?? Infinity))
  return { voters: voters.length, alive, drained, needed, tolerance: leader === null ? null : tolerance }
}

export function memberState({ status, draining }: Member): string {
  if (status !== 'alive' || draining === 'no') return status
  return draining === 'drained' ? 'drained' : 'draining'
}

/** The status that the CLI prints too, unless a running process is of no use. */
export function replicaState({
  status,
  health,
  isServing,
}: Pick<Server | Server['replicas'][number], 'status' | 'health' | 'isServing'>): string {
  if (status !== 'ready' && status !== 'sleeping') return status
  if (health === 'unhealthy') return health
  return isServing ? status : 'unavailable'
}

export function isServing(subject: Pick<Server, 'isServing'>): boolean {
  return subject.isServing
}

export function wantedReplicas({ desiredReplicas, replicas, disabled }: Server): number {
  return disabled ? 0 : (desiredReplicas ?? replicas.length)
}

export function serverState(server: Server): string {
  if (server.disabled) return 'disabled'
  if (server.health === 'degraded') return 'degraded'
  const usable = server.replicas.filter(({ health, breaker }) => health === 'healthy' && breaker === 'closed')
  return server.health === 'healthy' && usable.length < wantedReplicas(server) ? 'degraded' : replicaState(server)
}
