import type { Configuration } from '../raft/configuration.ts'
import type { RaftStatus } from '../raft/effects.ts'
import type { Index } from '../raft/entry.ts'
import type { ProposalContent } from '../raft/messages.ts'
import { isVoter, memberIdsOf } from '../raft/quorum.ts'
import type { StoredNode } from '../storage/log-store.ts'
import type { PeerHello, Transport } from '../../net/transport/transport.ts'
import { formatAddress } from '../../model/addresses.ts'
import type { ClusterId, NodeId, ProposalId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { SnapshotMessage } from './snapshot-codec.ts'
import { admitPeer } from './admission.ts'
import type { Consensus, ConsensusEvents, ConsensusOptions } from './consensus.ts'
import { refuseReplaced } from './directory-check.ts'
import { DiskSpace } from './disk-space.ts'
import { BootstrapDriver } from './bootstrap-driver.ts'
import { historyClaim, HistoryCheck, refuseOtherHistory } from './history-check.ts'
import type { RecordedStarts } from './start-check.ts'
import { SuccessorWait } from './successor-wait.ts'
import * as limits from './limits.ts'
import { LogWriter } from './log-writer.ts'
import { PeerLinks } from './peer-links.ts'
import type { ConsensusPorts } from './ports.ts'
import { ClusterTime } from './cluster-time.ts'
import { QuarantineReport } from './quarantine-report.ts'
import { RaftDriver } from './raft-driver.ts'
import type { Recovered } from './recovery.ts'
import { Denials, Removals } from './removals.ts'
import { StallWatch } from './stall-watch.ts'
import { StatusReport, newCounters } from './status-report.ts'
import { Ticker } from './ticker.ts'
import { refuseOutdated, supportedFeatureLevel } from '../../model/cluster/feature-level.ts'

/**
 * Wires up consensus for one node: bootstrap until there is a log, then Raft, over one store and one transport. After a
 * failed write, an invariant violation or a fatal refusal, it sends nothing more and tells the node to stop (R10 in
 * raft/raft.ts).
 */
export class ConsensusLoop implements Consensus {
  readonly #options: ConsensusOptions
  readonly #events: ConsensusEvents
  readonly #ports: ConsensusPorts
  readonly #stored: StoredNode
  readonly #counters = newCounters()
  readonly #transport: Transport
  readonly #links: PeerLinks
  readonly #writer: LogWriter
  readonly #ticker: Ticker
  readonly #time: ClusterTime
  readonly #report: StatusReport
  readonly #bootstrap: BootstrapDriver
  readonly #successorWait: SuccessorWait
  readonly #removals: Removals
  readonly #denials: Denials
  readonly #disk: DiskSpace
  readonly #stalls: StallWatch
  readonly #quarantine: QuarantineReport
  readonly #histories: HistoryCheck
  #recordedStarts: RecordedStarts | null = null
  #raft: RaftDriver | undefined
  #raftStatus: RaftStatus | null = null
  #raftAddress: string
  #committedMembers: readonly NodeId[] = []
  #ticks = 0
  #featureLevel = 1
  #renewsGeneration = false
  #stopping: Promise<void> | undefined
  #markingForDeletion: Promise<void> | undefined
  /** Set once, by `stop` or a failure. Nothing is sent, written or emitted afterwards. */
  #ending: Promise<void> | undefined

  constructor(parts: {
    options: ConsensusOptions
    events: ConsensusEvents
    ports: ConsensusPorts
    stored: StoredNode
    recovered: Recovered
  }) {
    const { options, events, ports, stored, recovered } = parts
    const { clock, afterIo, store } = ports
    const self = stored.nodeId
    this.#options = options
    this.#events = events
    this.#ports = ports
    this.#stored = stored
    this.#raftAddress = options.advertiseRaft ?? formatAddress(options.listen)
    const { awaitsAdmission = false } = options
    this.#denials = new Denials((error) => this.#fail(error), awaitsAdmission)
    this.#writer = new LogWriter({
      pausedMs: () => this.#ticker.pausedMs,
      store,
      clock,
      counters: this.#counters,
      durable: (persists) => this.#raft?.durable(persists),
      failed: (error) => this.#fail(error),
    })
    const log = events.log.bind(events)
    this.#disk = new DiskSpace({
      clock,
      freeBytes: ports.freeBytes,
      reserveBytes: options.reserveBytes,
      changed: () => this.#guard(() => this.#diskChanged()),
      log,
    })
    this.#stalls = new StallWatch({
      oldestMs: () => this.#writer.oldestMs,
      limitMs: options.electionTimeoutMs / 2,
      counters: this.#counters,
      log,
    })
    this.#quarantine = new QuarantineReport({ store, isRecovering: recovered.hardState.isRecovering, log })
    this.#histories = new HistoryCheck({
      clock,
      electionTimeoutMs: options.electionTimeoutMs,
      status: () => this.#raft?.status ?? null,
      isOtherProcess: ({ node, boot }) =>
        node === self || this.#links.hellos().some((linked) => linked.node === node && linked.boot !== boot),
      diverged: (index) => this.#raft?.step({ kind: 'diverged', index }),
      changed: () => this.#report.changed(),
      failed: (error) => this.#fail(error),
      log,
    })
    this.#bootstrap = new BootstrapDriver({
      stored,
      recovered,
      bootstrapExpect: options.bootstrapExpect,
      awaitsAdmission,
      newClusterId: ports.newClusterId,
      writer: this.#writer,
      send: (to, message) => {
        if (this.#ending === undefined) this.#links.sendBootstrap(to, message)
      },
      startRaft: (from) => this.#startRaft(from),
      hasLog: () => this.#configuration() !== null,
      changed: () => this.#report.changed(),
      log,
    })
    this.#transport = ports.makeTransport({
      hello: () => this.#hello(),
      admit: (hello) => refuseOutdated(hello, this.#featureLevel) ?? this.#admit(hello),
      checkHistory: (hello) => this.#checkHistory(hello),
      relayPolicy: {
        isEnabled: options.usesRelays === true,
        members: () => this.#committedMembers,
        addressOf: (member) => (this.#needsLinkTo(member) ? this.#links.addressOf(member) : undefined),
      },
      frameRejected: () => void (this.#counters.framesRejected += 1),
    })
    this.#links = new PeerLinks(this.#transport, {
      self,
      clock,
      heartbeatMs: options.heartbeatMs,
      counters: this.#counters,
      log,
      opened: (peer, lane) => this.#guard(() => this.#laneOpened(peer, lane)),
      closed: (peer, lane) => this.#guard(() => this.#laneClosed(peer, lane)),
      message: (message) => this.#guard(() => this.#raft?.step({ kind: 'message', message })),
      gone: (peer) => this.#guard(() => this.#raft?.step({ kind: 'peer-gone', peer })),
      snapshotMessage: (from, message) => this.#guard(() => this.#receiveSnapshot(from, message)),
      bootstrapMessage: (from, message) => this.#guard(() => this.#bootstrap.step({ kind: 'message', from, message })),
      clockReading: (from, systemNow) => this.#guard(() => this.#time.received(from, systemNow)),
      watermarks: (from, message) => this.#guard(() => this.#raft?.rollbacks.received(from, message)),
      recordedStart: (start) => this.#guard(() => this.#raft?.starts.received(start)),
      otherHistory: (peer) => this.metOtherHistory(peer),
      denied: (...denial) => this.#guard(() => this.#denied(...denial)),
      fatal: (error) => (awaitsAdmission && error.code === 'wiped-node' ? undefined : this.#fail(error)),
    })
    this.#time = new ClusterTime({
      self,
      clock,
      voters: () => this.#configuration()?.voters ?? null,
      linked: () => this.#links.reached(),
      send: (to, systemNow) => this.#links.sendClock(to, systemNow),
      jumped: () => {
        this.#raft?.step({ kind: 'time-corrected', now: this.#time.now() })
        this.#report.changed()
      },
    })
    this.#removals = new Removals({ disconnect: (peer) => this.#transport.disconnect(peer), log })
    const tickMs = options.heartbeatMs / limits.heartbeatTicks
    this.#ticker = new Ticker({ clock, afterIo, tickMs, tick: () => this.#guard(() => this.#tick()) })
    this.#report = new StatusReport({ clock, push: () => this.#guard(() => this.#pushStatus()) })
    const successorWaitMs = Math.min(options.electionTimeoutMs * limits.successorWaitShare, limits.successorWaitMsMax)
    this.#successorWait = new SuccessorWait({ clock, timeoutMs: successorWaitMs })
  }

  /** Resolves to the listener's advertised address. */
  async start(): Promise<string> {
    try {
      const bound = await this.#transport.open(this.#links)
      this.#raftAddress = this.#options.advertiseRaft ?? formatAddress(bound)
    } catch (error) {
      await this.#transport.close()
      throw error
    }
    this.#guard(() => {
      this.#quarantine.start()
      this.#bootstrap.start()
      this.#ticker.start()
      this.#disk.start()
      this.#report.start()
    })
    return this.#raftAddress
  }

  propose(id: ProposalId, content: ProposalContent): void {
    this.#counters.proposals += 1
    if (this.#ending === undefined && this.#raft !== undefined) return this.#raft.step({ kind: 'propose', id, content })
    this.#counters.refusals += 1
    return this.#events.refused(id, 'no-leader')
  }

  read(id: number): void {
    const mayRead = this.#ending === undefined && !this.#histories.isDisputed
    if (mayRead && this.#raft !== undefined) this.#raft.step({ kind: 'read', id })
    else this.#events.readRefused(id)
  }

  transfer(to: NodeId | null): void {
    this.#raft?.step({ kind: 'transfer', to })
  }

  applied(index: Index): void {
    this.#raft?.step({ kind: 'applied', index })
  }

  saveSnapshot(snapshot: { readonly index: Index; readonly bytes: Uint8Array }): void {
    this.#guard(() => this.#raft?.snapshots.save(snapshot))
  }

  markForDeletion(why: string): void {
    this.#guard(() => {
      this.#markingForDeletion ??= this.#markForDeletion(why)
    })
  }

  renewGeneration(): void {
    this.#renewsGeneration = true
  }

  setRecordedStarts(starts: RecordedStarts): void {
    this.#recordedStarts = starts
    this.#guard(() => this.#raft?.setRecordedStarts(starts))
  }

  metOtherHistory(peer: PeerHello): void {
    this.#guard(() => this.#histories.met(peer))
  }

  requireLevel(level: number): void {
    this.#featureLevel = level
    this.#guard(() => this.#dropRefused())
  }

  setFounders(founders: readonly NodeId[] | null): void {
    this.#guard(() => this.#bootstrap.step({ kind: 'founders', founders }))
  }

  learnPeer(node: NodeId, raftAddress: string): void {
    this.#guard(() => this.#links.learn(node, raftAddress))
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#leave()
    return this.#stopping
  }

  // Input

  #laneOpened(peer: PeerHello, lane: string): void {
    this.#report.changed()
    const { node, clusterId, promised } = peer
    this.#denials.admitted(node)
    this.#histories.linked(node)
    if (lane === 'ctl') this.#time.peerConnected(node)
    if (lane === 'ctl') this.#raft?.rollbacks.peerConnected(node)
    if (lane === 'ctl') this.#raft?.starts.peerConnected(peer)
    if (lane === 'ctl') this.#bootstrap.step({ kind: 'peer-opened', peer: node, clusterId, promised })
    if (lane === 'ctl') this.#raft?.step({ kind: 'peer-connected' })
    if (lane === 'bulk') this.#raft?.snapshots.laneOpened(node)
    // Lanes to two clusters may have opened before this node joined one of them.
    const own = this.#configuration()?.clusterId ?? this.#bootstrap.joined
    if (own !== null) this.#links.disconnect((hello) => hello.clusterId !== null && hello.clusterId !== own)
    this.#dropRefused()
  }

  /** Links stay open while the feature level, the members and the log change. */
  #dropRefused(): void {
    const own = this.#raftStatus
    this.#links.disconnect(
      (hello) =>
        (refuseOutdated(hello, this.#featureLevel) ?? refuseReplaced(hello, own) ?? refuseOtherHistory(hello, own)) !==
        null,
    )
  }

  #laneClosed(peer: NodeId, lane: string): void {
    this.#report.changed()
    if (lane === 'ctl') this.#bootstrap.step({ kind: 'peer-closed', peer })
    // Snapshot transfers handle the loss of their lane themselves.
    if (lane !== 'bulk') this.#raft?.step({ kind: 'unreachable', peer })
  }

  #denied(peer: NodeId, clusterId: ClusterId | null, isReplaced: boolean): void {
    this.#denials.denied(peer, isReplaced)
    if (clusterId !== null) this.#bootstrap.step({ kind: 'denied', peer, clusterId })
  }

  #receiveSnapshot(from: NodeId, message: SnapshotMessage): void {
    const { transfer } = message
    if (this.#raft !== undefined) this.#raft.snapshots.received(from, message)
    else if (message.kind === 'snapshot-offer')
      this.#links.sendSnapshot(from, { kind: 'snapshot-refuse', transfer, why: 'this node has not joined yet' })
  }

  #tick(): void {
    this.#ticks += 1
    this.#writer.writeHints()
    this.#time.tick()
    this.#raft?.step({ kind: 'tick', now: this.#time.now() })
    this.#raft?.snapshots.tick()
    this.#stalls.tick()
    if (this.#ticks % limits.bootstrapResendTicks === 0) this.#bootstrap.step({ kind: 'tick' })
  }

  #diskChanged(): void {
    this.#raft?.diskChanged()
    this.#report.changed()
  }

  /**
   * Stops as after a failed write. Peers are unaffected, because all they received came from the log, not the state.
   */
  async #markForDeletion(why: string): Promise<void> {
    const { nodeId } = this.#stored
    const error = new OperatingError(
      'state-diverged',
      `node ${nodeId} has diverged from the cluster: ${why}: restart it to fetch the log and state from its peers; its old data is kept for inspection`,
    )
    try {
      await this.#ports.store.markForDeletion(why)
      this.#fail(error)
    } catch (cause) {
      this.#fail(cause)
    }
  }

  #raftChanged(status: RaftStatus): void {
    const before = this.#raftStatus
    this.#raftStatus = status
    const { role, term, leader } = status
    if (term > (before?.term ?? term) && (role === 'candidate' || role === 'leader')) this.#counters.elections += 1
    if (before?.role !== role || before.leader !== leader) this.#events.log('info', 'raft-role', { role, term, leader })
    this.#successorWait.raftChanged(status)
    this.#stalls.raftChanged(before, status)
    this.#quarantine.raftChanged(status)
    this.#histories.raftChanged(status)
    this.#raft?.rollbacks.raftChanged(status)
    this.#committedMembers = memberIdsOf(status.committedConfiguration ?? status.configuration)
    this.#transport.relays?.review()
    this.#removals.raftChanged(status)
    this.#dropRefused()
    this.#denials.raftChanged(status)
    this.#bootstrap.updateWaitingFor()
    if (before?.leader !== leader) this.#report.leaderChanged()
    else this.#report.changed()
  }

  #startRaft(recovered: Recovered): void {
    if (recovered.hardState.isRecovering) this.#quarantine.joins()
    this.#raft = new RaftDriver({
      id: this.#stored.nodeId,
      directory: this.#stored.directory,
      generation: this.#stored.generation,
      featureLevel: () => this.#featureLevel,
      settings: this.#options,
      recovered,
      ports: this.#ports,
      links: this.#links,
      writer: this.#writer,
      ticker: this.#ticker,
      disk: this.#disk,
      counters: this.#counters,
      events: this.#events,
      changed: (status) => this.#raftChanged(status),
      rolledBack: (why) => this.#quarantine.rolledBack(why),
      needsGeneration: (error) => {
        this.renewGeneration()
        this.#fail(error)
      },
      advanced: () => this.#report.advanced(),
      guard: (run) => this.#guard(run),
      isEnding: () => this.#ending !== undefined,
      failed: (error) => this.#fail(error),
    })
    if (this.#recordedStarts !== null) this.#raft.setRecordedStarts(this.#recordedStarts)
    this.#raft.start()
  }

  // Status and identity

  /** Null while this node has no log. */
  #configuration(): Configuration | null {
    const newest = this.#raftStatus?.configuration ?? this.#bootstrap.formed
    return newest === null || newest.voters.length === 0 ? null : newest
  }

  /** Learners do not talk to each other. */
  #needsLinkTo(member: NodeId): boolean {
    const configuration = this.#configuration()
    return configuration !== null && [this.#stored.nodeId, member].some((node) => isVoter(configuration, node))
  }

  #hello(): PeerHello {
    const { clusterName, version } = this.#options
    const raft = this.#raft?.status ?? null
    return {
      node: this.#stored.nodeId,
      generation: this.#stored.generation,
      boot: this.#ports.boot,
      clusterName,
      clusterId: this.#configuration()?.clusterId ?? null,
      // A node whose log is lost or not yet received is still bound, which distinguishes it from a wiped node.
      promised: this.#bootstrap.promised ?? this.#bootstrap.joined,
      // The main thread owns and advertises the other listeners.
      addresses: { http: '', peer: '', raft: this.#raftAddress },
      version,
      featureLevel: supportedFeatureLevel,
      directory: this.#stored.directory,
      commitIndex: raft?.commitIndex ?? 0,
      history: historyClaim(raft),
    }
  }

  #admit(hello: PeerHello): OperatingError | null {
    const { clusterName, bootstrapExpect, awaitsAdmission } = this.#options
    return admitPeer({
      hello,
      configuration: this.#configuration(),
      known: this.#raft?.status ?? null,
      joined: this.#bootstrap.joined,
      neverBootstraps: bootstrapExpect === null && awaitsAdmission !== true,
      leader: this.#raftStatus?.leader ?? null,
      isCommitted: this.#raftStatus?.isConfigurationCommitted ?? true,
      clusterName,
    })
  }

  #checkHistory(hello: PeerHello): OperatingError | null {
    const refusal = refuseOtherHistory(hello, this.#raft?.status ?? null)
    if (refusal !== null) this.metOtherHistory(hello)
    return refusal
  }

  #pushStatus(): void {
    this.#raft?.rollbacks.announce(this.#links.reached())
    const configuration = this.#configuration()
    this.#events.status({
      clusterId: configuration?.clusterId ?? this.#bootstrap.joined,
      promised: this.#bootstrap.promised,
      raft: this.#raft?.status ?? null,
      waitingFor: this.#bootstrap.waitingFor,
      connected: this.#links.connected(),
      reached: this.#links.reached(),
      brokenLinks: this.#transport.relays?.broken() ?? [],
      failingAddresses: this.#transport.failingAddresses?.() ?? [],
      committedMembers: this.#committedMembers,
      otherHistories: this.#histories.others,
      quarantine: this.#quarantine.status,
      isDiskFull: this.#disk.isFull,
      time: this.#time.status,
      counters: {
        ...this.#counters,
        loopDelayMs: this.#ticker.takeLateMs(),
        oldestWriteMs: this.#writer.oldestMs,
        syncP99Ms: this.#writer.syncP99Ms,
        diskFreeBytes: this.#disk.freeBytes,
      },
    })
  }

  // Shutdown

  /** Any exception stops the node, which is safer than continuing with an invalid state. */
  #guard(run: () => void): void {
    if (this.#ending !== undefined) return
    try {
      run()
    } catch (error) {
      this.#fail(error)
    }
  }

  #fail(reason: unknown): void {
    if (this.#ending !== undefined) return
    this.#ending = this.#end()
    this.#successorWait.end()
    const error =
      reason instanceof OperatingError
        ? reason
        : new OperatingError('internal', `consensus failed on node ${this.#stored.nodeId}; the node must stop`, {
            cause: reason,
          })
    this.#events.failed(error)
  }

  /** A leader first tries briefly to transfer leadership, so that the cluster need not wait for an election timeout. */
  async #leave(): Promise<void> {
    const self = this.#stored.nodeId
    const isLeader = this.#ending === undefined && this.#raftStatus?.role === 'leader'
    if (isLeader && this.#configuration()?.voters.some((voter) => voter !== self)) {
      this.transfer(null)
      await this.#successorWait.begin()
    }
    this.#ending ??= this.#end()
    await this.#ending
  }

  async #end(): Promise<void> {
    this.#ticker.stop()
    this.#report.stop()
    this.#disk.end()
    this.#histories.end()
    const { store, snapshots } = this.#ports
    try {
      await Promise.all([this.#transport.close(), this.#writer.end(), this.#raft?.end(), this.#markingForDeletion])
      await snapshots.close()
      try {
        if (this.#renewsGeneration) await store.renewGeneration()
      } finally {
        await store.close()
      }
    } catch (error) {
      this.#events.log('error', 'consensus-close-failed', { error })
    }
  }
}
