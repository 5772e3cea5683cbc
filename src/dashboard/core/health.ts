/** Counts the voters. The node itself evaluates the cluster's health. */
import type { Server, Status } from '../client/operations.ts'

export function quorumOf({ members }: Status): { voters: number; alive: number; drained: number; needed: number } {
  const voters = members.filter(({ raft }) => raft === 'leader' || raft === 'voter')
  const alive = voters.filter(({ status }) => status === 'alive').length
  const drained = voters.filter(({ status, draining }) => status === 'alive' && draining !== 'no').length
  return { voters: voters.length, alive, drained, needed: Math.floor(voters.length / 2) + 1 }
}

export function isServing(subject: Pick<Server, 'isServing'>): boolean {
  return subject.isServing
}

/** A circuit breaker says nothing about a replica whose node cannot be reached. */
export function hasBreaker({ cause }: Server['replicas'][number]): boolean {
  return cause !== 'unreachable'
}
