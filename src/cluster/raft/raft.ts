import { assert, unreachable } from '../../std/assert.ts'
import type { NodeId } from '../../model/ids.ts'
import { Core } from './core.ts'
import type { RaftEffects, RaftEvent, RaftOptions, RaftStatus, SnapshotMeta } from './effects.ts'
import { countOwnVote, onLeaderGone, onLeaderLost, onPeerConnected, tickElection } from './election.ts'
import type { Entry, Index } from './entry.ts'
import { onDiskFull } from './full-disk.ts'
import { diverge, hasCompared } from './histories.ts'
import { isLeadingDue, lead, tickLeader } from './leader.ts'
import type { Message } from './messages.ts'
import { onProposeUnsent, propose, tickProposals } from './proposals.ts'
import { beginReads, failForwarded, read, refuseForwarded, tickReads } from './reads.ts'
import { receive } from './receive.ts'
import { onRolledBack } from './recovery.ts'
import { countsTowardQuorum } from './progress.ts'
import { advanceCommit, announceCommit, memberProgress, onSnapshotFailed, onUnreachable } from './replication.ts'
import { compactLog, onSnapshotReceived, onSnapshotted, snapshotMeta } from './snapshots.ts'
import { onTargetUnreachable, startTransfer } from './transfer.ts'

/**
 * The Raft core: one node of the consensus protocol, as a deterministic state machine. "Paper" refers to Ongaro and
 * Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended version), and "thesis" to Ongaro,
 * "Consensus: Bridging Theory and Practice".
 *
 * ## Usage
 *
 * The core does no I/O, reads no clock, and draws random numbers only from its seed, so equal events produce equal
 * effects. A driver (consensus/raft-driver.ts) passes it events with `step`, and collects the resulting work with
 * `take`:
 *
 * 1. Write `persist`, and send `send` in parallel.
 * 2. Once the write is durable, step `persisted` and send the batch's `then` messages.
 * 3. Pass `restore` and then `apply` to the state machine, and report its progress with `applied`.
 * 4. Complete the reads and refused proposals.
 *
 * effects.ts defines the events and effects, and messages.ts defines the messages between nodes.
 *
 * ## Modules
 *
 * - core.ts holds the state, and receive.ts filters and dispatches messages.
 * - election.ts, leader.ts and transfer.ts: pre-vote, voting, CheckQuorum and leadership transfer.
 * - proposals.ts, replication.ts and follower.ts: forwarding, pipelined replication and commitment.
 * - log.ts, persistence.ts and snapshots.ts: the in-memory log, write batches and compaction.
 * - reads.ts: ReadIndex and lease reads.
 * - configuration-change.ts and quorum.ts: learners and joint consensus.
 * - directories.ts: what tells a member from an earlier one with the same id.
 * - histories.ts: what keeps a log from being joined with one of another history.
 * - recovery.ts, full-disk.ts and slow-disk.ts extend Raft to disks that lose data, fill up or are slow.
 *
 * ## Rules
 *
 * Comments in the core, its driver and the stores cite these rules by number.
 *
 * - R1: Vote requests, votes, and responses to appends and snapshots are sent only once the state behind them is
 *   durable. Heartbeats and their responses promise nothing, and do not wait.
 * - R2: A leader replicates in parallel with its own write, and counts itself only for what is durable.
 * - R3: A batch is written atomically, so no entry is durable without its term.
 * - R4: The log has one writer, and batches become durable in order.
 * - R5: A follower truncates its log only at a conflicting entry, and never at or below its commit index.
 * - R6: A snapshot is durable before the log refers to it.
 * - R7: An entry is applied only once it is committed and locally durable.
 * - R8: The stored commit index is a hint, and needs no fsync.
 * - R9: Read contexts are never reused, and no read outlives its role and term.
 * - R10: A failed write stops the node, and is never retried.
 * - R11: A leader whose disk stalls makes way for a voter with a faster one. A node that resumes from a pause reads
 *   its pending messages before it ticks, so that it does not depose a working leader.
 * - R12: A configuration takes effect when it is appended, and is undone if its entry is truncated.
 * - R13: Messages are validated before use.
 *
 * An invalid message never causes an exception. A violated invariant does (std/assert.ts), and the node must then stop.
 */
export class Raft {
  readonly #core: Core
  #reportedStatus: RaftStatus | null = null

  constructor(options: RaftOptions) {
    this.#core = new Core(options)
  }

  step(event: RaftEvent): void {
    const core = this.#core
    switch (event.kind) {
      case 'time-corrected':
        core.now = event.now
        return
      case 'tick':
        this.#tick(event.now)
        return
      case 'ticks-missed':
        core.endLease(core.reads.context)
        return
      case 'message':
        receive(core, event.message)
        return
      case 'propose':
        propose(core, event)
        return
      case 'announce-commit':
        announceCommit(core, event.index)
        return
      case 'read':
        read(core, event.id)
        return
      case 'transfer':
        startTransfer(core, event.to)
        return
      case 'persisted':
        this.#persisted(event.seq)
        return
      case 'applied':
        assert(event.index <= core.deliveredIndex, 'only what was handed out can have been applied')
        core.appliedIndex = Math.max(core.appliedIndex, event.index)
        core.hasApplied = true
        return
      case 'snapshotted':
        onSnapshotted(core, event.snapshot)
        return
      case 'snapshot-received':
        onSnapshotReceived(core, event)
        return
      case 'snapshot-failed':
        onSnapshotFailed(core, event.peer)
        return
      case 'unsent':
        this.#unsent(event.message)
        return
      case 'disk-full':
        onDiskFull(core, event)
        return
      case 'rolled-back':
        onRolledBack(core)
        return
      case 'diverged':
        diverge(core, event.index)
        return
      case 'peer-connected':
        onPeerConnected(core)
        return
      case 'unreachable':
        this.#unreachable(event.peer)
        if (core.leader === event.peer) onLeaderLost(core)
        return
      case 'peer-gone':
        this.#unreachable(event.peer)
        if (core.leader === event.peer) onLeaderGone(core)
        return
      default:
        unreachable(event)
    }
  }

  /**
   * Whether `take` may return anything; never a false negative. Most events, such as ticks and acknowledgements of
   * committed entries, have no immediate effect.
   */
  get hasEffects(): boolean {
    const core = this.#core
    return (
      core.hasOutput ||
      core.reads.hasNew ||
      core.persistence.isDue(core.hardState, core.log) ||
      this.#newSnapshot !== null ||
      this.#applicableIndex > core.deliveredIndex ||
      (core.role === 'leader' && isLeadingDue(core)) ||
      !this.#isStatusReported
    )
  }

  /** The entries that `take` has returned and that are not yet committed, or 0 unless this node leads. */
  get replicatingEntries(): number {
    const { role, commitIndex, log } = this.#core
    return role === 'leader' ? Math.max(0, log.writtenIndex - commitIndex) : 0
  }

  /** Returns the pending effects, each exactly once. */
  take(): RaftEffects {
    const core = this.#core
    beginReads(core)
    if (core.role === 'leader') lead(core)
    const restore = this.#takeRestore()
    const apply = this.#takeCommitted()
    const { persist, send } = core.persistence.take(core.hardState, core.log, core.ticks)
    const effects = {
      persist,
      send: [...send, ...core.send],
      sendSnapshot: core.sendSnapshot,
      restore,
      apply,
      reads: core.readable,
      readsRefused: core.readsRefused,
      refused: core.refused,
      status: this.#takeStatus(),
    }
    core.send = []
    core.sendSnapshot = []
    core.readable = []
    core.readsRefused = []
    core.refused = []
    return effects
  }

  status(): RaftStatus {
    const core = this.#core
    const { id, role, term, leader, commitIndex, log } = core
    return {
      id,
      role,
      term,
      leader,
      commitIndex,
      lastIndex: log.lastIndex,
      snapshotIndex: log.snapshotIndex,
      firstIndex: log.baseIndex + 1,
      configuration: log.configuration,
      isConfigurationCommitted: log.configurationIndex <= commitIndex,
      ...(log.configurationIndex > commitIndex && { committedConfiguration: log.configurationAt(commitIndex) }),
      logBytes: log.bytes,
      isRecovering: core.isRecovering,
      terms: log.terms,
      ...(core.divergedAt !== undefined && { divergedAt: core.divergedAt }),
      progress: memberProgress(core),
    }
  }

  /**
   * The metadata for a snapshot taken after applying `index`. Null if that index is not newer than the current
   * snapshot, or was not delivered yet.
   */
  snapshotMeta(index: Index): SnapshotMeta | null {
    return snapshotMeta(this.#core, index)
  }

  /** Whether a snapshot from the leader with this id may be stored (histories.ts). */
  hasCompared(termId: number | undefined): boolean {
    return hasCompared(this.#core, termId)
  }

  /** The entries in [first, last] that are still in memory. */
  entries(first: Index, last: Index): readonly Entry[] {
    const { log } = this.#core
    return log.between(Math.max(first, log.baseIndex + 1), Math.min(last, log.lastIndex))
  }

  #tick(now: number): void {
    const core = this.#core
    assert(Number.isSafeInteger(now) && now >= 0, 'the clock shows whole milliseconds')
    core.ticks += 1
    core.sinceEntryMs += Math.min(Math.max(0, now - core.now), betweenTicksMsMax)
    core.now = now
    if (core.role === 'leader') tickLeader(core)
    else tickElection(core)
    tickProposals(core)
    tickReads(core)
    if (core.ticks % core.options.heartbeatTicks === 0) compactLog(core)
  }

  #persisted(seq: number): void {
    const core = this.#core
    const hardState = core.persistence.persisted(seq, core.ticks)
    core.log.written(seq)
    countOwnVote(core, hardState)
    if (core.role === 'leader') advanceCommit(core)
  }

  #unreachable(peer: NodeId): void {
    onUnreachable(this.#core, peer)
    onTargetUnreachable(this.#core, peer)
    failForwarded(this.#core, peer)
  }

  #unsent(message: Message): void {
    const core = this.#core
    if (message.kind === 'propose') onProposeUnsent(core, message.id)
    else if (message.kind === 'append-request') onUnreachable(core, message.to)
    else if (message.kind === 'read-request') refuseForwarded(core, message.id)
    else if (message.kind === 'timeout-now') onTargetUnreachable(core, message.to)
  }

  /** A durable snapshot that covers entries which were not delivered to the state machine. */
  get #newSnapshot(): SnapshotMeta | null {
    const { log, deliveredIndex } = this.#core
    const { snapshot, durableIndex } = log
    return snapshot !== null && snapshot.index > deliveredIndex && snapshot.index <= durableIndex ? snapshot : null
  }

  #takeRestore(): SnapshotMeta | null {
    const snapshot = this.#newSnapshot
    if (snapshot !== null) this.#core.deliveredIndex = snapshot.index
    return snapshot
  }

  /**
   * The highest index that may be delivered: committed, locally durable (R7) and within `unappliedEntriesMax`. Nothing
   * is delivered while an installed snapshot is not yet durable.
   */
  get #applicableIndex(): Index {
    const { log, commitIndex, deliveredIndex, appliedIndex, options } = this.#core
    const { snapshotIndex, durableIndex } = log
    if (deliveredIndex < snapshotIndex) return deliveredIndex
    const roomUpTo = Math.max(appliedIndex, snapshotIndex) + options.unappliedEntriesMax
    return Math.min(commitIndex, durableIndex, Math.max(deliveredIndex, roomUpTo))
  }

  #takeCommitted(): readonly Entry[] {
    const core = this.#core
    const upTo = this.#applicableIndex
    assert(core.deliveredIndex <= upTo, 'what was handed out stays committed and durable')
    const entries = core.log.between(core.deliveredIndex + 1, upTo)
    core.deliveredIndex = upTo
    for (const entry of entries) {
      for (const id of core.pending.applied(entry)) core.refuse(id, 'overwritten')
    }
    return entries
  }

  get #isStatusReported(): boolean {
    const { role, term, leader, commitIndex, isRecovering, divergedAt, log, progress } = this.#core
    const reported = this.#reportedStatus
    return (
      reported !== null &&
      reported.role === role &&
      reported.term === term &&
      reported.leader === leader &&
      reported.isRecovering === isRecovering &&
      reported.divergedAt === divergedAt &&
      reported.configuration === log.configuration &&
      reported.isConfigurationCommitted === log.configurationIndex <= commitIndex &&
      reported.firstIndex === log.baseIndex + 1 &&
      reported.snapshotIndex === log.snapshotIndex &&
      // The end of a member's recovery may be the only change.
      reported.progress.every(({ node, isRecovering: wasRecovering }) => {
        const member = progress.get(node)
        return member === undefined || countsTowardQuorum(member) !== wasRecovering
      })
    )
  }

  #takeStatus(): RaftStatus | null {
    if (this.#isStatusReported) return null
    this.#reportedStatus = this.status()
    return this.#reportedStatus
  }
}

/** Caps the effect of a clock jump. With ticks further apart than this, log time that is ahead advances more slowly. */
const betweenTicksMsMax = 1000
