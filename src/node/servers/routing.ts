import { Dispatch } from '../../mcp/calls/dispatch.ts'
import { headroomOf } from '../../mcp/routing/headroom.ts'
import { Router, type ReplicaState } from '../../mcp/routing/router.ts'
import { hasUserVolumes } from '../../model/server/volume.ts'
import type { ServerName } from '../../model/ids.ts'
import { routingPolicies } from '../../model/server/routing-policy.ts'
import { callsOtherHost } from '../../model/server/other-host.ts'
import { sharingOf } from '../../model/server/sharing.ts'
import { distancesToRecord } from '../../features/clients/sessions/distances.ts'
import { gossipedAmounts } from '../../features/cluster/node-reports/capacity.ts'
import { drainingKey } from '../../features/cluster/drain/draining-members.ts'
import { View } from '../../mcp/routing/view.ts'
import { ToolCalls } from '../../features/clients/tools/tool-calls.ts'
import { awaitedStarts } from '../../features/servers/routing/awaited-starts.ts'
import { breakerPublisher } from '../../features/servers/routing/breaker-gossip.ts'
import { handleRouting } from '../../features/servers/routing/handlers.ts'
import { healthEvents, type ServerReplicaState } from '../../features/servers/routing/health-events.ts'
import { registerRoutingMetrics } from '../../features/servers/routing/metrics.ts'
import { reachOtherNodes } from '../../features/servers/bindings/other-nodes.ts'
import { sendReceipts } from '../../features/servers/bindings/receipts.ts'
import { failOverSubscriptions } from '../../features/servers/bindings/subscription-failover.ts'
import { awaitsTurn } from '../../features/servers/registry/during-update.ts'
import type { Receive } from '../../mcp/calls/stages.ts'
import type { OtherNodes } from '../../replica/mover.ts'
import type { Stage } from '../../std/stage.ts'
import { wireDeduplicator } from '../clients/deduplicator.ts'
import { missingNameLookup } from '../clients/missing-names.ts'
import type { NodeParts, Parts } from '../parts.ts'
import type { Deduplicator } from '../../features/clients/idempotency/deduplicator.ts'
import { apisState } from '../../features/servers/apis/state.ts'
import { policiesWithReads } from '../../features/servers/apis/read-only.ts'
import { OwnListings } from '../../features/clients/listings/own-listings.ts'
import { forwardable, inboundOf } from '../../features/security/identity/inbound.ts'

/** Builds the path from a call to the replica that serves it. */
export function wireRouting(
  parts: Parts<
    | 'access'
    | 'blobs'
    | 'cluster'
    | 'consensus'
    | 'catalog'
    | 'isLeader'
    | 'sessions'
    | 'storedLimits'
    | 'nextCallId'
    | 'waiting'
    | 'traffic'
    | 'drainingMembers'
    | 'events'
    | 'metrics'
    | 'operations'
    | 'storedCredentials'
    | 'draining'
    | 'servers'
    | 'peers'
    | 'selfChecks'
  >,
): Pick<NodeParts, 'calls' | 'toolCalls' | 'ownListings'> & {
  deduplicator: Deduplicator
  otherNodes: OtherNodes
  sendReceipts: Stage<Receive>
} {
  const { node, cluster, catalog, peers, servers, draining, drainingMembers } = parts
  const { sessions, principals, processes } = servers.bindings
  const { config, events, random, isLeader, nextCallId, stops, clock, log } = parts
  const view = new View({
    self: node,
    state: cluster.state,
    reachable: (other) => peers.reachable(other),
    unresponsive: (other) => peers.responsiveness.isUnresponsive(other),
    draining: (other) => (other === node ? draining.phase !== 'serving' : drainingMembers.has(other)),
    closed: (other) => (other === node ? !draining.acceptsCalls : drainingMembers.isClosed(other)),
    servesSessions: (other) => (other === node ? draining.servesSessions : drainingMembers.servesSessions(other)),
    keepsUsers(server, other) {
      if (!(other === node ? draining.keepsUsers : drainingMembers.keepsUsers(other))) return false
      const policy = servers.policyOf(server)
      return policy !== undefined && sharingOf(policy).keepsUserState
    },
    leaving: servers.isLeaving,
    cannotStore: (server, other) =>
      hasUserVolumes(servers.policyOf(server)) && parts.selfChecks.isFailing(other, 'disk'),
    outdated: (server, other) => awaitsTurn(servers.registry.entries.get(server), other),
    liveness(other) {
      const found = peers.gossip.members().find((known) => known.node === other)?.status
      return found === 'alive' || found === 'suspect' ? found : null
    },
  })
  const publishBreaker = breakerPublisher(peers.gossip, () => clock.now())
  const setsStrategy = (): boolean => servers.registry.config.orchestration.loadBalancing.strategy !== null
  parts.sessions.recordDistancesWith(() =>
    setsStrategy() ? undefined : distancesToRecord(cluster.state.members(), peers.distances),
  )
  const router: Router = new Router({
    view,
    policyOf: routingPolicies(policiesWithReads(servers.registry, cluster.module(apisState)), config.orchestration),
    capacityOf: (other) => gossipedAmounts(peers.gossip.published(other).state),
    headroomOf: (other) => headroomOf(peers.gossip.published(other).gauges),
    distanceTo: (other) => peers.distances.to(other),
    setsStrategy,
    callsOtherHost: (server) => callsOtherHost(servers.upstreams.definition(server)),
    // For a URL server, workflow runs avoid a node that is not allowed to vote, such as a laptop. That costs nothing,
    // because all replicas of a URL reach the same service.
    isUnfitForRuns: (other, { isStdio }) =>
      parts.selfChecks.isFailing(other, 'disk') || (!isStdio && !peers.voting.isKnownToVote(other)),
    breakerChanged(server, replica, breaker) {
      log[breaker === 'open' ? 'warn' : 'info']('breaker-changed', { server, replica, breaker })
      events.publish('server-breaker', { server, node: replica, breaker })
      const { recoveryTimeoutMs } = router.of(server).policy.circuitBreaker
      publishBreaker(server, replica, breaker === 'open' ? clock.now() + recoveryTimeoutMs : 0)
      healthChanged([server])
    },
    random,
  })
  const deduplicator = wireDeduplicator(parts, router)
  const calls = new Dispatch({
    waiting: parts.waiting,
    view,
    router,
    random,
    here: servers.resumableCalls,
    peers: peers.calls,
    hurryStart: awaitedStarts({
      view,
      distances: peers.distances,
      startTurns: servers.connections.pool.startTurns,
      upstreams: servers.upstreams,
      rpc: peers.rpc,
      clock,
    }),
    linkWaitMs: (other) => peers.pinWaitMs(other),
    sessions,
    principals,
    clock,
    log,
  })
  const healthChanged = wireReporting(parts, calls, deduplicator.counters)

  const { registry, upstreams: replicas } = servers
  const otherNodes = reachOtherNodes({
    view,
    isStopping: () => draining.isStopping,
    pins: principals,
    registry,
    replicas,
    rpc: peers.rpc,
    peers: () => peers.linked().map(({ node }) => node),
    clock,
    log,
  })
  stops.add('subscription-failover', failOverSubscriptions({ state: cluster.state, view, sessions, isLeader, clock }))

  const ownListings = new OwnListings({
    catalog: () => catalog.current(),
    visible: (context) => parts.access.catalog(context),
    policyOf: servers.policyOf,
    sessions,
    principals,
    headersOf(context, names) {
      const inbound = inboundOf(context)
      return inbound && forwardable(inbound, names)
    },
    rpc: peers.rpc,
    upstreams: servers.upstreams,
    calls,
    nextCallId,
    clock,
  })
  parts.storedCredentials.listings.include(ownListings)
  const lookUp = missingNameLookup({ ...parts, calls })
  const toolCalls = new ToolCalls({
    calls,
    catalog: (context) => parts.storedCredentials.listings.catalogOf(context),
    async catchUp(name, limits, context) {
      await lookUp({ scope: catalog.current().all, list: 'tools', name }, limits)
      await Promise.all([parts.sessions.catchUp(), ownListings.load(context, { list: 'tools' })])
    },
    nextCallId,
  })
  return {
    calls,
    toolCalls,
    deduplicator,
    ownListings,
    otherNodes,
    sendReceipts: sendReceipts({ processes, view, rpc: peers.rpc }),
  }
}

/** Wires operations, metrics and events. Returns the function to call when a replica's health may have changed. */
function wireReporting(
  parts: Parts<'cluster' | 'catalog' | 'events' | 'metrics' | 'operations' | 'servers' | 'peers'>,
  calls: Dispatch,
  deduplication: Readonly<Record<string, number>>,
): ReturnType<typeof healthEvents> {
  const { node, cluster, catalog, peers, operations, events, metrics, clock } = parts
  const { admission, upstreams } = parts.servers
  const { router } = calls
  const servers = (): ServerName[] => [...cluster.state.replicasByServer().keys()].sort() as ServerName[]
  const statesOf = (server: ServerName): readonly ReplicaState[] => router.of(server).states(clock.monotonic())
  const states = (): ServerReplicaState[] =>
    servers().flatMap((server) => statesOf(server).map((state) => ({ server, ...state })))
  handleRouting(operations, {
    self: parts.node,
    router,
    distances: peers.distances,
    rpc: peers.rpc,
    clock,
    members: () => cluster.state.members().map((member) => member.node),
    usage: () => admission.usage(),
    endpoints: (server) => upstreams.endpoints(server),
  })
  registerRoutingMetrics(metrics, {
    states,
    usage: () => admission.usage(),
    calls: () => calls.counters,
    deduplication,
  })
  upstreams.onEndpoint((server, { index, health, breaker, reason }) =>
    events.publish('endpoint-health', { server, node, endpoint: index, health, breaker, reason }),
  )
  const healthChanged = healthEvents({ servers, statesOf, publish: (kind, data) => events.publish(kind, data) })
  const changedServers = cluster.state.followReplicas()
  catalog.onChanged(() => healthChanged(changedServers()))
  cluster.watch(({ members }) => members && healthChanged())
  peers.onLinked(() => healthChanged())
  peers.gossip.onMember(() => healthChanged())
  peers.gossip.onChange(({ key }) => key.startsWith(drainingKey) && healthChanged())
  return healthChanged
}
