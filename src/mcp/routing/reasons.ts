/**
 * The words for why an attempt went to its replica. Callers read them, so they count the other replicas and never name
 * their nodes.
 */
import type { BalancingStrategy } from '../../model/server/configured-server.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Affinity } from './choose.ts'

/** The reasons that involve no comparison of replicas. */
export const fixedReasons = {
  onlyReplica: 'the only replica',
  local: 'this node can reach the URL itself',
  followUp: 'it continues a task or request on that node',
  step: 'the workflow run placed the step on this node',
  gather: 'a gather reads all resources of a server from one replica',
  builtin: 'a built-in tool runs on the node that receives the call',
} as const

/** The cause for skipping a replica that has no other drawback. */
export const farCause = 'far away'

const strategyNames: Readonly<Record<BalancingStrategy, string>> = {
  round_robin: 'round robin',
  least_connections: 'least connections',
  weighted_response_time: 'weighted response time',
  resource_aware: 'resource-aware balancing',
  p2c_ewma: 'power of two choices',
}

/** A null strategy is that of a repeated attempt. `skipped` has the cause for each replica that was no candidate. */
export function balancingReason(
  strategy: BalancingStrategy | null,
  candidates: number,
  skipped: readonly string[],
): string {
  return choiceAmong(strategy === null ? 'the least busy' : strategyNames[strategy], candidates, skipped)
}

type Choice = {
  readonly node: NodeId
  readonly candidates: number
  readonly skipped: readonly string[]
  /** Why the pinned replica was no candidate, if it still exists. */
  readonly ofPin: string | undefined
}

export function pinnedReason({ scope }: Affinity): string {
  return scope === undefined ? 'affinity' : `${scope} affinity`
}

/** For a call with affinity that has no pin yet, or cannot use it. */
export function unpinnedReason(affinity: Affinity, { node, candidates, skipped, ofPin = 'gone' }: Choice): string {
  const state = affinity.pin === undefined ? 'no replica yet' : `its replica is ${ofPin}`
  const choice = node === affinity.apartFrom ? "the principal's replica" : choiceAmong('hashing', candidates, skipped)
  return `${pinnedReason(affinity)} (${state}), ${choice}`
}

function choiceAmong(method: string, candidates: number, skipped: readonly string[]): string {
  if (skipped.length === 0) return candidates === 1 ? fixedReasons.onlyReplica : `${method} among ${candidates}`
  const counts = [...new Set(skipped)].map((cause) => `${skipped.filter((each) => each === cause).length} ${cause}`)
  return `${candidates === 1 ? 'the only candidate' : `${method} among ${candidates}`}; skipped: ${counts.join(', ')}`
}
