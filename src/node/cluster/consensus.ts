import type { Clock } from '../../std/clock.ts'
import { assert } from '../../std/assert.ts'
import type { Random } from '../../std/random.ts'
import { parseAddress } from '../../model/addresses.ts'
import type { Address } from '../../model/addresses.ts'
import type { NodeId, ProposalId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Config } from '../../config/schema.ts'
import type {
  ConsensusEvents,
  ConsensusOptions,
  ConsensusStarted,
  ConsensusStatus,
} from '../../cluster/consensus/consensus.ts'
import { newCounters } from '../../cluster/consensus/status-report.ts'
import type { Log } from '../../std/log/log.ts'
import type { Index } from '../../cluster/raft/entry.ts'
import { CatalogSource } from '../../features/servers/registry/catalog-source.ts'
import { Cluster } from '../../features/cluster-state/cluster.ts'
import { refuseUnfinished } from '../../features/cluster/membership/joining/data-dir.ts'
import { withProofOfCopy } from '../../features/cluster/membership/joining/second-process.ts'
import { historiesState } from '../../features/cluster/membership/histories/state.ts'
import { Leadership } from '../../features/cluster/leadership/leadership.ts'
import { Snapshots } from '../../state/snapshots.ts'
import { StateChecks } from '../../state/state-checks.ts'
import { parseSecrets, secretList } from '../../net/identity/secret.ts'
import { keyringState } from '../../state/machine/keyring.ts'
import { Sealer } from '../../state/sealer.ts'
import { encodeSnapshot } from '../../features/cluster-state/snapshot.ts'
import { FeatureLevels } from '../../features/cluster/upgrades/feature-levels.ts'
import { HeldSecrets } from '../../features/cluster/secret-rotation/held-secrets.ts'
import type { Files } from '../../std/os/files.ts'

/**
 * Connects the consensus thread to the replicated state: starts the thread, applies the entries that it commits,
 * supplies the snapshots that it requests, and keeps its latest status.
 */
export type ConsensusHandle = {
  readonly started: ConsensusStarted
  readonly cluster: Cluster
  readonly levels: FeatureLevels
  readonly secrets: HeldSecrets
  readonly sealer: Sealer
  readonly catalog: CatalogSource
  readonly leadership: Leadership
  readonly snapshots: Snapshots
  readonly checks: StateChecks
  /** Resolves when the state is at least as new as before the restart. Never resolves if no state can be trusted. */
  readonly regained: Promise<void>
  /** Whether this node started with committed state on its disk. */
  readonly hadState: boolean
  status(): ConsensusStatus
  /** Called when a leader is known again, and after each change to the catalog or members. */
  onNews(listener: () => void): void
  /** Called with each new status. */
  onStatus(listener: () => void): void
  stop(): Promise<void>
}

export async function openConsensus(options: ConsensusHandleOptions): Promise<ConsensusHandle> {
  const { config, version, clock, random, log, failed } = options
  // During startup, messages from consensus are handled at once, and messages to it wait.
  const starting = Promise.withResolvers<ConsensusStarted>()
  let started: ConsensusStarted | null = null
  let status = startingStatus
  let hadLink = false
  let proposals = 0
  const regained = Promise.withResolvers<void>()
  let hasRegained = false
  /** The commit index known before the restart. Unknown until consensus has started. */
  let hadIndex: Index = Infinity
  const newsListeners: (() => void)[] = []
  const statusListeners: (() => void)[] = []
  const news = (): void => tell(newsListeners)
  const running = (): ConsensusStarted => {
    assert(started !== null, 'nothing is proposed before consensus has started')
    return started
  }

  const cluster: Cluster = new Cluster({
    reachLevel: (...required) => levels.require(...required),
    submit: (id, content) => running().consensus.propose(id, content),
    requestReadIndex: (id) => running().consensus.read(id),
    applied(index) {
      started?.consensus.applied(index)
      // Node.js reports each further resolution of a promise as an event, which every commit would pay for.
      if (hasRegained || index < hadIndex) return
      hasRegained = true
      regained.resolve()
    },
    nextId: () => `${running().node}.${running().generation}.${(proposals += 1)}` as ProposalId,
    failed,
    clock,
    log,
  })
  const lose = (why: OperatingError): void => {
    cluster.end(why)
    options.lost(why)
  }
  const snapshots = new Snapshots({
    settled: () => cluster.settled(),
    capture: () => cluster.capture(),
    encode: encodeSnapshot,
    position: () => cluster.position,
    save: (snapshot) => void starting.promise.then(({ consensus }) => consensus.saveSnapshot(snapshot)),
    damaged(why) {
      lose(why)
      failed(why)
    },
    clock,
    log,
  })
  const catalog = new CatalogSource(cluster.state, { naming: config.mcp.naming, log, clock })
  catalog.onChanged(news)
  cluster.watch((change) => {
    if (change.catalog) catalog.changed()
    if (change.members) news()
  })

  const { cluster: settings, node, consensus } = config
  await refuseUnfinished(options.files, node.dataDir)
  const { maxVoters: votersMax, ...timing } = consensus
  assert(settings.secret !== null, 'a node knows its cluster and the secret before it starts')
  const secrets = await HeldSecrets.load(options.files, node.dataDir, settings.secret)
  await secrets.discardCopyOf(settings.secret)
  if (settings.secretFile !== null && !secretList(secrets.texts).includes(settings.secret))
    log.warn('secret-outdated', { file: settings.secretFile, advice: 'replace it with the rotated cluster secret' })
  started = await options.startConsensus(
    {
      nodeId: node.id,
      dataDir: node.dataDir,
      clusterName: settings.name,
      ...secrets.texts,
      listen: listenAddress(config.listen.raft),
      advertiseRaft: config.advertise.raft,
      bootstrapExpect: settings.statefulSet === null ? settings.bootstrapExpect : null,
      awaitsAdmission: settings.statefulSet !== null,
      awaitsRecordedStarts: true,
      ...timing,
      votersMax,
      defersPromotion: true,
      usesRelays: settings.relay,
      version,
    },
    {
      restore: (snapshot) => cluster.restore(snapshot),
      committed: (entries) => cluster.committed(entries),
      refused: (id, why) => cluster.refused(id, why),
      readable: (id, index) => cluster.readable(id, index),
      readRefused: (id) => cluster.readRefused(id),
      snapshotWanted: () => snapshots.request(),
      status(next) {
        const newLeader = next.raft !== null && next.raft.leader !== null && next.raft.leader !== status.raft?.leader
        status = next
        if (next.raft !== null) cluster.observeLeadership(next.raft)
        hadLink ||= next.reached.length > 0
        if (newLeader) news()
        tell(statusListeners)
      },
      log: (level, event, fields) => log[level](event, fields),
      failed: (error) => failed(started ? withProofOfCopy(error, { ...started, raft: status.raft, hadLink }) : error),
    },
  )
  starting.resolve(started)
  const { consensus: thread } = started
  hadIndex = status.raft?.commitIndex ?? 0
  if (cluster.state.appliedIndex >= hadIndex) regained.resolve()
  thread.applied(cluster.state.appliedIndex)
  void regained.promise.then(() => passRecordedStarts(cluster, thread))
  const levels = new FeatureLevels({ self: started.node, heldAt: settings.featureLevelMax, cluster, log })
  thread.requireLevel(levels.current)
  levels.onRaised((level) => {
    thread.requireLevel(level)
    if (cluster.state.appliedIndex <= hadIndex) return
    log.info('feature-level-raised', { featureLevel: level })
    // Release 0.1.0 skips unknown commands but refuses a newer snapshot, which keeps it off an upgraded data directory.
    if (hadIndex > 0) snapshots.request()
  })
  const leadership = new Leadership({
    node: started.node,
    electionTimeoutMs: consensus.electionTimeoutMs,
    raft: () => status.raft,
    state: cluster.state,
    transferLeadership: (to) => thread.transfer(to),
    clock,
  })
  const checks = new StateChecks({
    node: started.node,
    raft: () => status.raft,
    state: cluster.state,
    propose: (...proposal) => cluster.propose(...proposal),
    diverged: (why) => lose(new OperatingError('state-diverged', why)),
    markForDeletion: (why) => thread.markForDeletion(why),
    clock,
    random,
    log,
  })
  cluster.watch((change) => {
    if (change.checks) checks.trigger()
  })
  statusListeners.push(
    () => leadership.changed(),
    () => checks.trigger(),
  )
  secrets.onChange(() => thread.setSecrets?.(secrets.texts))
  return {
    started,
    levels,
    secrets,
    sealer: new Sealer(cluster.module(keyringState), () => secretList(parseSecrets(secrets.texts))),
    cluster,
    catalog,
    leadership,
    snapshots,
    checks,
    regained: regained.promise,
    hadState: hadIndex > 0,
    status: () => status,
    onNews: (listener) => newsListeners.push(listener),
    onStatus: (listener) => statusListeners.push(listener),
    async stop() {
      checks.stop()
      leadership.stop()
      catalog.stop()
      cluster.stop()
      await snapshots.stop()
      await thread.stop()
    },
  }
}

/** Consensus takes part in elections once it has these, so the state must be as new as before the restart. */
function passRecordedStarts(cluster: Cluster, thread: ConsensusStarted['consensus']): void {
  const histories = cluster.module(historiesState)
  const pass = (): void =>
    thread.setRecordedStarts(new Map(histories.tables.starts.entries().map(([node, start]) => [node as NodeId, start])))
  histories.watch(pass)
  pass()
}

function tell(listeners: readonly (() => void)[]): void {
  for (const listener of listeners) listener()
}

export type ConsensusHandleOptions = {
  readonly config: Config
  readonly version: string
  /** Implemented by cluster/consensus/thread.ts. */
  readonly startConsensus: (options: ConsensusOptions, events: ConsensusEvents) => Promise<ConsensusStarted>
  readonly files: Files
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
  /** The node's state must no longer be served, and the node is about to fail. */
  readonly lost: (why: OperatingError) => void
  readonly failed: (error: OperatingError) => void
}

/** A `listen.*` value, which the configuration's schema has checked. */
export function listenAddress(text: string): Address {
  const address = parseAddress(text)
  assert(address !== undefined, () => `a loaded configuration has addresses, not ${text}`)
  return address
}

/** Used until consensus reports its first status. */
const startingStatus: ConsensusStatus = {
  clusterId: null,
  promised: null,
  raft: null,
  waitingFor: 'consensus is starting',
  connected: [],
  reached: [],
  brokenLinks: [],
  failingAddresses: [],
  committedMembers: [],
  otherHistories: [],
  quarantine: null,
  isDiskFull: false,
  time: null,
  counters: { ...newCounters(), loopDelayMs: 0, oldestWriteMs: 0, syncP99Ms: 0, diskFreeBytes: null },
}
