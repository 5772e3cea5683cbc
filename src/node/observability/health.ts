/** Gathers the facts from which a node evaluates the health of its cluster. */
import { isMember } from '../../cluster/raft/quorum.ts'
import { downSince } from '../../features/cluster/membership/down-since.ts'
import { outagesState } from '../../features/cluster/membership/state/outages.ts'
import { commonLevel } from '../../features/cluster/upgrades/core/readiness.ts'
import type { Alert } from '../../features/observability/alerts/operations.ts'
import type { HealthFacts, MemberFacts } from '../../features/observability/status/core/facts.ts'
import type { QuorumFacts } from '../../features/observability/status/core/quorum.ts'
import { serverFacts } from '../../features/observability/status/core/server-facts.ts'
import type { NodeStatus } from '../../features/observability/status/node-status.ts'
import { accessState } from '../../features/security/access/state.ts'
import { impairedServers, type ServerViewParts } from '../../features/servers/management/views.ts'
import type { NodeId } from '../../model/ids.ts'
import { keyringState } from '../../state/machine/keyring.ts'
import type { Parts } from '../parts.ts'
import { memberIds } from './history.ts'

type MemberParts = Parts<'consensus' | 'cluster' | 'peers'>

export function healthFacts(
  parts: MemberParts & Parts<'catchUp' | 'authority' | 'selfChecks'>,
  { views, servers, alerts }: { views: NodeStatus; servers: ServerViewParts; alerts: readonly Alert[] },
): HealthFacts {
  const { leader, autopilot } = views.raft()
  const wasDown = (server: string): boolean =>
    alerts.some(({ rule, subject }) => rule === 'server_down' && subject === server)
  const { raft } = parts.consensus.status()
  const isOutside = raft === null || !isMember(raft.configuration, parts.node)
  const reachableLevels = parts.consensus.levels.nodes().filter(({ supports }) => supports !== null)
  const quorum = quorumFacts(parts)
  // What a member said before it went down may be over when it returns.
  const up = quorum.members.flatMap(({ id, contact }) => (contact === 'up' ? [id as NodeId] : []))
  return {
    ...quorum,
    leader,
    // The members and the leader that such a node remembers say nothing about the present.
    ...(isOutside && { leader: null, members: [], voterSets: [] }),
    self: parts.node,
    now: parts.clock.now(),
    waitingFor: views.waitingFor(),
    hasJoinLinks: parts.authority.stored !== undefined,
    isCaughtUp: parts.catchUp.isDone,
    failedChecks: up.flatMap((node) => parts.selfChecks.failedOn(node).map((check) => ({ ...check, node }))),
    leaderTolerance: autopilot?.failureTolerance ?? null,
    servers: serverFacts(impairedServers(servers), wasDown),
    alerts,
    featureLevel: { current: parts.cluster.state.featureLevel, supported: commonLevel(reachableLevels) },
  }
}

export function quorumFacts(parts: MemberParts): QuorumFacts {
  const { consensus, cluster, peers } = parts
  const { voters = [], votersOutgoing = [] } = consensus.status().raft?.configuration ?? {}
  const { declarations, revoked } = cluster.module(accessState).tables
  const drains = cluster.state.drains()
  const registered = new Set(cluster.state.members().map(({ node }) => node))
  const { rotation, progress } = cluster.module(keyringState).tables
  const wasRotated = (rotation.get('latest')?.completedAt ?? null) !== null
  const contactOf = contacts(parts)
  return {
    members: memberIds(parts).map((id) => ({
      id,
      contact: contactOf(id),
      downSince: downSinceOf(parts, id),
      isDrained: drains.has(id),
      isAwaited: !registered.has(id),
      hasMissedRotation: wasRotated && !progress.has(id),
      fileKeys: declarations.get(id)?.declaration.keys.filter(({ hash }) => !revoked.has(hash)) ?? [],
    })),
    voterSets: [voters, votersOutgoing].filter(({ length }) => length > 0),
    links: peers.linkReports.problems(),
    usesRelays: peers.linkReports.raftLinks().usesRelays,
  }
}

export function downSinceOf(
  { node, cluster, peers, clock }: Pick<MemberParts, 'node' | 'cluster' | 'peers' | 'clock'>,
  member: NodeId,
): number | null {
  return downSince(member, {
    gossip: peers.gossip,
    reachable: (other) => other === node || peers.reachable(other),
    recorded: (other) => cluster.module(outagesState).tables.down.get(other)?.since,
    now: clock.now(),
  })
}

function contacts(parts: MemberParts): (member: NodeId) => MemberFacts['contact'] {
  const { node, peers } = parts
  const gossiped = new Map(peers.gossip.members().map((member) => [member.node, member.status]))
  const awaited = peers.awaitedLinks()
  return (member) => {
    const status = gossiped.get(member)
    if (member === node) return 'up'
    if (peers.reachable(member)) return status === undefined || status === 'alive' ? 'up' : 'silent'
    if (downSinceOf(parts, member) !== null) return 'down'
    if (awaited.includes(member)) return 'connecting'
    return status === undefined ? 'down' : 'silent'
  }
}
