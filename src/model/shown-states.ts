/** The one word in which the CLI and the dashboard tell a person the state of a node, a server or a replica. */

type Member = { readonly status: string; readonly raft: string; readonly draining: string }

type Running = { readonly status: string; readonly health: string; readonly isServing: boolean }

type Replica = Running & { readonly breaker: string; readonly cause: string | null }

type Server = Running & {
  readonly disabled: boolean
  readonly desiredReplicas: number | null
  readonly replicas: readonly Replica[]
}

/** Gossip calls a node that was stopped cleanly `left`, but it stays a member, like one that has crashed. */
export function memberState({ status, raft, draining }: Member): string {
  if (status === 'dead' || (status === 'left' && raft !== 'none')) return 'down'
  if (status !== 'alive' || draining === 'no') return status
  return draining === 'drained' ? 'drained' : 'draining'
}

/** Its status, unless a running process is of no use. */
export function replicaState({ status, health, isServing }: Running): string {
  if (status !== 'ready' && status !== 'sleeping') return status
  if (health === 'unhealthy') return health
  return isServing ? status : 'unavailable'
}

/** A server that runs on every node wants no replica on a node that is down or drained. */
export function wantedReplicas({ desiredReplicas, replicas, disabled }: Server): number {
  if (disabled) return 0
  const present = replicas.filter(({ cause, status }) => cause !== 'unreachable' && status !== 'drained')
  return desiredReplicas ?? (present.length || replicas.length)
}

/** A server is `degraded` if it serves with fewer replicas than it wants, or if its sandbox makes calls fail. */
export function serverState(server: Server): string {
  if (server.disabled) return 'disabled'
  if (server.health === 'degraded') return 'degraded'
  const usable = server.replicas.filter(({ health, breaker }) => health === 'healthy' && breaker === 'closed')
  return server.health === 'healthy' && usable.length < wantedReplicas(server) ? 'degraded' : replicaState(server)
}
