import type { AutopilotView } from '../schemas.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { Verdict } from '../../../../cluster/autopilot/observation.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'

/** The API's view of autopilot. */
export function autopilotView(verdict: Verdict | null): AutopilotView | null {
  if (verdict === null) return null
  const { voterTarget, failureTolerance, decision, holds } = verdict
  return { voterTarget, failureTolerance, next: decision, holds: holds.map(({ why }) => why) }
}

/** The gossip key under which the leader publishes its view, so that any node can show it. */
export const autopilotKey = 'autopilot'
const gossipedHoldsMax = 8

export function encodeVerdict(verdict: Verdict | null): string {
  const view = autopilotView(verdict)
  return JSON.stringify(view && { ...view, holds: view.holds.slice(0, gossipedHoldsMax) })
}

/** Null if the leader's view has not arrived yet. */
export function gossipedVerdict(leaderState: ReadonlyMap<string, string>): AutopilotView | null {
  return JSON.parse(leaderState.get(autopilotKey) ?? 'null') as AutopilotView | null
}

/** Problems with the set of voters that an operator should fix. A learner that may vote mends an even number by itself. */
export function voterWarnings(raft: RaftStatus | null, mayVote: (node: NodeId) => boolean): readonly string[] {
  const { voters = [], votersOutgoing = [], learners = [] } = raft?.configuration ?? {}
  if (voters.length === 0 || voters.length % 2 === 1 || votersOutgoing.length > 0 || learners.some(mayVote)) return []
  const odd = 'add or remove a node'
  return [`${voters.length} voters: an even number of voters tolerates no more failures than one less; ${odd}`]
}
