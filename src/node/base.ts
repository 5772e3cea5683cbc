/**
 * The first stage of `startServices`: the parts that need only consensus, and that nearly every feature uses. Among
 * them are sessions, access control, events, metrics and the registry of operations.
 */
import { lowestFeatureLevel } from '../model/cluster/feature-level.ts'
import { OperationRegistry } from '../operations/registry.ts'
import { Metrics } from '../std/metrics.ts'
import { makeCallIds } from '../mcp/calls/call-ids.ts'
import { CatchUp } from '../state/catch-up.ts'
import { ClientSessions } from '../features/clients/sessions/client-sessions.ts'
import { ClusterEvents } from '../features/observability/events/cluster-events.ts'
import { DrainingMembers } from '../features/cluster/drain/draining-members.ts'
import { Reloader } from '../features/cluster/reload/reloader.ts'
import { ActiveWork } from '../features/cluster/drain/traffic.ts'
import type { NodeBase, NodeParts } from './parts.ts'
import { ClusterAuthority } from '../features/cluster/enrolment/cluster-authority.ts'
import { enrolmentState } from '../features/cluster/enrolment/state.ts'
import { makeAuthorizer, makeRevocations } from './security/access.ts'
import { ignoreRefusal } from '../mcp/calls/ignore-refusal.ts'
import { startTracing } from './observability/tracing.ts'
import type { NodeOptions } from './node.ts'
import { WaitingCalls } from '../mcp/calls/waiting-calls.ts'
import { growHeapsUnderLoad } from './memory.ts'
import { openNewDisk } from '../features/settings/new-disk.ts'
import { settingsState } from '../features/settings/state.ts'
import { StoredSettings } from '../features/settings/stored-settings.ts'
import { makePeopleDirectory } from './security/people.ts'
import { makeStoredCredentials } from './security/stored-credentials.ts'
import { makeTransit } from './cluster/transit.ts'
import type { SessionShares } from '../features/clients/sessions/session-shares.ts'
import { LoadShedder } from '../api/http/load-shedder.ts'
import { DataOwners } from '../features/user-data-retention/data-owners.ts'
import type { Foundation } from './services.ts'

/** Parts that are made after the base, but that its callbacks need. */
type Later = {
  readonly parts: () => NodeParts
  readonly draining: () => NodeParts['draining']
  readonly sessionShares: () => SessionShares
}

export async function makeBase(foundation: Foundation, options: NodeOptions, later: Later): Promise<NodeBase> {
  const { config, startedAt, clock, random, log, stops, failed, consensus, http } = foundation
  const { version, configSource, authenticate } = options
  const { cluster, catalog } = consensus
  const { node, generation } = consensus.started
  const isLeader = (): boolean => consensus.status().raft?.role === 'leader'
  const sessions = new ClientSessions({
    cluster,
    isLeader,
    sessionsMax: config.mcp.sessionsMax,
    shares: later.sessionShares,
    clock,
    log,
  })
  stops.add('sessions', () => sessions.stop())
  const nextCallId = makeCallIds(node, generation)
  const waiting = new WaitingCalls()
  const traffic = new ActiveWork(clock)
  const drainingMembers = new DrainingMembers(() => cluster.state.drains())
  const operations = new OperationRegistry()
  const newDisk = await openNewDisk(foundation.disk.files, config.node.dataDir, consensus.hadState)
  const storedSettings = new StoredSettings({
    state: cluster.module(settingsState),
    sealer: consensus.sealer,
    allowHosts: config.registry.allowHosts,
  })
  const access = makeAuthorizer(
    { node, config, consensus, cluster, catalog, operations, storedSettings, newDisk, clock, random },
    authenticate !== undefined,
  )
  const catchUp = new CatchUp({
    hasLeader: () => (consensus.status().raft?.leader ?? null) !== null,
    // A new cluster reaches its feature level and has this node's access settings before it reports ready.
    async read(timeoutMs) {
      await cluster.barrier(timeoutMs)
      await cluster.requireLevel(lowestFeatureLevel, 'start', timeoutMs)
      await consensus.levels.reconcile(timeoutMs)
      await ignoreRefusal(later.parts().settings.keepLostFiles())
      await ignoreRefusal(access.policies.publish())
    },
    done() {
      // Any earlier, a node with the right secret may not have replayed the rotation to it.
      if (consensus.sealer.isLocked) log.error('secrets-locked', { error: consensus.sealer.lockedError() })
      later.draining().reconcile()
      options.onCaughtUp?.()
      if (options.ownsProcess === true) growHeapsUnderLoad(foundation)
    },
  })
  const events = new ClusterEvents(() => clock.now())
  stops.add('events', () => events.stop())
  const metrics = new Metrics()
  const transit = makeTransit({ clock, log, metrics })
  const tracer = await startTracing({ ...foundation, node, generation, version, metrics })
  const shedder = new LoadShedder({ defer: setImmediate, clock, load: foundation.load, log })
  http.onConnection(() => shedder.connectionAccepted())
  const people = makePeopleDirectory({ access, cluster, stops, clock, random, log })
  const dataOwners = new DataOwners({ module: (module) => cluster.module(module), policies: access.policies, people })
  return {
    shedder,
    config,
    version,
    node,
    generation,
    startedAt,
    load: foundation.load,
    clock,
    random,
    disk: foundation.disk,
    log,
    programs: foundation.programs,
    fetchJson: foundation.network.fetchJson,
    stops,
    failed,
    consensus,
    cluster,
    catalog,
    isLeader,
    sessions,
    nextCallId,
    waiting,
    traffic,
    transit,
    drainingMembers,
    catchUp,
    events,
    reloader: new Reloader({
      node,
      source: configSource,
      publish: (kind, data) => events.publish(kind, { node, ...data }),
      log,
    }),
    metrics,
    tracer,
    operations,
    access,
    authority: new ClusterAuthority({ state: cluster.module(enrolmentState), sealer: consensus.sealer, clock }),
    storedSettings,
    newDisk,
    people,
    dataOwners,
    revocations: makeRevocations({ access, catchUp, dataOwners, stops, clock, random, log }),
    storedCredentials: makeStoredCredentials({ consensus, cluster, catalog, access, log }),
  }
}
