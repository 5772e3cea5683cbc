/** How many more failures the cluster survives, and which ones it does not. */
import { failureToleranceOf, hasLinkedQuorum, type RaftLinks } from '../../../../cluster/autopilot/failure-tolerance.ts'
import type { NodeId } from '../../../../model/ids.ts'
import type { CheckKind, HealthFacts } from './facts.ts'

export type QuorumFacts = Pick<HealthFacts, 'members' | 'voterSets' | 'links' | 'usesRelays'>

/** Whether the members that are up would form a majority, also without the `lost` one. */
export function hasMajority(facts: QuorumFacts, lost?: string): boolean {
  const running = runningMembers(facts).filter((id) => id !== lost)
  const { voterSets } = facts
  return (
    voterSets.length > 0 && voterSets.every((voters) => hasLinkedQuorum(voters as NodeId[], running, raftLinks(facts)))
  )
}

/**
 * The number of further nodes that may fail, whichever they are. Stored data is written to a majority, like the log. So
 * it survives as many failures as the quorum does, if only those voters count that are known to have kept their copies.
 */
export function failureTolerance(facts: HealthFacts): number {
  return toleranceWithout(facts, facts.fetchingVoters)
}

/** The number of further nodes that may fail before writes stop. */
export function quorumTolerance(facts: HealthFacts): number {
  return toleranceWithout(facts, [])
}

function toleranceWithout(facts: HealthFacts, uncounted: readonly string[]): number {
  const { members, voterSets, leaderTolerance } = facts
  const stopping = members.flatMap(({ id, isStopping }) => (isStopping ? id : []))
  const unable = [...uncounted, ...stopping, ...membersWith(facts, ['disk', 'log'])]
  const running = runningMembers(facts).filter((id) => !unable.includes(id))
  // The leader's figure leaves out drained voters, although they still vote.
  const drained = members.filter(
    ({ id, contact, isDrained }) => isDrained && contact === 'up' && voterSets[0]?.includes(id),
  )
  return Math.min(
    (leaderTolerance ?? Infinity) + drained.length,
    ...voterSets.map((voters) => failureToleranceOf(voters as NodeId[], running, raftLinks(facts))),
  )
}

/** The members on which one of these checks has failed. */
export function membersWith({ failedChecks }: HealthFacts, kinds: readonly CheckKind[]): string[] {
  return failedChecks.filter(({ kind }) => kinds.includes(kind)).map(({ node }) => node)
}

function runningMembers({ members }: QuorumFacts): NodeId[] {
  return members.flatMap(({ id, contact }) => (contact === 'up' ? [id as NodeId] : []))
}

function raftLinks({ links, usesRelays }: QuorumFacts): RaftLinks {
  return { faults: links.filter(({ port }) => port === 'raft'), usesRelays }
}
