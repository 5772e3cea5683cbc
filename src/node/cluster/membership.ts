import type { ProcessUsage } from '../../features/observability/history/process-usage.ts'
import type { Dispatch } from '../../mcp/calls/dispatch.ts'
import { startAutopilot, startLeaderMover } from './autopilot.ts'
import { wireDrainRequests } from './draining.ts'
import { Directory, mayRegister } from '../../features/cluster/membership/directory/directory.ts'
import { DirectoryRecords } from '../../features/cluster/membership/directory/directory-records.ts'
import { HistoryRecords } from '../../features/cluster/membership/histories/history-records.ts'
import { historiesState } from '../../features/cluster/membership/histories/state.ts'
import { NamingDifferences } from '../../features/cluster/node-reports/naming-differences.ts'
import { NodeCommands } from '../../features/cluster/membership/changes/node-commands.ts'
import { Publisher } from '../../features/servers/registry/publisher.ts'
import { evictedByGossip, watchOwnRecord } from '../../features/cluster/membership/changes/removal.ts'
import { RequestedPromotions } from '../../features/cluster/membership/changes/requested-promotions.ts'
import { SelfReport } from '../../features/cluster/node-reports/self-report.ts'
import { outagesState } from '../../features/cluster/membership/state/outages.ts'
import type { NodeId } from '../../model/ids.ts'
import type { MembershipParts, Parts } from '../parts.ts'

/** Starts the drivers that publish this node and track the other members. */
export function wireMembership(
  parts: Parts<
    | 'startedAt'
    | 'failed'
    | 'consensus'
    | 'cluster'
    | 'catchUp'
    | 'drainingMembers'
    | 'draining'
    | 'events'
    | 'servers'
    | 'peers'
    | 'selfChecks'
    | 'changeMembers'
    | 'missingCopies'
  >,
  calls: Dispatch,
  processes: Pick<ProcessUsage, 'total'>,
): MembershipParts {
  const { config, version, node, generation, startedAt, consensus, cluster, peers, servers } = parts
  const { changeMembers, drainingMembers, events, failed, stops, clock, random, log } = parts
  const member = { addresses: peers.addresses, labels: config.node.labels, version, startedAt }
  const selfReport = new SelfReport({
    gossip: peers.gossip,
    member,
    capacity: config.node.capacity,
    consensus: () => consensus.status(),
    cluster,
    calls: () => ({ ...calls.counters, active: calls.counters.active + servers.servedActive() }),
    used: () => processes.total,
    takeForwarded: () => peers.takeCallCounts(),
    takeServers: () => servers.measurements.take(),
    clock,
    load: parts.load,
  })
  stops.add('self-report', () => selfReport.stop())
  consensus.onStatus(() => selfReport.statusChanged())
  selfReport.start()
  const namings = new NamingDifferences({ ours: config.mcp.naming, gossip: peers.gossip, log })
  namings.start()

  const reconciling = {
    state: cluster.state,
    propose: (...proposal: Parameters<typeof cluster.propose>) => cluster.propose(...proposal),
    clock,
    random,
    log,
  }
  const directory = new Directory({
    ...reconciling,
    // While a snapshot is being restored, the state cannot show which members are missing.
    raft: () => (cluster.isRestoring ? null : consensus.status().raft),
    linked: () => peers.linked(),
    gossip: () => peers.gossip.members(),
  })
  stops.add('directory', () => directory.stop())
  consensus.onNews(() => directory.trigger())
  consensus.onStatus(() => directory.trigger())
  peers.onLinked(() => directory.trigger())
  peers.gossip.onMember(() => directory.trigger())
  const publisher = new Publisher({
    ...reconciling,
    member: { node, generation, ...member },
    mayRegister() {
      const { raft } = consensus.status()
      // A new directory that is still receiving the log may see a configuration in which its id was another's.
      const knowsMembers = raft !== null && (consensus.hadState || !raft.isRecovering)
      return knowsMembers && mayRegister(raft.configuration, consensus.started)
    },
    servers: {
      has: (name) => servers.runner.isPublished(name),
      allowed: (name, offer) => servers.upstreams.allowed(name, offer),
    },
  })
  consensus.onNews(() => publisher.trigger())
  consensus.onStatus(() => publisher.retryRegistration())
  // Reconcile once, in case updates arrived before we subscribed.
  directory.trigger()
  publisher.trigger()
  consensus.onStatus(() => events.raftChanged(consensus.status().raft))
  events.raftChanged(consensus.status().raft)
  peers.gossip.onMember((event) => events.memberChanged(event))
  const leaderMover = startLeaderMover(parts)
  const autopilot = startAutopilot(parts, leaderMover)
  const mayVote = (other: NodeId): boolean => peers.voting.mayVote(other)
  const promotions = new RequestedPromotions({
    raft: () => consensus.status().raft,
    votersMax: config.consensus.maxVoters,
    mayVote,
    promote: (learner) => changeMembers({ kind: 'promote', node: learner }, changeMs),
    clock,
    random,
    log,
  })
  stops.add('promotions', () => promotions.stop())
  consensus.onStatus(() => promotions.reconcile())
  promotions.reconcile()
  startDirectoryRecords(parts)
  startHistoryRecords(parts)
  drainingMembers.follow(peers.gossip, (member, how) => events.drainingChanged(member, how))
  peers.gossip.onEnded((phase) => failed(evictedByGossip(node, phase)))
  consensus.onNews(watchOwnRecord({ node, generation }, () => cluster.state.members(), failed))
  const nodeCommands = new NodeCommands({
    self: node,
    raft: () => consensus.status().raft,
    state: cluster.state,
    gossip: peers.gossip,
    links: () => peers.linkReports.raftLinks(),
    newestConfiguration: (timeoutMs) => cluster.newestConfiguration(timeoutMs),
    propose: (...proposal) => cluster.propose(...proposal),
    changeConfiguration: changeMembers,
    outages: cluster.module(outagesState).tables,
    mayVote,
    clock,
  })
  return {
    selfReport,
    namings,
    directory,
    publisher,
    autopilot,
    leaderMover,
    nodeCommands,
    drains: wireDrainRequests({ ...parts, nodeCommands }),
  }
}

function startDirectoryRecords(parts: Parts<'consensus' | 'cluster' | 'peers'>): void {
  const { consensus, cluster, peers, stops, clock, random, log } = parts
  const records = new DirectoryRecords({
    self: consensus.started,
    raft: () => consensus.status().raft,
    state: cluster.state,
    linked: () => peers.linked(),
    record: (node, directory) => cluster.change({ kind: 'record', node, directory }, changeMs),
    clock,
    random,
    log,
  })
  stops.add('directory-records', () => records.stop())
  consensus.onStatus(() => records.reconcile())
  consensus.levels.onRaised(() => records.reconcile())
  records.reconcile()
}

function startHistoryRecords(parts: Parts<'consensus' | 'cluster' | 'catchUp'>): void {
  const { consensus, cluster, catchUp, stops, clock, random, log } = parts
  const records = new HistoryRecords({
    self: consensus.started,
    state: cluster.module(historiesState),
    consensus: () => consensus.status(),
    isCaughtUp: () => catchUp.isDone,
    clock,
    random,
    log,
  })
  stops.add('history-records', () => records.stop())
  consensus.onStatus(() => records.reconcile())
}

const changeMs = 5000
