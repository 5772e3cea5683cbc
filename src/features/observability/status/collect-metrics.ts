import type { MetricsSample } from '../metrics/metrics-sample.ts'
import { autopilotSample } from '../../cluster/membership/autopilot-views.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import type { ResumableCalls } from '../../../mcp/calls/resumable-calls.ts'
import type { NotificationQueues } from '../../../mcp/calls/notification-queues.ts'
import type { ConsensusStatus } from '../../../cluster/consensus/consensus.ts'
import type { GossipDriver } from '../../../cluster/gossip-driver/gossip-driver.ts'
import type { UpstreamStatus } from '../../../mcp/upstream/server/upstream.ts'
import type { UpstreamFigures } from '../../../mcp/upstream/upstreams.ts'
import type { AutopilotDriver } from '../../cluster/membership/autopilot.ts'
import type { ClientSessions } from '../../clients/sessions/client-sessions.ts'
import type { Cluster } from '../../cluster-state/cluster.ts'
import type { Draining } from '../../cluster/drain/draining.ts'
import type { Leadership } from '../../cluster/membership/leadership.ts'
import type { OperatorTokens } from '../../cluster/membership/tokens.ts'
import type { Snapshots } from '../../../state/snapshots.ts'
import type { StateChecks } from '../../../state/state-checks.ts'
import type { Traffic } from '../../cluster/drain/traffic.ts'

/** Reads the counters of a node's parts for one scrape. */
export function metricsSample(parts: SampledParts): MetricsSample {
  const { consensus, node, version, sessions, peerFigures, autopilot, tokens, draining, traffic } = parts
  const { counters, connected, isDiskFull, quarantine } = consensus()
  return {
    node,
    version,
    raft: raftSample(parts),
    cluster: clusterSample(parts),
    consensus: {
      ...counters,
      connectedPeersNow: connected.length,
      loopDelayMsNow: counters.loopDelayMs,
      oldestWriteMsNow: counters.oldestWriteMs,
      syncP99MsNow: counters.syncP99Ms,
      diskFreeBytesNow: counters.diskFreeBytes,
      isDiskFullNow: isDiskFull,
      isQuarantinedNow: quarantine !== null && !quarantine.isOver,
    },
    peers: peerFigures(),
    gossip: gossipSample(parts),
    autopilot: autopilotSample(autopilot),
    tokens: tokens.sample(),
    life: { phase: draining.phase, inFlightNow: traffic.active },
    kept: keptSample(parts),
    sessions: { now: sessions.count, ...sessions.figures },
    upstreams: upstreamSample(parts),
  }
}

export type SampledParts = {
  readonly node: NodeId
  readonly version: string
  readonly cluster: Cluster
  readonly leadership: Leadership
  readonly tokens: OperatorTokens
  readonly sessions: ClientSessions
  readonly snapshots: Snapshots
  readonly checks: StateChecks
  readonly autopilot: AutopilotDriver
  readonly draining: Pick<Draining, 'phase' | 'accepts' | 'reason'>
  readonly traffic: Pick<Traffic, 'active'>
  readonly consensus: () => ConsensusStatus
  readonly upstreamStatuses: () => ReadonlyMap<ServerName, UpstreamStatus>
  readonly upstreamFigures: () => UpstreamFigures
  readonly gossip: Pick<GossipDriver, 'members' | 'said' | 'status' | 'counters'>
  readonly peerFigures: () => MetricsSample['peers']
  readonly resumableCalls: Pick<ResumableCalls, 'counters'>
  readonly notificationQueues: Pick<NotificationQueues, 'counters'>
}

function keptSample({ resumableCalls, notificationQueues }: SampledParts): MetricsSample['kept'] {
  const { unattended, ended, bytes, resumed, givenUp, eventsLost } = resumableCalls.counters
  const { notifications: mails, bytes: mailBytes, lost } = notificationQueues.counters
  return {
    calls: { unattendedNow: unattended, endedNow: ended, bytesNow: bytes, resumed, givenUp, eventsLost },
    mail: { mailsNow: mails, bytesNow: mailBytes, lost },
  }
}

function upstreamSample({ upstreamStatuses, upstreamFigures }: SampledParts): MetricsSample['upstreams'] {
  const { own, questions } = upstreamFigures()
  const servers = [...upstreamStatuses()].map(([server, { status }]) => ({
    server,
    status,
    sessionsNow: own.get(server) ?? 0,
  }))
  return { servers, questionsNow: questions }
}

function raftSample({ consensus, cluster }: SampledParts): MetricsSample['raft'] {
  const { raft } = consensus()
  if (raft === null) return null
  const { role, leader, term, commitIndex, lastIndex, snapshotIndex, logBytes, configuration } = raft
  return {
    role,
    hasLeader: leader !== null,
    term,
    commitIndex,
    appliedIndex: cluster.state.appliedIndex,
    lastIndex,
    snapshotIndex,
    logBytes,
    voters: configuration.voters.length,
    learners: configuration.learners.length,
    isChanging: configuration.votersOutgoing.length > 0 || !raft.isConfigurationCommitted,
  }
}

function gossipSample({ gossip }: SampledParts): MetricsSample['gossip'] {
  const { members, health } = gossip.status()
  const { openNow, ...counters } = gossip.counters
  return { ...counters, membersNow: members, localHealthNow: health, lanesNow: openNow }
}

function clusterSample({ cluster, leadership, snapshots, checks }: SampledParts): MetricsSample['cluster'] {
  const { reads, readsFailed, readRequests, restores, changes, answers, kvWatches } = cluster.figures
  const { taken, takenMs, lastBytes, longestSliceMs } = snapshots.figures
  const { index, diverged } = checks.outcome
  return {
    reads,
    readsFailed,
    readRequests,
    snapshotsTaken: taken,
    snapshotsRestored: restores,
    snapshotMs: takenMs,
    snapshotBytesLast: lastBytes,
    snapshotSliceMsLongest: longestSliceMs,
    transfers: leadership.transfers,
    changes,
    idempotencyKeysNow: answers,
    kvWatchesNow: kvWatches,
    stateCheckedIndexNow: index,
    stateDivergedNow: diverged.length,
  }
}
