import type { Reports } from '../../cluster/autopilot/observation.ts'
import type { RaftStatus } from '../../cluster/raft/effects.ts'
import { AutopilotDriver } from '../../features/cluster/membership/autopilot/autopilot.ts'
import { autopilotKey, encodeVerdict } from '../../features/cluster/membership/autopilot/autopilot-views.ts'
import { LeaderMover } from '../../features/cluster/leadership/leader-mover.ts'
import { leaderMovesState } from '../../features/cluster/membership/state/leader-moves.ts'
import { downTimes, OutageRecorder } from '../../features/cluster/membership/changes/outages.ts'
import { historiesState } from '../../features/cluster/membership/histories/state.ts'
import { outagesState } from '../../features/cluster/membership/state/outages.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Parts } from '../parts.ts'

/** Starts autopilot, which re-evaluates the voters whenever Raft or gossip reports a change. */
export function startAutopilot(
  parts: Parts<'consensus' | 'cluster' | 'events' | 'peers' | 'changeMembers' | 'missingCopies'>,
  leaderMover: Pick<LeaderMover, 'holds'>,
): AutopilotDriver {
  const { config, consensus, cluster, peers, events, missingCopies, stops, clock, random, log } = parts
  const { gossip, voting, linkReports } = peers
  const raft = (): RaftStatus | null => consensus.status().raft
  const outages = cluster.module(outagesState)
  const histories = cluster.module(historiesState)
  const recorder = new OutageRecorder({ state: outages, raft, clock, random, log })
  stops.add('outages', () => recorder.stop())
  const reports = ({ configuration }: RaftStatus): Reports => {
    const directLinks = new Map<NodeId, readonly NodeId[]>()
    for (const learner of configuration.learners) {
      const links = voting.directLinksOf(learner)
      if (links !== undefined) directLinks.set(learner, links)
    }
    const brokenLinks = new Map<NodeId, number>()
    for (const { from, to } of configuration.learners.length === 0 ? [] : linkReports.faults())
      for (const end of [from, to]) brokenLinks.set(end, (brokenLinks.get(end) ?? 0) + 1)
    return { downMs: downTimes(outages, clock.now()), directLinks, brokenLinks }
  }
  let gossiped = ''
  const autopilot = new AutopilotDriver({
    ...config.autopilot,
    votersMax: config.consensus.maxVoters,
    raft,
    gossip,
    state: cluster.state,
    change: parts.changeMembers,
    leaderHolds: () => leaderMover.holds,
    links: () => linkReports.raftLinks(),
    isFetching: (learner) => missingCopies.isFetching(learner),
    hasDiverged: (learner) => histories.tables.diverged.has(learner),
    mayVote: (member) => voting.mayVote(member),
    reports,
    onVerdict(verdict) {
      recorder.observe(verdict)
      voting.nameCandidates(verdict?.candidates ?? [])
      const text = encodeVerdict(verdict)
      if (text !== gossiped) gossip.setState(autopilotKey, (gossiped = text))
    },
    events,
    clock,
    random,
    log,
  })
  stops.add('autopilot', () => autopilot.stop())
  const reconcile = (): void => autopilot.reconcile()
  consensus.onStatus(reconcile)
  consensus.onNews(reconcile)
  gossip.onMember(reconcile)
  autopilot.start()
  return autopilot
}

/** Starts the part of autopilot that keeps the leader near the other voters. */
export function startLeaderMover(parts: Parts<'consensus' | 'cluster' | 'peers' | 'drainingMembers'>): LeaderMover {
  const { config, consensus, cluster, peers, drainingMembers, stops, clock, log } = parts
  const mover = new LeaderMover({
    isEnabled: config.autopilot.moveLeader,
    state: cluster.module(leaderMovesState),
    raft: () => consensus.status().raft,
    leadership: consensus.leadership,
    distances: peers.distances,
    unfit() {
      // A leader needs a link to every member, and should not depend on a relay for one.
      const cutOff = new Set(peers.linkReports.raftLinks().faults.flatMap(({ from, to }) => [from, to]))
      return (node) =>
        cutOff.has(node) || drainingMembers.has(node) || cluster.state.drains().has(node) || !peers.voting.mayVote(node)
    },
    clock,
    log,
  })
  stops.add('leader-mover', () => mover.stop())
  return mover
}
