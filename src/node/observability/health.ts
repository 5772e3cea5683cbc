/** Gathers the facts from which a node evaluates the health of its cluster. */
import { isMember } from '../../cluster/raft/quorum.ts'
import { stoppingKey } from '../../features/cluster/drain/draining-members.ts'
import { downSince } from '../../features/cluster/membership/directory/down-since.ts'
import { historiesState, isUnresolved } from '../../features/cluster/membership/histories/state.ts'
import { outagesState } from '../../features/cluster/membership/state/outages.ts'
import { commonLevel } from '../../features/cluster/upgrades/core/readiness.ts'
import type { Alert } from '../../features/observability/alerts/operations.ts'
import type { HealthFacts, MemberFacts, OtherHistoryFacts } from '../../features/observability/status/core/facts.ts'
import type { QuorumFacts } from '../../features/observability/status/core/quorum.ts'
import { diskFinding } from '../../features/observability/status/core/findings.ts'
import { serverFacts, startingServers } from '../../features/observability/status/core/server-facts.ts'
import type { NodeStatus } from '../../features/observability/status/node-status.ts'
import { accessState } from '../../features/security/access/state.ts'
import { failingServers, impairedServers, type ServerViewParts } from '../../features/servers/management/views.ts'
import { volumesState } from '../../features/servers/volumes/state.ts'
import { isMachineKey } from '../../model/identity/machine-key.ts'
import { hasSharedVolume } from '../../model/server/volume.ts'
import type { NodeId } from '../../model/ids.ts'
import { interruptedInstalls } from '../../features/servers/packages/views.ts'
import { keyringState } from '../../state/machine/keyring.ts'
import type { Parts } from '../parts.ts'
import { memberIds } from './history.ts'
import { hasFullDisk } from './self-checks.ts'

type MemberParts = Parts<'consensus' | 'cluster' | 'peers'>

export function healthFacts(
  parts: MemberParts & Parts<'catchUp' | 'authority' | 'selfChecks' | 'draining' | 'missingCopies'>,
  { views, servers, alerts }: { views: NodeStatus; servers: ServerViewParts; alerts: readonly Alert[] },
): HealthFacts {
  const { leader, autopilot } = views.raft()
  const { raft } = parts.consensus.status()
  const isOutside = raft === null || !isMember(raft.configuration, parts.node)
  const reachableLevels = parts.consensus.levels.nodes().filter(({ supports }) => supports !== null)
  const quorum = quorumFacts(parts)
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
    closed: parts.draining.acceptsCalls ? null : parts.draining.isStopping ? 'stopping' : 'drained',
    failedChecks: quorum.members.flatMap((member) => failedChecks(parts, member)),
    divergedNonMembers: divergedNonMembers(parts),
    fetchingVoters: parts.missingCopies.unconfirmedVoters(),
    leaderTolerance: autopilot?.failureTolerance ?? null,
    ...factsOfServers(servers, alerts, parts.clock.now()),
    interruptedInstalls: interruptedInstalls(servers.registry),
    failingVolumes: failingVolumes(parts, servers),
    failingServers: failingServers(servers),
    alerts: alerts.filter((alert) => !isAboutLostData(parts, alert)),
    featureLevel: { current: parts.cluster.state.featureLevel, supported: commonLevel(reachableLevels) },
  }
}

/**
 * A member's failed checks of itself. What it reported before it went down or restarted is ignored: it may be outdated.
 */
function failedChecks(
  parts: MemberParts & Parts<'selfChecks'>,
  { id, contact }: MemberFacts,
): HealthFacts['failedChecks'] {
  const node = id as NodeId
  if (contact !== 'up' || isGossipOutdated(parts, node)) return []
  const checks = parts.selfChecks.failedOn(node)
  if (hasFullDisk(parts, node) && !checks.some(({ kind }) => kind === 'disk'))
    checks.unshift({ kind: 'disk', severity: 'critical', ...diskFinding(node), since: null })
  return checks.map((check) => ({ ...check, node }))
}

/** If a node lacks only what no node has, its own check says so, and knows how serious that is. */
function isAboutLostData({ selfChecks, missingCopies }: Parts<'selfChecks' | 'missingCopies'>, alert: Alert): boolean {
  const node = alert.subject as NodeId
  return alert.rule === 'data_at_risk' && selfChecks.isFailing(node, 'stored-data') && !missingCopies.isFetching(node)
}

/** After this long without a failed call, nobody knows whether an API is still down. */
const apiFailureMs = 60_000

function factsOfServers(
  views: ServerViewParts,
  alerts: readonly Alert[],
  now: number,
): Pick<HealthFacts, 'servers' | 'startingServers' | 'oldApiFailures'> {
  const oldApiFailures = [...views.registry.entries.values()].flatMap(({ name, disabled }) => {
    const outage = disabled ? undefined : views.outageOf(name)
    return outage !== undefined && now - outage.failedAt > apiFailureMs ? [{ server: name, ...outage }] : []
  })
  const isOld = (name: string): boolean => oldApiFailures.some(({ server }) => server === name)
  const wasDown = (server: string): boolean =>
    !isOld(server) && alerts.some(({ rule, subject }) => rule === 'server_down' && subject === server)
  const impaired = impairedServers({ ...views, outageOf: (name) => (isOld(name) ? undefined : views.outageOf(name)) })
  const servers = serverFacts(impaired, wasDown)
  return { servers, startingServers: startingServers(impaired, servers), oldApiFailures }
}

/** The record of a volume outlasts its server, but only a server that is in use has requests to fail. */
function failingVolumes({ cluster }: Parts<'cluster'>, { registry }: ServerViewParts): HealthFacts['failingVolumes'] {
  return cluster
    .module(volumesState)
    .tables.volumes.entries()
    .flatMap(([server, { problem }]) => {
      const entry = registry.entries.get(server)
      if (problem === null || entry === undefined || entry.disabled || !hasSharedVolume(entry.policy)) return []
      return [{ server, isFull: problem.isFull, reason: problem.message }]
    })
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
      isStopping: peers.gossip.stateValue(id, stoppingKey) === 'true' && !isGossipOutdated(parts, id),
      isAwaited: !registered.has(id),
      hasMissedRotation: wasRotated && !progress.has(id),
      otherHistory: otherHistoryOf(parts, id),
      closedPorts: peers.voting.mayVote(id) ? peers.dialReports.closedPorts(id) : [],
      seenFrom: peers.dialReports.seenFrom(id),
      mayVote: peers.voting.mayVote(id),
      fileKeys:
        declarations.get(id)?.declaration.keys.filter(({ name, hash }) => !revoked.has(hash) && !isMachineKey(name)) ??
        [],
    })),
    voterSets: [voters, votersOutgoing].filter(({ length }) => length > 0),
    links: peers.linkReports.problems(),
    usesRelays: peers.linkReports.raftLinks().usesRelays,
  }
}

/** The record outlasts a restart of this node. What this node has seen itself needs no leader. */
function otherHistoryOf({ consensus, cluster }: MemberParts, member: NodeId): OtherHistoryFacts | null {
  const { raft, otherHistories } = consensus.status()
  const recorded = cluster.module(historiesState).tables.diverged.get(member)
  const known = [recorded && { ...recorded, hasDiverged: true }, otherHistories.find(({ node }) => node === member)]
  return known.find((each) => each && raft !== null && isUnresolved(raft.configuration, member, each)) ?? null
}

function divergedNonMembers({ consensus, cluster }: MemberParts): HealthFacts['divergedNonMembers'] {
  const { raft } = consensus.status()
  return cluster
    .module(historiesState)
    .tables.diverged.entries()
    .filter(([id, { directory }]) => directory === null && raft !== null && !isMember(raft.configuration, id as NodeId))
    .map(([id, { firstIndex, lastIndex, since }]) => ({ id, firstIndex, lastIndex, since }))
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
    if (peers.reachable(member))
      return status === undefined || status === 'alive' || isGossipOutdated(parts, member) ? 'up' : 'silent'
    if (downSinceOf(parts, member) !== null) return 'down'
    if (awaited.includes(member)) return 'connecting'
    return status === undefined ? 'down' : 'silent'
  }
}

/** Whether gossip still describes an earlier process of the member than the one that this node has a link to. */
function isGossipOutdated({ peers }: Pick<MemberParts, 'peers'>, member: NodeId): boolean {
  const gossiped = peers.gossip.members().find(({ node }) => node === member)
  return peers
    .linked()
    .some(({ node, generation }) => node === member && generation > (gossiped?.generation ?? Infinity))
}
