import { apiOutage } from '../../features/servers/apis/outages.ts'
import { failingSubjects } from '../../features/servers/outages/failing-calls.ts'
import { outageSubject } from '../../features/servers/outages/reports.ts'
import { openBreakers } from '../../features/servers/routing/breaker-gossip.ts'
import { drainingKey } from '../../features/cluster/drain/draining-members.ts'
import { readProgress } from '../../features/servers/packages/views.ts'
import { serverHeadroom } from '../../features/servers/placement/operations.ts'
import type { PlanNode } from '../../features/servers/placement/core/model.ts'
import { planNode } from '../../features/servers/placement/plan-input.ts'
import { Scheduler } from '../../features/servers/scheduler.ts'
import { hasMajority } from '../../features/observability/status/core/quorum.ts'
import { quorumFacts } from '../observability/health.ts'
import { hasFullDisk } from '../observability/self-checks.ts'
import { headroomView } from '../../features/servers/placement/views.ts'
import { RegistryChanges } from '../../features/servers/registry/changes.ts'
import type { Revision } from '../../features/servers/registry/revisions.ts'
import { coalescingMs } from '../../features/servers/registry/coalescing.ts'
import { publishDeclarations } from '../../features/servers/registry/declarations.ts'
import { AffectedUsers } from '../../features/servers/management/affected-users.ts'
import { Diagnostics } from '../../features/servers/management/diagnostics.ts'
import { Refusals } from '../../features/servers/management/refusals.ts'
import { handleServerFiles } from '../../features/servers/definition-files/handlers.ts'
import { handleServerChanges, handleServers, type ReaderRights } from '../../features/servers/management/handlers.ts'
import { ServerQueries } from '../../features/servers/management/queries.ts'
import { reportServers } from '../../features/servers/management/reporting.ts'
import type { ServerViewParts } from '../../features/servers/management/views.ts'
import {
  dataWarnings,
  serveStrayFiles,
  type DataWarningParts,
} from '../../features/servers/management/data-warnings.ts'
import { volumesState } from '../../features/servers/volumes/state.ts'
import { userVolumesState } from '../../features/servers/volumes/per-user/state.ts'
import { serveChangedEntries } from '../../features/servers/management/changed-entries.ts'
import type { StoredVolumes } from '../../features/servers/management/volume-warnings.ts'
import { ignoreRefusal } from '../../mcp/calls/ignore-refusal.ts'
import { levelOf } from '../../model/cluster/feature-level.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { Parts } from '../parts.ts'
import { usageSharePorts } from '../observability/usage.ts'
import { usersOfTools } from '../../features/observability/usage/handlers.ts'
import { ToolRecorder } from '../../features/servers/tool-history/recorder.ts'

/** Starts the registry and placement: this node's servers, its declarations, the scheduler, and their operations. */
export function startServers(
  parts: Parts<
    | 'blobs'
    | 'consensus'
    | 'cluster'
    | 'catalog'
    | 'sessions'
    | 'drainingMembers'
    | 'reloader'
    | 'events'
    | 'metrics'
    | 'operations'
    | 'draining'
    | 'servers'
    | 'peers'
    | 'selfChecks'
    | 'calls'
    | 'trust'
    | 'programs'
    | 'access'
  >,
): void {
  const { node, generation, consensus, cluster, draining, reloader, stops } = parts
  const { registry, placement, runner } = parts.servers
  followIncompleteEntries(parts)
  // The stored state may say that a server is disabled or placed elsewhere.
  void consensus.regained.then(() => stops.isRunning || runner.start())
  consensus.onNews(() => runner.replicasChanged())
  parts.catalog.setDefined(() => registry.entries.values())
  cluster.watch(({ members }) => members && runner.reconcile())
  parts.sessions.onEnded(() => draining.reconcile())
  placement.watch(() => draining.reconcile())
  reloader.handle(reloadableKeys, (config) => {
    registry.checkReload(config)
    return () => {
      registry.configure(config)
    }
  })

  const declarations = new ReconcileLoop(async () => {
    const isListed = cluster.state.members().some((member) => member.node === node && member.generation === generation)
    if (isListed) await publishDeclarations(registry, parts)
  }, parts)
  stops.add('declarations', () => declarations.stop())
  registry.onChange(() => declarations.trigger(coalescingMs(registry.state.tables.declared.size)))
  cluster.watch(({ members }) => members && declarations.trigger())
  declarations.trigger()

  startScheduler(parts)
  recordTools(parts)
  serveOperations(parts)
}

/** Tells the catalog which servers serve only admins. */
function followIncompleteEntries({ servers: { registry }, catalog }: Parts<'catalog' | 'servers'>): void {
  const incomplete = new Set<ServerName>()
  const update = (names: Iterable<string>): void => {
    for (const name of names)
      if (registry.entries.get(name)?.incomplete) incomplete.add(name as ServerName)
      else incomplete.delete(name as ServerName)
    catalog.setAdminsOnly(registry.state.featureLevel >= levelOf.completeEntries ? incomplete : new Set())
  }
  registry.onChange((changes) => update(changes.map(({ name }) => name)))
  update(registry.entries.keys())
}

function recordTools({ node, catalog, servers, stops, clock, random, log }: Parts<'catalog' | 'servers'>): void {
  const recorder = new ToolRecorder({ ...servers, node, catalog: () => catalog.current(), clock, random, log })
  stops.add('tool-history', () => recorder.stop())
  catalog.onChanged(() => recorder.trigger())
  servers.registry.onChange(() => recorder.trigger())
  servers.upstreams.onChange(() => recorder.trigger())
}

/** The registry resolves these into each server's definition. */
const reloadableKeys = [
  'mcpServers',
  'registry',
  ...['loadBalancing', 'healthCheck', 'circuitBreaker', 'retry'].map((key) => `orchestration.${key}`),
]

function startScheduler(
  parts: Parts<
    'consensus' | 'cluster' | 'drainingMembers' | 'sessions' | 'draining' | 'servers' | 'peers' | 'selfChecks'
  >,
): void {
  const { consensus, cluster, peers, stops, clock, random, log } = parts
  const { registry, placement, replicas } = parts.servers
  const scheduler = new Scheduler({
    raft: () => (cluster.isRestoring ? null : consensus.status().raft),
    state: cluster.state,
    registry,
    placement,
    replicas,
    isLinked: (other) => peers.reachable(other),
    isDraining: (other) => isDraining(parts, other),
    isClosed: (other) => isClosed(parts, other),
    hasFullDisk: (other) => hasFullDisk(parts, other),
    volumeClaim: (server) => cluster.module(volumesState).tables.volumes.get(server),
    load: (other) => peers.gossip.published(other).gauges.get('cpu') ?? 0,
    deleteReplica: ({ node, generation, server }) =>
      cluster.propose({ kind: 'replica-delete', node, generation, server }, 5000),
    clock,
    random,
    log,
  })
  stops.add('scheduler', () => scheduler.stop())
  consensus.onNews(() => scheduler.trigger())
  registry.onChange(() => scheduler.trigger())
  placement.watch(() => scheduler.trigger())
  parts.sessions.onEnded(() => scheduler.sessionsEnded())
  consensus.onStatus(() => scheduler.observe())
  peers.onLinked(() => scheduler.observe())
  peers.gossip.onChange(({ key }) => key.startsWith(drainingKey) && scheduler.trigger())
}

/** The members in the planner's terms, as this node sees them now. */
export function observedNodes(
  parts: Parts<'cluster' | 'drainingMembers' | 'draining' | 'servers' | 'peers' | 'selfChecks'>,
): PlanNode[] {
  const { node: self, cluster, peers, servers } = parts
  return cluster.state.members().map((member) => {
    const { node } = member
    const status = node !== self && !peers.reachable(node) ? 'down' : isDraining(parts, node) ? 'draining' : 'up'
    return {
      ...planNode(member, servers.registry),
      status,
      isClosed: isClosed(parts, node),
      isDiskFull: parts.selfChecks.isFailing(node, 'disk'),
    }
  })
}

export function dataWarningParts({
  cluster,
  servers,
  peers,
}: Parts<'cluster' | 'servers' | 'peers'>): DataWarningParts {
  const { registry, replicas } = servers
  return {
    rpc: peers.rpc,
    registry,
    replicas,
    ...storedVolumes({ cluster }),
  }
}

export function storedVolumes({ cluster }: Pick<Parts<'cluster'>, 'cluster'>): StoredVolumes {
  return {
    volumes: cluster.module(volumesState).tables.volumes,
    userVolumes: cluster.module(userVolumesState).tables.volumes,
  }
}

export function serverViewParts(
  parts: Parts<'cluster' | 'catalog' | 'drainingMembers' | 'draining' | 'servers' | 'peers' | 'selfChecks' | 'calls'>,
): ServerViewParts {
  const { node, catalog, peers, calls, clock } = parts
  const { registry, placement, replicas } = parts.servers
  const { placements, absences } = placement.tables
  const observer = { gossip: peers.gossip, self: node }
  const reachable = (other: NodeId): boolean => other === node || peers.reachable(other)
  return {
    node,
    registry,
    replicas,
    nodes: () => observedNodes(parts),
    reachable,
    openBreakers: (server, replica) => openBreakers(peers.gossip, { self: node, server, replica, nowMs: clock.now() }),
    outageOf(server) {
      const entry = registry.entries.get(server)
      if (!entry?.policy.api) return undefined
      return apiOutage(observer, outageSubject(server, entry.revision), clock.now())
    },
    failingSubjects: () => failingSubjects(observer, clock.now()),
    absenceOf(other) {
      if (reachable(other)) return isClosed(parts, other) ? 'drained' : null
      return peers.gossip.members().some((each) => each.node === other && each.status === 'left') ? 'stopped' : null
    },
    absences: () => absences.entries(),
    placementOf: (server) => placements.get(server),
    routingOf: (server) => calls.router.of(server).states(clock.monotonic()),
    catalog: () => catalog.current(),
  }
}

function serveOperations(
  parts: Parts<
    | 'consensus'
    | 'cluster'
    | 'catalog'
    | 'sessions'
    | 'drainingMembers'
    | 'reloader'
    | 'events'
    | 'metrics'
    | 'operations'
    | 'draining'
    | 'servers'
    | 'peers'
    | 'selfChecks'
    | 'calls'
    | 'trust'
    | 'programs'
    | 'access'
    | 'blobs'
  >,
): void {
  const { generation, operations, peers, sessions, events, reloader, clock } = parts
  const { registry, placement, upstreams, connections } = parts.servers
  const { pool } = connections
  const { placements } = placement.tables
  const views = serverViewParts(parts)
  const { nodes, reachable } = views
  const volumes = storedVolumes(parts)
  const queries = new ServerQueries({
    ...views,
    ...volumes,
    dataWarnings: (...question) => dataWarnings(dataWarningParts(parts), ...question),
    progressOf: (node, job) => peers.rpc.request(node, readProgress, { job }, { timeoutMs: 1000 }).catch(() => null),
    hasAuthentication: () => parts.access.isEnabled,
    catchUp: () => ignoreRefusal(sessions.catchUp()),
    refusals: new Refusals({ node: parts.node, rpc: peers.rpc, reachable, registry, upstreams, clock }),
    diagnostics: new Diagnostics({
      generation,
      rpc: peers.rpc,
      reachable,
      registry,
      upstreams,
      pool,
      resources: parts.programs.resources,
      reloader,
    }),
    clock,
  })
  serveStrayFiles({
    homeOf: (server) => parts.programs.homeOf(server),
    rpc: peers.rpc,
    disk: parts.disk,
    dataDir: parts.config.node.dataDir,
    definition: (server) => parts.servers.upstreams.definition(server),
    processes: () => connections.programs.records.running,
    wasInCall: (server, time) => parts.servers.measurements.wasInCall(server, time),
  })
  // No operator can change an entry in a node's file, and so none can get at its `env`.
  const seesArguments: ReaderRights['seesArguments'] = (request, server) =>
    parts.access.allows(request, registry.entries.get(server)?.source === 'api' ? 'operate' : 'admin')
  handleServers(operations, queries, {
    isOperator: (request) => parts.access.allows(request, 'operate'),
    seesArguments,
  })
  handleServerFiles(operations)
  const affected = new AffectedUsers({
    ...views,
    ...volumes,
    rpc: peers.rpc,
    upstreams,
    units: parts.servers.units,
    hasAuthentication: () => parts.access.isEnabled,
  })
  const foresee = async (revision: Revision): Promise<readonly string[]> => (await affected.forecast(revision)).warnings
  handleServerChanges(operations, {
    changes: new RegistryChanges(registry, views.replicas, { authority: parts.trust, foresee, nodes }),
    affected,
    changedEntries: serveChangedEntries({ node: parts.node, rpc: peers.rpc, registry, reloader }),
    queries,
    views,
    readBlob: (blob) => parts.blobs.read(blob),
    seesArguments,
    seesAllTools: (request) => parts.access.allows(request, 'read'),
    userSearch: (server, { request, signal }) =>
      parts.access.allows(request, 'admin')
        ? (tools, before) => usersOfTools(usageSharePorts(parts), { server, tools, before }, signal)
        : undefined,
    hasAuthentication: () => parts.access.isEnabled,
    clock,
  })
  operations.register(serverHeadroom, () => {
    const quorum = quorumFacts(parts)
    return headroomView(registry, nodes(), placements.entries(), {
      hasMajorityWithout: (lost) => hasMajority(quorum, lost),
      isDown: (node) => quorum.members.some(({ id, contact }) => id === node && contact === 'down'),
    })
  })
  reportServers({
    registry,
    placement,
    views: () => queries.views(),
    publish: (kind, data) => events.publish(kind, data),
    metrics: parts.metrics,
  })
}

function isClosed({ node, draining, drainingMembers }: Parts<'drainingMembers' | 'draining'>, other: NodeId): boolean {
  return other === node ? !draining.acceptsCalls : drainingMembers.isClosed(other)
}

function isDraining(
  { node, draining, drainingMembers }: Parts<'drainingMembers' | 'draining'>,
  other: NodeId,
): boolean {
  return other === node ? draining.phase !== 'serving' : drainingMembers.has(other)
}
