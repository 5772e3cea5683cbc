import { tokenSecret } from './cluster/secret-rotation.ts'
import { handleKv } from '../features/kv/handlers.ts'
import { KvStore } from '../features/kv/store.ts'
import { handleMembership } from '../features/cluster/membership/handlers.ts'
import { OperatorTokens } from '../features/cluster/membership/joining/tokens.ts'
import { handleMonitoring } from '../features/observability/status/handlers.ts'
import { NodeStatus } from '../features/observability/status/node-status.ts'
import { handleSessions } from '../features/clients/sessions/handlers.ts'
import { handleTools } from '../features/clients/tools/handlers.ts'
import { handleOpenApi } from '../api/http/openapi.ts'
import { wireBackup } from './cluster/backup.ts'
import type { Parts } from './parts.ts'
import { adminExpiryWarnings } from '../features/security/access/admin-expiry.ts'
import { incompleteEntryWarnings, type IncompleteEntry } from '../model/server/incomplete-entry.ts'
import { issuerWarnings } from '../features/security/access/issuer-watch.ts'
import { auditWarnings } from '../features/security/audit/warnings.ts'
import { SettingDifferences } from '../features/cluster/node-reports/setting-differences.ts'
import { outdatedSecretWarnings } from '../features/cluster/secret-rotation/outdated-secret.ts'
import type { NodeId } from '../model/ids.ts'
import { isLevelSettled } from './cluster/upgrades.ts'
import { handleNodeMetrics } from '../features/observability/status/node-metrics.ts'
import { unappliedFiles } from './cluster/reload.ts'
import { clockSkews, logTimeWarnings } from '../features/observability/alerts/core/clock-skew.ts'
import { startAlerts } from './observability/alerts.ts'
import { downSinceOf, healthFacts } from './observability/health.ts'
import { earlierVolumesFinding } from '../features/servers/management/earlier-volumes.ts'
import { StrayWatch } from '../features/servers/management/stray-watch.ts'
import { healthVerdict } from '../features/observability/status/core/verdict.ts'
import { shareLastRequests } from '../features/clients/sessions/last-requests.ts'
import { dataWarningParts, serverViewParts } from './servers/servers.ts'
import { wireMetrics } from './observability/metrics.ts'

/** Registers the operations of the core features. */
export function wireOperations(
  parts: Parts<
    | 'backups'
    | 'blobs'
    | 'isLeader'
    | 'consensus'
    | 'consequences'
    | 'cluster'
    | 'catalog'
    | 'sessions'
    | 'storedLimits'
    | 'selfChecks'
    | 'shedder'
    | 'traffic'
    | 'drainingMembers'
    | 'catchUp'
    | 'reloader'
    | 'scaling'
    | 'events'
    | 'metrics'
    | 'operations'
    | 'access'
    | 'draining'
    | 'servers'
    | 'peers'
    | 'namings'
    | 'directory'
    | 'publisher'
    | 'autopilot'
    | 'leaderMover'
    | 'nodeCommands'
    | 'changeMembers'
    | 'authority'
    | 'drains'
    | 'missingCopies'
    | 'calls'
    | 'toolCalls'
    | 'history'
    | 'policies'
    | 'settings'
  >,
): void {
  const { operations, node, consensus, cluster, access, toolCalls, events, metrics, clock, log } = parts
  const alerts = startAlerts(parts)
  const views = nodeStatus(parts, () => alerts.warnings)
  const tokens = new OperatorTokens({
    cluster,
    get secret() {
      return tokenSecret(parts)
    },
    clusterId: () => consensus.status().clusterId,
    now: () => clock.now(),
    random: parts.random,
    log,
  })
  wireMetrics(parts, tokens)
  metrics.counter(
    'quorate_requests_shed_total',
    'Requests that the node refused because it was overloaded.',
    () => parts.shedder.refusedTotal,
  )
  const servers = serverViewParts(parts)
  const strays = new StrayWatch(dataWarningParts(parts), node, clock)
  // The state is the same on every node, so only the leader reports the volumes that nobody reaches.
  const reportsVolumes = (): boolean => parts.access.isEnabled && parts.isLeader()
  parts.selfChecks.add(
    'stray-files',
    () => strays.finding() ?? (reportsVolumes() ? earlierVolumesFinding(dataWarningParts(parts)) : null),
  )
  const scrape = (): Promise<string> => metrics.scrape()
  const isMember = (other: string): boolean => cluster.state.members().some((member) => member.node === other)

  handleMonitoring(operations, {
    views,
    alerts,
    verdict: (firing) => healthVerdict(healthFacts(parts, { views, servers, alerts: firing })),
    events,
    scrape,
    callers: () => parts.shedder.callers(),
    warningsFor: parts.consequences.ofPresent,
  })
  handleNodeMetrics(operations, { self: node, rpc: parts.peers.rpc, isMember, scrape })
  handleMembership(operations, { ...parts, views, tokens, leadership: parts.leaderMover })
  handleTools(operations, { catalog: (context) => access.inventory(context), toolCalls })
  const lastRequests = shareLastRequests({
    rpc: parts.peers.rpc,
    here: parts.sessions.requestedAt,
    peers: () => cluster.state.members().flatMap((member) => (member.node === node ? [] : member.node)),
  })
  handleSessions(operations, parts.sessions, lastRequests)
  handleKv(operations, new KvStore(cluster, parts.storedLimits))
  wireBackup(parts)
  handleOpenApi(operations, parts.version)
}

function nodeStatus(
  parts: Parts<
    | 'catalog'
    | 'reloader'
    | 'scaling'
    | 'servers'
    | 'consensus'
    | 'cluster'
    | 'drainingMembers'
    | 'catchUp'
    | 'access'
    | 'draining'
    | 'peers'
    | 'namings'
    | 'publisher'
    | 'policies'
    | 'settings'
    | 'autopilot'
    | 'drains'
    | 'missingCopies'
  >,
  featureWarnings: () => string[],
): NodeStatus {
  const { consensus, peers, namings, catchUp, publisher, stops } = parts
  const settings = new SettingDifferences(parts.node, peers.gossip)
  settings.publish(parts.config)
  parts.reloader.onReloaded((config) => settings.publish(config))
  const members = (): NodeId[] => parts.cluster.state.members().map(({ node }) => node)
  const stateOf = (node: NodeId): ReadonlyMap<string, string> => peers.gossip.published(node).state
  const isPresent = (node: NodeId): boolean => node === parts.node || peers.reachable(node)
  const incompleteEntries = (): IncompleteEntry[] =>
    [...parts.servers.registry.entries.values()].flatMap(({ incomplete = [] }) => incomplete)
  return new NodeStatus({
    ...parts,
    checks: consensus.checks,
    gossip: peers.gossip,
    consensus: () => consensus.status(),
    warnings: () => [
      ...namings.warnings(),
      ...settings.warnings(),
      ...(parts.scaling?.warnings ?? []),
      ...unappliedFiles(parts).map(({ message }) => message),
      ...outdatedSecretWarnings(members(), stateOf),
      ...(consensus.sealer.isLocked ? [consensus.sealer.lockedError().message] : []),
      ...clockSkews(consensus.status().time?.skews ?? []).map(({ message }) => message),
      ...logTimeWarnings(parts.cluster.state.logTime - parts.clock.now()),
      ...featureWarnings(),
      ...adminExpiryWarnings(parts.access.policies, parts.clock.now()),
      ...(parts.access.isEnabled ? incompleteEntryWarnings(incompleteEntries()) : []),
      ...auditWarnings(members(), stateOf),
      ...issuerWarnings(parts.access.policies.current, members().filter(isPresent), stateOf),
      ...(isLevelSettled(parts) ? consensus.levels.warnings() : []),
      ...[parts.access.policies, parts.policies, parts.settings].flatMap((each) => each.warnings()),
    ],
    reachable: (other) => peers.reachable(other),
    linkedGeneration: (other) => peers.linked().find((hello) => hello.node === other)?.generation,
    lastServers: (other) => parts.servers.placement.tables.absences.get(other)?.servers ?? [],
    downSince: (other) => downSinceOf(parts, other),
    sandboxProblem: (other) => parts.servers.registry.sandboxProblemOf(other),
    sandboxLimitations: (other) => parts.servers.registry.sandboxLimitationsOf(other),
    caughtUp: () => catchUp.isDone && publisher.isDone,
    distances: peers.distances,
    linkFaults: () => peers.linkReports.faults(),
    awaitedLinks: () => peers.awaitedLinks(),
    isStopping: () => stops.isRunning,
  })
}
