/**
 * Starts everything above consensus: servers, peers, routing, the gateway, the features and the API. node.ts loads this
 * file once the HTTP port is bound and consensus has started. Read `startServices` for the order.
 */
import { levelOf } from '../model/cluster/feature-level.ts'
import type { IncomingMessage } from 'node:http'
import { pathOf } from '../api/http/http-front.ts'
import type { OperatingError } from '../model/operating-error.ts'
import { ProcessUsage } from '../features/observability/history/process-usage.ts'
import type { HttpListener } from '../api/http/http-listener.ts'
import {
  makeLocalServers,
  type LocalServers,
  type LocalServersOptions,
  type ServerFeatures,
} from '../features/servers/local-servers.ts'
import { openPeerNetwork } from './cluster/peer-network.ts'
import type { NodeBase, NodeNetwork, NodeParts } from './parts.ts'
import { makeBackups } from './cluster/backup.ts'
import { startBlobs } from './cluster/blobs.ts'
import { makeEnrolments } from './cluster/enrolment.ts'
import { wireDraining } from './cluster/draining.ts'
import { checkOwnAddress } from './cluster/own-address.ts'
import { wireRouting } from './servers/routing.ts'
import { wireMembership } from './cluster/membership.ts'
import { wireGateway } from './clients/gateway.ts'
import { wireApi } from './api.ts'
import { startFeatures } from './features.ts'
import { startAccess } from './security/access.ts'
import type { readServerCertificate } from '../config/certificates.ts'
import { watchCertificate } from './security/https.ts'
import { wireSessionSettings, wireSessionShares } from './clients/session-settings.ts'
import { startAudit } from './security/audit.ts'
import { downSinceOf } from './observability/health.ts'
import { startSelfChecks } from './observability/self-checks.ts'
import { startUsage } from './observability/usage.ts'
import { requireConnections } from '../features/servers/require-connections.ts'
import type { NodeOptions, RunningNode } from './node.ts'
import { wireBuiltinServer } from './clients/builtin-server.ts'
import { releaseMemoryWhenIdle } from './memory.ts'
import { wireCredentials } from './security/credentials.ts'
import { wireModernMcp } from './clients/modern-mcp.ts'
import { wirePinning } from './servers/pinning.ts'
import { wireManaged } from './cluster/managed.ts'
import { wireSettings } from './cluster/settings.ts'
import { wireTrust } from './security/trust.ts'
import { wirePackages } from './servers/packages.ts'
import { wireUserData } from './servers/user-data.ts'
import { wireVolumes } from './servers/volumes.ts'
import { wirePeople } from './security/people.ts'
import { wirePolicies } from './security/policies.ts'
import { declarePipelines } from './call-pipeline.ts'
import { makeListingLoader } from './security/stored-credentials.ts'
import { startRecentCalls } from './observability/recent-calls.ts'
import { startHistory } from './observability/history.ts'
import type { Network } from './network.ts'
import { wireStoredLimits } from './cluster/stored-limits.ts'
import { wireConsequences } from './cluster/consequences.ts'
import { wireApiOutages, wireFailingCalls } from './servers/outages.ts'
import { wireApiDocuments } from './servers/api-documents.ts'
import { makeBase } from './base.ts'

export { WebSocketTransport } from '../net/transport/websocket-transport.ts'

/** What runs before the rest of a node is loaded: the bound HTTP listener and consensus. */
export type Foundation = Pick<
  NodeBase,
  'config' | 'startedAt' | 'clock' | 'random' | 'load' | 'disk' | 'log' | 'programs' | 'stops' | 'failed' | 'consensus'
> & {
  readonly network: Network
  readonly http: HttpListener
  readonly httpAddress: Awaited<ReturnType<HttpListener['open']>>
  readonly certificate: ReturnType<typeof readServerCertificate>
  /** Aborted with the node's first fatal error. */
  readonly failure: AbortSignal
  /** The state has diverged, so the listener must keep refusing requests until the node stops. */
  isStateLost(): boolean
  /** Failures that match are no longer reported as fatal. */
  expectFailures(matches: (error: OperatingError) => boolean): void
}

/** How long a stopping node waits for the cluster to record that it is down. */
const withdrawMs = 1000

/**
 * The order matters for two reasons: a part may use only those before it, and parts stop in the reverse order. Where a
 * part needs a later one, it gets a function, which it calls only once that part exists.
 */
export async function startServices(foundation: Foundation, options: NodeOptions): Promise<RunningNode> {
  const { config, clock, log, stops, http, certificate } = foundation
  const { version, model } = options

  // 1. What needs only consensus.
  const base: NodeBase = await makeBase(foundation, options, {
    parts: () => parts,
    draining: () => draining,
    sessionShares: () => sessionShares,
  })
  const { node, generation } = base
  let hasLeft = false
  const draining = wireDraining(base, () => parts, {
    left() {
      hasLeft = true
      options.onLeft()
    },
    http,
  })
  foundation.expectFailures((error) => error.code === 'removed' && draining.removed())

  // 2. This node's servers, and its links to other nodes.
  const servers = makeServers({ ...base, draining }, options.configSource?.file, {
    features: () => features,
    linkedGeneration: (id): number | undefined => peers.linked().find((hello) => hello.node === id)?.generation,
    publisher: () => publisher,
  })
  stops.add('local-servers', () => servers.stop())
  const { upstreams } = servers
  const peers = await openPeers(base, foundation, servers)
  stops.add('peers', () => peers.close())
  const selfChecks = startSelfChecks({ ...base, peers }, options)
  const certificates = certificate && watchCertificate({ ...base, peers }, http, certificate)
  const storedLimits = wireStoredLimits(base, peers.gossip)
  const network: NodeNetwork = {
    ...base,
    draining,
    servers,
    peers,
    selfChecks,
    certificates,
    storedLimits,
    ...startBlobs(base, peers, selfChecks),
  }

  // 3. The routing and recording of calls, and this node's membership.
  const { calls, toolCalls, deduplicator, ownListings, otherNodes, sendReceipts } = wireRouting(network)
  const auditing = startAudit(network)
  const audit = auditing.recorder
  const records = startRecentCalls(network, auditing)
  const countUsage = startUsage(network)
  const processes = new ProcessUsage(base.programs, clock, base.load)
  const membership = wireMembership(network, calls, processes)
  const { publisher } = membership
  stops.add('upstreams', () => upstreams.stop())
  // The leader removes the records of a node that has left the configuration.
  stops.add('publisher', () => publisher.stop(hasLeft ? 0 : withdrawMs))
  await upstreams.start()

  // 4. The gateway for clients, and the features that other features use.
  const listingLoader = makeListingLoader({ ...network, calls, ownListings })
  const gateway = wireGateway({ ...network, listingLoader, ownListings }, calls, (call) =>
    records.unrouted.record(call),
  )
  stops.add('gateway', () => gateway.stop())
  const sessionShares = wireSessionShares({ ...network, gateway })
  const sessionSettings = wireSessionSettings({ ...network, gateway }, sessionShares)
  const history = startHistory(network, processes)
  const policies = wirePolicies({ ...network, calls, listingLoader }, audit)
  const { statefulSet } = config.cluster
  const scaling =
    statefulSet === null
      ? null
      : (await import('./cluster/scaling.ts')).startScaling({ ...network, ...membership }, statefulSet)
  const packages = wirePackages(network)
  const trust = wireTrust({ ...network, policies })
  const { fileInventory, erasures } = wireUserData(network, packages.layers)
  const backups = makeBackups(network)
  const parts: NodeParts = {
    backups,
    fileInventory,
    scaling,
    policies,
    trust,
    consequences: wireConsequences({ ...network, policies, trust, fileInventory }),
    settings: wireSettings({ ...network, policies }, model !== undefined),
    ...network,
    ...membership,
    calls,
    toolCalls,
    listingLoader,
    ownListings,
    model,
    gateway,
    sessionSettings,
    history,
  }

  // 5. The stages of a call, and the remaining features.
  const { limiter, rights, authentication } = startAccess(parts, audit, options.authenticate)
  const { noteAuthors } = wirePeople(parts, () => certificates?.chain ?? null)
  const builtin = wireBuiltinServer(parts)
  const { serveBuiltinTools } = builtin
  const { volumes, stage: storeVolumeChanges } = wireVolumes(parts, packages, erasures)
  const watchManaged = wireManaged(parts)
  declarePipelines(parts, {
    rights,
    audit,
    records,
    limiter,
    deduplicator,
    countUsage,
    sendReceipts,
    serveBuiltinTools,
    storeVolumeChanges,
    recordToolOutcomes: wireFailingCalls(parts),
    noteAuthors,
    watchManaged,
  })
  const features: ServerFeatures = {
    volumes,
    otherNodes,
    packages,
    documents: wireApiDocuments(parts),
    onApiContact: wireApiOutages(parts),
    rootsOf: options.attach?.(parts, http)?.rootsOf,
    hasAuthentication: () => parts.access.isEnabled,
    // Without authentication, a node's file has no users to keep apart, and its servers run as they are written.
    blocksSecrets: (server) =>
      parts.cluster.state.featureLevel >= levelOf.blockedSecrets &&
      (parts.access.isEnabled || parts.servers.registry.own(server) === undefined),
    ...wireCredentials(parts),
    rights,
    toolPins: wirePinning(parts),
    ...wireModernMcp(parts),
  }
  await checkOwnAddress(parts, foundation.network, http)
  await startFeatures(parts)
  parts.blobsRegistered()
  builtin.publish()
  stops.add('calls', () => calls.stop())
  stops.add('draining', () => draining.close())

  // 6. Requests from clients.
  await beginServing(parts, authentication, foundation, options)
  const { addresses } = peers
  log.info('node-started', { node, generation, version, addresses })
  return {
    id: node,
    urls: { http: `${http.scheme}://${addresses.http}`, mcp: `${http.scheme}://${addresses.http}/mcp` },
    get isBusy() {
      return draining.isBusy
    },
    reload: () => parts.reloader.reload(),
    drain: () => scaling?.leaveIfSurplus().then(() => draining.stop()) ?? draining.stop(),
    stop: () => stops.run(),
  }
}

function makeServers(
  base: NodeBase & Pick<NodeNetwork, 'draining'>,
  configFile: string | undefined,
  later: Pick<LocalServersOptions, 'features' | 'linkedGeneration' | 'publisher'>,
): LocalServers {
  const { node, generation, version, config, consensus, cluster, sessions, traffic, transit, draining, events } = base
  const { clock, random, log } = base
  return makeLocalServers(node, {
    ...later,
    config,
    generation,
    version,
    cluster,
    sessions,
    traffic,
    transit,
    programs: base.programs,
    revocations: base.revocations,
    clock,
    random,
    log,
    configFile,
    clusterId: () => consensus.status().clusterId,
    acceptsCalls: () => draining.acceptsCalls,
    awaitsSessions: () => draining.acceptsCalls && !draining.isStopping,
    publishEvent: (kind, data) => events.publish(kind, data),
    sealer: consensus.sealer,
    credentials: base.storedCredentials.named,
  })
}

async function openPeers(base: NodeBase, foundation: Foundation, here: LocalServers): Promise<NodeNetwork['peers']> {
  const { config, version, consensus, waiting, traffic, transit, clock, random, log, failed } = base
  const peers = await openPeerNetwork({
    config,
    version,
    consensus,
    here,
    enrolments: makeEnrolments(base, {
      mayVote: (member): boolean => peers.voting.mayVote(member),
      isDown: (member): boolean => downSinceOf({ ...base, peers }, member) !== null,
      canConnect: foundation.network.canConnect,
    }),
    waiting,
    traffic,
    transit,
    http: foundation.httpAddress,
    network: foundation.network,
    clock,
    random,
    log,
    failed,
  })
  return peers
}

async function beginServing(
  parts: NodeParts,
  authentication: Parameters<typeof wireApi>[1],
  foundation: Foundation,
  { stopAsked, ownsProcess }: NodeOptions,
): Promise<void> {
  const { config, consensus, draining, catchUp } = parts
  consensus.onStatus(() => draining.reconcile())
  consensus.onNews(() => draining.reconcile())
  consensus.onStatus(() => void catchUp.check())
  const front = wireApi(parts, authentication)
  const isMcp = ({ url }: IncomingMessage): boolean => parts.gateway.serves(pathOf(url))
  // A drain request and the leader may have become known before we subscribed.
  draining.reconcile()
  void catchUp.check()
  if (config.orchestration.failFast.connect) {
    const { failure } = foundation
    // A fatal error ends the wait and takes precedence over its result.
    await requireConnections(parts, AbortSignal.any([stopAsked, failure])).finally(() => failure.throwIfAborted())
  }
  // Until the stored state is loaded, the node would deny keys, tools and members that it has on disk.
  void consensus.regained.then(() => foundation.isStateLost() || foundation.http.serve(front, isMcp))
  if (ownsProcess === true) releaseMemoryWhenIdle(parts)
}
