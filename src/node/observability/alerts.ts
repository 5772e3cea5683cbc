/** Wires alerts into a node: what each rule observes, and which node posts to the webhook. */
import path from 'node:path'
import type { AlertsConfig } from '../../config/sections/alerts.ts'
import { Alerts } from '../../features/observability/alerts/alerts.ts'
import {
  callsFailing,
  highLatency,
  linksDown,
  nodeOverloaded,
  nodesDown,
  noQuorum,
  processesEvicted,
  processesStopped,
  resourcesExhausted,
  serversGrowing,
  ServerOutages,
} from '../../features/observability/alerts/core/rules.ts'
import type { ResourceObservation } from '../../features/observability/alerts/core/rules.ts'
import { clockSkews } from '../../features/observability/alerts/core/clock-skew.ts'
import { dataAtRisk } from '../../features/observability/alerts/core/data-at-risk.ts'
import type { WorkflowProblems } from '../../features/observability/alerts/core/workflow-problems.ts'
import { StuckRuns } from '../../features/observability/alerts/core/stuck-runs.ts'
import type { Condition } from '../../features/observability/alerts/core/tracker.ts'
import type { Alert } from '../../features/observability/alerts/operations.ts'
import { SharedConditions } from '../../features/observability/alerts/shared-conditions.ts'
import type { Webhook } from '../../features/observability/alerts/webhook.ts'
import type { Usage } from '../../features/observability/history/process-usage.ts'
import { pendingApprovals } from '../../features/security/approvals/core/notifications.ts'
import { certificateWarnings, expiringCertificates } from '../../features/security/tls/expiry.ts'
import { failingServers, troubledServers } from '../../features/servers/management/views.ts'
import {
  userVolumeConditions,
  volumesFailing,
  volumesFull,
} from '../../features/observability/alerts/core/full-volumes.ts'
import { volumesState } from '../../features/servers/volumes/state.ts'
import { userVolumesViews } from '../../features/servers/volumes/per-user/views.ts'
import { sharedVolumeView } from '../../features/servers/volumes/views.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import type { NodeId } from '../../model/ids.ts'
import { downSinceOf } from './health.ts'
import { memberIds } from './history.ts'
import { memberCertificates, watchClientCertificates } from '../security/https.ts'
import type { Parts } from '../parts.ts'
import { dashboardUrlOf } from '../public-url.ts'
import { unappliedFiles } from '../cluster/reload.ts'
import { serverViewParts, storedVolumes } from '../servers/servers.ts'
import { slowDisk } from '../../features/observability/alerts/core/slow-disk.ts'
import { WaitingApprovals } from '../../features/workflows/views/waiting-approvals.ts'

export function startAlerts(
  parts: Parts<
    | 'consensus'
    | 'cluster'
    | 'catalog'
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
    | 'history'
    | 'policies'
    | 'shedder'
    | 'missingCopies'
    | 'settings'
    | 'backups'
    | 'catchUp'
  >,
): Alerts {
  const { recorder, processes } = parts.history
  const { node, config, cluster, peers, events, metrics, stops, clock } = parts
  const settings = (): AlertsConfig & { readonly webhook: Webhook } => {
    const { value, guard } = parts.settings.local.get('alerts')
    return guard === undefined ? value : { ...value, webhook: { ...value.webhook, guard } }
  }
  const canSend = (): boolean => settings().enabled && settings().webhook.url !== null
  if (canSend()) peers.gossip.setState(senderKey, 'true')
  parts.settings.local.onChanged('alerts', () => peers.gossip.setState(senderKey, String(canSend())))
  watchClientCertificates(parts)
  const shared = new SharedConditions(peers.rpc, clock)
  const stuckRuns = new StuckRuns(cluster.module(workflowState).tables)
  const workflowProblems = lazyWorkflowProblems(parts)
  const waitingSteps = new WaitingApprovals(cluster.module(workflowState).tables)
  const outages = new ServerOutages()
  const views = serverViewParts(parts)
  const { volumes } = cluster.module(volumesState).tables
  const volumeViews = (): Parameters<typeof volumesFull>[0] =>
    volumes
      .entries()
      .map(([name, record]) => [name, sharedVolumeView(record, views.registry.entries.get(name)?.policy)])
  const { userVolumes } = storedVolumes(parts)
  const limits = parts.load.limits()
  const isOtherSender = (id: NodeId): boolean =>
    peers.reachable(id) && peers.gossip.published(id).state.get(senderKey) === 'true'
  const stateConditions = (open: readonly Alert[]): Condition[] => {
    const { rules } = settings()
    const down = new Set(open.filter(({ rule }) => rule === 'server_down').map(({ subject }) => subject))
    return [
      ...outages.conditions(troubledServers(views), down),
      ...callsFailing(failingServers(views)),
      ...volumesFull(volumeViews(), rules.volume_full.thresholdPercent),
      ...volumesFailing(volumeViews()),
      ...userVolumeConditions(
        userVolumesViews(userVolumes, views.registry.entries),
        rules.volume_full.thresholdPercent,
      ),
      ...stuckRuns.conditions(clock.now(), rules.run_stuck.thresholdMs),
      ...stuckRuns.failedCompensations(),
      ...pendingApprovals(parts.policies.approvals.all, waitingSteps.all(), dashboardUrlOf(parts)).map((each) => ({
        rule: 'approval_pending' as const,
        ...each,
      })),
      ...workflowProblems(clock.now(), rules, open),
    ]
  }

  const alerts = new Alerts({
    ...parts,
    files: parts.disk.files,
    file: path.join(config.node.dataDir, 'alerts.json'),
    sender: { cluster: config.cluster.name, node },
    settings,
    metrics,
    isCaughtUp: () => parts.catchUp.isDone,
    publish: (kind, alert) => events.publish(kind, alert),
    // Not the leader: there may be none, or it may have no webhook.
    isSender: () => canSend() && memberIds(parts).find((id) => id === node || isOtherSender(id)) === node,
    warnings: ({ certificate_expiring: rule }) =>
      certificateWarnings(memberCertificates(parts), { ...rule, now: clock.now() }),
    observe(open) {
      const { rules, intervalMs } = settings()
      const { pool, programs } = parts.servers.connections
      const { incidents } = programs.resources
      const evictedSince = clock.monotonic() - rules.processes_evicted.windowMs
      // The conditions of this node itself. `shared.exchange` tells the other nodes of them.
      const own = [
        ...highLatency(node, recorder.recentCalls(rules.high_latency.windowMs), rules.high_latency),
        ...resourcesExhausted(node, observeResources(parts, processes.total, limits), rules.resource_exhaustion),
        ...processesEvicted(node, pool, evictedSince),
        ...processesStopped(node, incidents.stops, evictedSince),
        ...serversGrowing(node, incidents.warningsAt(clock.monotonic())),
        ...nodeOverloaded(node, parts.shedder.lastShed, clock.monotonic() - rules.node_overloaded.windowMs),
        ...slowDisk({
          node,
          dataDir: config.node.dataDir,
          electionTimeoutMs: config.consensus.electionTimeoutMs,
          counters: parts.consensus.status().counters,
        }),
        ...parts.backups.conditions(),
      ]
      const others = memberIds(parts).filter((id) => id !== node && peers.reachable(id))
      return [
        ...membershipConditions(parts),
        ...expiringCertificates(memberCertificates(parts), { ...rules.certificate_expiring, now: clock.now() }),
        ...unappliedFiles(parts).map(({ node: subject, message }) => ({
          rule: 'reload_failed' as const,
          subject,
          message,
        })),
        // Until it has caught up, a node's state is from before its restart, and those problems may be over.
        ...(parts.catchUp.isDone ? stateConditions(open) : []),
        ...shared.exchange(own, others, intervalMs),
        ...own,
      ]
    },
  })
  stops.add('alerts', () => alerts.stop())
  return alerts
}

const senderKey = 'alerts.webhook'

/** The rules load with the first workflow. */
function lazyWorkflowProblems({ cluster, log }: Parts<'cluster'>): WorkflowProblems['conditions'] {
  const { tables } = cluster.module(workflowState)
  let problems: WorkflowProblems | undefined
  return (...observed) => {
    if (problems === undefined && tables.workflows.size > 0)
      import('../../features/observability/alerts/core/workflow-problems.ts').then(
        (module) => (problems ??= new module.WorkflowProblems(tables)),
        (error: unknown) => log.error('alert-evaluation-failed', { error }),
      )
    return problems?.conditions(...observed) ?? []
  }
}

function membershipConditions(parts: Parts<'consensus' | 'cluster' | 'peers' | 'missingCopies'>): Condition[] {
  const { node, config, consensus, cluster, peers } = parts
  const { raft, time } = consensus.status()
  const voters = raft?.configuration.voters ?? []
  const reachable = (id: NodeId): boolean => id === node || peers.reachable(id)
  const drains = cluster.state.drains()
  return [
    ...noQuorum({
      cluster: config.cluster.name,
      node,
      hasLeader: raft !== null && raft.leader !== null,
      voters: voters.length,
      reachableVoters: voters.filter(reachable).length,
    }),
    ...nodesDown(
      node,
      memberIds(parts).map((id) => ({
        id,
        isReachable: reachable(id),
        isDrained: drains.has(id),
        downSince: downSinceOf(parts, id),
      })),
    ),
    ...linksDown(peers.linkReports.problems()),
    ...clockSkews(time?.skews ?? []),
    ...dataAtRisk(parts.missingCopies.ofAllMembers().map((each) => ({ ...each, isDrained: drains.has(each.node) }))),
  ]
}

function observeResources(
  { config, consensus, servers, load }: Parts<'consensus' | 'servers'>,
  used: Usage,
  machine: Usage,
): ResourceObservation {
  const { counters, isDiskFull } = consensus.status()
  const { cpu, memory } = config.node.capacity
  return {
    ...servers.admission.usage(),
    measured: {
      cpu: { used: used.cores, limit: Math.min(cpu ?? Infinity, machine.cores) },
      memory: { used: used.bytes, limit: Math.min(memory ?? Infinity, machine.bytes) },
      heap: load.heap(),
    },
    diskFreeBytes: counters.diskFreeBytes,
    isDiskFull,
  }
}
