import type { AutopilotView } from './schemas.ts'
import type { Verdict } from '../../../cluster/autopilot/observation.ts'
import type { RaftStatus } from '../../../cluster/raft/effects.ts'

/** The API's view of autopilot. */
export function autopilotView(verdict: Verdict | null): AutopilotView | null {
  if (verdict === null) return null
  const { voterTarget, failureTolerance, decision, holds } = verdict
  return { voterTarget, failureTolerance, next: decision, holds: holds.map(({ why }) => why) }
}

/** Problems with the set of voters that an operator should fix. */
export function voterWarnings(raft: RaftStatus | null): readonly string[] {
  const { voters = [], votersOutgoing = [] } = raft?.configuration ?? {}
  if (voters.length === 0 || voters.length % 2 === 1 || votersOutgoing.length > 0) return []
  const odd = 'add or remove a node'
  return [`${voters.length} voters: an even number of voters tolerates no more failures than one less; ${odd}`]
}
