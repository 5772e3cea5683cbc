/** Starts the workflow runtime on a node's parts. */
import { V7Generator } from 'uuidv7'
import { RunStarts } from '../../features/security/policies/run-starts.ts'
import { historyOf, versionsSince } from '../../features/servers/registry/state/versions.ts'
import type { RuntimeOptions } from '../../features/workflows/runtime/options.ts'
import { makeTools } from '../../features/workflows/executor/tools.ts'
import { turnMarkFiles } from '../../features/workflows/runtime/turn-marks.ts'
import { StepDirectories } from '../../features/workflows/runtime/files/directory.ts'
import { startServices, type WorkflowServices } from '../../features/workflows/service/index.ts'
import { answersAlike, hasConnectionPerUser } from '../../features/workflows/secret-hiding/private-values.ts'
import type { RunAccess } from '../../features/workflows/service/runs.ts'
import { runOwnerKey } from '../../mcp/upstream/server/owners.ts'
import { callerKeys } from '../../model/identity/caller.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import type { ServerPolicy } from '../../model/server/server-policy.ts'
import { hasSandboxPerPrincipal } from '../../model/server/step-directory.ts'
import { hasFullDisk } from '../observability/self-checks.ts'
import type { Parts } from '../parts.ts'
import { runBoundsOf } from '../security/run-bounds.ts'
import { serverSecrets } from '../security/server-secrets.ts'
import { exposeWorkflows } from './workflow-tools.ts'
import { RunSpans } from '../../features/observability/tracing/run-spans.ts'
import { wireInspector } from './workflow-inspector.ts'
import type { Trust } from '../../features/security/trust/trust.ts'
import { workflowApply } from '../../features/workflows/api/operations.ts'
import { publicUrlOf } from '../public-url.ts'
import { startableWorkflows, type ListStartable } from '../../features/workflows/service/startable.ts'
import { masksAlike, stillMasks, unmaskedValuesOf } from '../../features/servers/apis/unmasked-values.ts'

export type WorkflowEngine = {
  readonly services: WorkflowServices
  readonly starts: RunStarts
  readonly listStartable: ListStartable
  readonly stop: () => void
}

export function startWorkflowEngine(
  parts: Parts<
    | 'blobs'
    | 'consensus'
    | 'cluster'
    | 'catalog'
    | 'storedCredentials'
    | 'storedLimits'
    | 'isLeader'
    | 'listingLoader'
    | 'nextCallId'
    | 'traffic'
    | 'drainingMembers'
    | 'tracer'
    | 'operations'
    | 'access'
    | 'draining'
    | 'servers'
    | 'peers'
    | 'selfChecks'
    | 'calls'
    | 'policies'
    | 'model'
    | 'settings'
  >,
  given: Pick<RuntimeOptions, 'state' | 'committed' | 'askModel'>,
  trust: Trust,
): WorkflowEngine {
  const { node, generation, config, cluster, consensus, peers, servers, calls, nextCallId } = parts
  const { draining, drainingMembers, traffic, isLeader, clock, log } = parts
  const membership = {
    self: { node, generation },
    members: () => cluster.state.members(),
    voters: () => consensus.status().raft?.configuration.voters ?? [],
    isReachable: (other: NodeId) => other === node || peers.reachable(other),
    responsiveness: peers.responsiveness,
    distances: peers.distances,
    isDraining: (other: NodeId) => (other === node ? draining.phase !== 'serving' : drainingMembers.has(other)),
    hasFullDisk: (other: NodeId) => hasFullDisk(parts, other),
    mayVote: (other: NodeId) => peers.voting.isKnownToVote(other),
    refusesSteps: (other: NodeId) =>
      other === node
        ? draining.isStopping || !draining.acceptsCalls
        : drainingMembers.has(other) && (!drainingMembers.servesSessions(other) || drainingMembers.isClosed(other)),
  }
  const tools = makeTools({
    ...membership,
    catalog: (context) => parts.storedCredentials.listings.catalogOf(context),
    registered: () => servers.registry.entries,
    maskedValues: {
      unmaskedValues: (maskedBy) => unmaskedValuesOf(servers.registry.entries, maskedBy),
      masksAlike: (one, other) => masksAlike(servers.registry.entries, one, other),
      stillMasks: (server, setting) => stillMasks(servers.registry, server, setting),
    },
    admission: servers.admission,
    upstreams: servers.upstreams,
    isRemote: (server) => servers.policyOf(server)?.transport === 'http',
    statePolicyOf: (server) => servers.policyOf(server as ServerName),
    isWorkflowServer: (server) => exposed.isServer(server),
    calls,
    nextCallId,
    clock,
  })
  const access: RunAccess = (principal, permission) => parts.access.allows({ principal }, permission)
  const spans = new RunSpans(parts)
  const starts = new RunStarts({
    declared: parts.policies.declared,
    catalog: () => parts.catalog.current(),
    hasUncollected: (tool) => parts.policies.approvals.hasUncollected(tool),
    async validate(workflow, inputs, { request, timeoutMs }) {
      const { pacer, definitions } = services.runtime
      await given.state.barrier(timeoutMs)
      await pacer.run(() => definitions.prepareRun(workflow, inputs, request))
    },
    start: (...start) => services.runs.start(...start),
    validateOneOff: ({ definition, inputs }, { request }) =>
      services.planner.validate(definition, inputs ?? {}, request),
    execute: ({ definition, inputs }, context) => services.planner.execute(definition, inputs ?? {}, context),
    onDecision: parts.policies.onDecision,
    calls,
    nextCallId,
  })
  const policiesSince = (server: ServerName, time: number): ServerPolicy[] | undefined => {
    const entry = servers.registry.entries.get(server)
    if (entry?.source !== 'api') return entry && [entry.policy]
    const versions = versionsSince(historyOf(servers.registry.state.tables, server), time)
    return versions?.map(({ registration }) => registration.policy)
  }
  const runIds = new V7Generator({ nextUint32: () => parts.random.bytes(4).readUInt32LE() })
  const options: RuntimeOptions = {
    ...given,
    ...membership,
    tools,
    rpc: peers.rpc,
    blobs: parts.blobs,
    sealer: consensus.sealer,
    publicUrl: () => publicUrlOf(parts),
    stepDirectories: new StepDirectories(parts.disk.files, config.node.dataDir, (name, caller) => {
      const server = servers.upstreams.definition(name as ServerName)
      return server !== undefined && hasSandboxPerPrincipal(server) ? callerKeys.stepFiles(caller) : null
    }),
    turnMarks: turnMarkFiles(parts.disk.files, config.node.dataDir),
    retention: { ...config.workflows, idempotencyTtlMs: config.orchestration.idempotencyTtlMs },
    storedLimits: parts.storedLimits,
    contextOf: (spec, task) => spans.contextOf(spec, task),
    committed(spec, update) {
      given.committed(spec, update)
      spans.committed(spec, update)
    },
    awaitsApproval: (run, task) => parts.policies.approvals.isStepPending(run, task),
    mayEdit: (workflow, caller) =>
      parts.access.allows(caller, 'admin') ||
      (parts.access.mayInvoke(caller, workflowApply) && trust.refusalOfWorkflow(workflow, caller) === null),
    mayOperate: (caller) => parts.access.allows(caller, 'operate'),
    bounds: runBoundsOf(parts),
    endSession: ({ id, context }) => servers.bindings.processes.end(runOwnerKey(context, id)),
    answersAlike: (server, since = Infinity) => answersAlike((name) => policiesSince(name, since), server),
    hasConnectionPerUser: (server) =>
      hasConnectionPerUser(server, (name) => ({
        policy: servers.policyOf(name),
        replicas: [...(servers.replicas().get(name)?.values() ?? [])],
      })),
    serverSecrets: (server, principal) => serverSecrets(parts, server, principal),
    admitStart: (...start) => starts.admit(...start),
    newRunId: () => runIds.generateOrResetCore(Math.floor(clock.now()), 10_000).toString(),
    defer: (work) => void setImmediate(work),
    traffic,
    isLeader,
    clock,
    random: parts.random,
    log,
  }
  const services: WorkflowServices = startServices(options, access, wireInspector(parts))
  const exposed = exposeWorkflows(parts, services)
  let wasLeader = isLeader()
  consensus.onStatus(() => {
    if (isLeader() !== wasLeader) services.runtime.leadershipChanged()
    wasLeader = isLeader()
  })
  return {
    services,
    starts,
    listStartable: startableWorkflows(services, {
      isToolForbidden: (tool, caller) => parts.access.isForbiddenName(caller, 'tools', tool),
      isAlwaysDenied: (workflow, caller) => starts.isAlwaysDenied(workflow, caller),
    }),
    stop() {
      exposed.stop()
      services.runtime.stop()
    },
  }
}
