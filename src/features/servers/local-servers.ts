/**
 * Builds everything that a node needs to run MCP servers and to execute calls on them. It has two halves:
 *
 * - Which servers run. `registry` has their definitions, `runner` chooses those that belong on this node, and
 *   `upstreams` starts and stops their replicas.
 * - How a call reaches one. It arrives at `serve`. `resumableCalls` keeps its answer in case the caller's link breaks.
 *   It then passes the stages of node/call-pipeline.ts, such as `admission`, which queues it while the server is busy.
 *
 * Some of these parts need each other, so they refer to those that are made later through functions.
 */
import type { Clock } from '../../std/clock.ts'
import type { Random } from '../../std/random.ts'
import type { ServerName, SessionId } from '../../model/ids.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import type { PolicyLookup } from '../../model/server/server-policy.ts'
import type { LinkSource } from '../../mcp/upstream/connection/link.ts'
import { routingPolicies } from '../../model/server/routing-policy.ts'
import { declaredAmounts, declaredUnits } from '../cluster/node-reports/capacity.ts'
import { NamedUnits } from '../../mcp/calls/named-units.ts'
import { Admission } from '../../mcp/calls/admission.ts'
import { ResumableCalls } from '../../mcp/calls/resumable-calls.ts'
import { NotificationQueues } from '../../mcp/calls/notification-queues.ts'
import { CallMeasurements } from '../../mcp/calls/call-measurements.ts'
import { Serve } from '../../mcp/calls/serve.ts'
import type { Config } from '../../config/schema.ts'
import type { ModuleHandle } from '../../state/module-handle.ts'
import type { Sealer } from '../../state/sealer.ts'
import { sharedLookup } from '../../std/os/shared-lookup.ts'
import { packagesState } from './registry/state/packages.ts'
import { leavingReplicas } from './placement/leaving-replicas.ts'
import { Runner, type RunnerOptions } from './placement/runner.ts'
import { placementState } from './placement/state.ts'
import type { RegistryCredentials } from './registry/credentials-port.ts'
import { guardedLookup } from './registry/guarded-lookup.ts'
import type { Publisher } from './registry/publisher.ts'
import { guardRemedy } from './registry/guard-remedy.ts'
import { Registry } from './registry/registry.ts'
import type { ReplicaIndex } from '../../model/server/replica-table.ts'
import { registryState } from './registry/state/registry.ts'
import type { Log } from '../../std/log/log.ts'
import type { ServeCalls } from '../../mcp/forwarding/inbound-calls.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { Programs } from '../../mcp/upstream/programs.ts'
import { Upstreams } from '../../mcp/upstream/upstreams.ts'
import type { Providers } from '../../replica/replica.ts'
import { LocalReplicas } from '../../replica/local-replicas.ts'
import type { ClientSessions } from '../clients/sessions/client-sessions.ts'
import type { Cluster } from '../cluster-state/cluster.ts'
import type { ActiveWork } from '../cluster/drain/traffic.ts'
import { SuspendedCalls } from '../../mcp/upstream/eras/suspended-calls.ts'
import type { Execute } from '../../mcp/calls/stages.ts'
import { InvariantError } from '../../std/assert.ts'
import { compose, type Stage } from '../../std/stage.ts'
import type { Revocations } from '../../model/identity/caller.ts'
import { makeBindings, type BindingStores } from './bindings/bindings.ts'
import { NodeSandboxHost } from './registry/sandbox-host.ts'
import type { SessionServers } from '../../mcp/calls/session-servers.ts'
import type { Transit } from '../../net/flow/transit.ts'
import type { RegistryDocuments } from './registry/api-document.ts'
import { isEventStream } from '../../mcp/calls/event-streams.ts'

export type LocalServers = {
  /** The replicas on this node. */
  readonly upstreams: LocalReplicas
  readonly registry: Registry
  /** Records which node has the process of each session or user. */
  readonly bindings: BindingStores
  readonly placement: ModuleHandle<typeof placementState>
  readonly runner: Runner
  /** The replicas in the whole cluster. */
  readonly replicas: ReplicaIndex
  readonly policyOf: PolicyLookup
  /** By server, the paths that its sandbox on this node could not protect. */
  readonly missingSandboxPaths: () => ReadonlyMap<string, readonly string[]>
  readonly sandboxHost: NodeSandboxHost
  readonly connections: Pick<Upstreams, 'programs' | 'limits' | 'pool' | 'serverRequests'>
  /** Whether the replica on that node takes no new sessions, and only finishes those that it has. */
  readonly isLeaving: (server: string, node: string) => boolean
  /**
   * Adds or replaces a server on this node alone. With `links`, it runs in this process and `server.link` is ignored.
   */
  mount(server: ConfiguredServer, links?: LinkSource): void
  unmount(server: ServerName): Promise<void>
  /** Servers that only one session sees. A program that embeds the node adds them. */
  readonly ofSessions: Map<SessionId, SessionServers>
  /** Hands out named devices, such as GPUs. Undefined if `node.capacity` names none. */
  readonly units: NamedUnits | undefined
  readonly admission: Admission
  /** Calls that wait for their client to answer a server's question. */
  readonly suspended: SuspendedCalls
  readonly resumableCalls: ResumableCalls
  readonly notificationQueues: NotificationQueues
  /** Ends the calls and connections of these sessions on this node, and discards their answers and notifications. */
  releaseSessions(ids: readonly SessionId[]): void
  /** Calls from other nodes. */
  readonly serve: ServeCalls
  /** The number of forwarded calls that are running here. */
  readonly servedActive: () => number
  readonly measurements: CallMeasurements
  /** Installs the stages that every attempt passes before it reaches a server. */
  executeAfter(stages: readonly Stage<Execute>[]): void
  /** Stops the runner, and discards what is kept for clients. The replicas are stopped separately. */
  stop(): void
}

/** What the node's other features give to its servers. */
export type ServerFeatures = Required<Omit<Providers, 'units' | 'sandboxHost' | 'processes'>> & {
  readonly documents: RegistryDocuments
}

export type LocalServersOptions = {
  readonly config: Config
  readonly configFile: string | undefined
  readonly clusterId: () => string | null
  readonly generation: number
  readonly version: string
  readonly cluster: Pick<Cluster, 'watch' | 'module' | 'state'>
  readonly programs: Programs
  readonly transit: Transit
  readonly sealer: Sealer
  readonly credentials: RegistryCredentials
  readonly sessions: ClientSessions
  readonly revocations: Revocations
  readonly traffic: ActiveWork
  /** Whether this node still accepts forwarded calls. */
  readonly acceptsCalls: () => boolean
  readonly awaitsSessions: RunnerOptions['awaitsSessions']
  readonly publishEvent: (kind: string, data: Readonly<Record<string, unknown>>) => void
  /** Called only once the runner has started. */
  readonly features: () => ServerFeatures
  /** Called only after the node has started. */
  readonly publisher: () => Pick<Publisher, 'setReplica' | 'trigger'>
  /** The generation of a linked peer. Called only after the node has started. */
  readonly linkedGeneration: (node: string) => number | undefined
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

export function makeLocalServers(node: Replica['node'], options: LocalServersOptions): LocalServers {
  const { config, generation, version, cluster, sessions, traffic, acceptsCalls, publisher, clock, random, log } =
    options

  // The definitions of servers.
  const sandboxHost = new NodeSandboxHost({
    ...options,
    registry: (): Registry => registry,
    members: () => cluster.state.members(),
  })
  const registry = new Registry({
    node,
    random,
    config,
    state: cluster.module(registryState),
    packages: cluster.module(packagesState),
    env: options.programs.env,
    sealer: options.sealer,
    credentials: options.credentials,
    documents: () => options.features().documents,
    sandboxProblem: () => sandboxHost.support().problem,
    sandboxLimitations: () => sandboxHost.support().bubblewrap?.limitations ?? [],
    remedyFor: (violation, paths) =>
      guardRemedy(violation, paths, {
        config,
        configFile: options.configFile,
        sandboxProblem: registry.sandboxProblem,
      }),
  })
  const placement = cluster.module(placementState)
  const replicas = (): ReturnType<ReplicaIndex> => cluster.state.replicasByServer()

  // The replicas on this node, with their processes and connections.
  const notificationQueues = new NotificationQueues({ epoch: generation, clock })
  const { programs } = options
  programs.resources.protect({ reserveBytes: config.consensus.reserveBytes, processMemory: config.node.processMemory })
  const connections = new Upstreams({
    node,
    generation,
    sessions,
    programs,
    clusterId: options.clusterId,
    transit: options.transit,
    processMemory: config.node.processMemory,
    log,
    clock,
    random,
    version,
  })
  const upstreams: LocalReplicas = new LocalReplicas({
    node,
    upstreams: connections,
    providers: (): Required<Providers> => ({
      ...options.features(),
      units,
      sandboxHost,
      processes,
    }),
    notifySession: (session, notification) => notificationQueues.put(session, notification),
    onStatus(server, status) {
      const running = upstreams.definition(server)
      const policy = running ? { ...running, transport: running.link.kind } : registry.entries.get(server)?.policy
      if (policy === undefined) return
      const { priority, whenUnavailable, groups } = policy
      const transport = policy.transport === 'http' ? 'http' : 'stdio'
      publisher().setReplica({ node, generation, server, transport, priority, whenUnavailable, groups, ...status })
    },
    onReplacementFailed: (server, reason) => options.publishEvent('rollout-failed', { server, node, reason }),
    log,
    clock,
    random,
  })
  const policyOf: PolicyLookup = (name) => registry.entries.get(name)?.policy
  const bindings = makeBindings({ ...options, node, registry, policyOf })
  const { processes } = bindings

  // The choice of the servers that run here.
  const unitNames = declaredUnits(config.node.capacity)
  const units: NamedUnits | undefined =
    unitNames &&
    new NamedUnits({
      units: unitNames,
      reservedBy: (server) => upstreams.get(server as ServerName)?.state.current?.spec.units,
      hasLeftovers: () => connections.hasLeftovers(),
      onChange: () => admission.policiesChanged(),
    })
  const runner = new Runner({
    node,
    labels: { ...config.node.labels, node },
    registry,
    placement,
    upstreams,
    replicas,
    changedServers: cluster.state.followReplicas(),
    units,
    guardedLookup: guardedLookup(sharedLookup),
    awaitsSessions: options.awaitsSessions,
    changed() {
      publisher().trigger()
      admission.policiesChanged()
    },
    clock,
    random,
    log,
  })

  // The path of a call. `executor.call` is filled in by `executeAfter`, once the stages of all features exist.
  const admission: Admission = new Admission({
    node,
    policyOf: routingPolicies((name) => upstreams.definition(name), config.orchestration),
    capacity: declaredAmounts(config.node.capacity),
    units,
    clock,
  })
  const executor: { call: Execute } = {
    call: () => Promise.reject(new InvariantError('the pipeline is declared before a server starts')),
  }
  const suspended = new SuspendedCalls({
    node,
    respond: (id, answer) => connections.serverRequests.respond(id, answer),
    dismiss: (id, error) => connections.serverRequests.dismiss(id, error),
    redirect: (id) => connections.serverRequests.redirect(id),
    clock,
    random,
    unattended: traffic,
  })
  const resumableCalls = new ResumableCalls({ node, upstreams: executor, clock, log, unattended: traffic })
  const releaseSessions = (ids: readonly SessionId[]): void => {
    resumableCalls.sessionsEnded(ids)
    notificationQueues.sessionsEnded(ids)
    upstreams.sessionsEnded(ids)
  }
  sessions.onEnded(releaseSessions)
  cluster.watch(({ sessionsPinned }) => {
    for (const pin of sessionsPinned) upstreams.pinned(pin)
  })
  const serve = new Serve({ here: resumableCalls, runs: (server) => upstreams.has(server), takes: acceptsCalls })
  return {
    upstreams,
    registry,
    bindings,
    placement,
    runner,
    replicas,
    policyOf,
    missingSandboxPaths: () => sandboxHost.missingPaths,
    sandboxHost,
    connections,
    isLeaving: leavingReplicas({ registry, placement, members: () => cluster.state.members() }),
    mount: (server, links) => registry.mount(server, links),
    unmount(name) {
      registry.unmount(name)
      return upstreams.get(name)?.stopped() ?? Promise.resolve()
    },
    ofSessions: new Map(),
    units,
    admission,
    suspended,
    resumableCalls,
    notificationQueues,
    releaseSessions,
    serve: {
      call: (call, caller) =>
        isEventStream(call) ? serve.call(call, caller) : traffic.during(() => serve.call(call, caller)),
      resume: (ref, caller) => traffic.during(() => serve.resume(ref, caller)),
    },
    servedActive: () => serve.counters.active,
    measurements: new CallMeasurements(clock),
    executeAfter(stages) {
      executor.call = compose(stages, (call, listener, cancelled) => upstreams.call(call, listener, cancelled))
    },
    stop() {
      runner.stop()
      sandboxHost.stop()
      processes.stop()
      suspended.stop()
      resumableCalls.stop()
      notificationQueues.stop()
    },
  }
}
