/** The mutable state of one Raft node, which the rest of this folder shares. Start at raft.ts for the design. */
import type { TermStarts } from '../../model/cluster/term-starts.ts'
import { assert } from '../../std/assert.ts'
import { Random } from '../../std/random.ts'
import type { DirectoryId, NodeId, ProposalId } from '../../model/ids.ts'
import { mayBe } from './configuration.ts'
import type { RaftEffects, RaftOptions, Role } from './effects.ts'
import type { HardState, Index, Term } from './entry.ts'
import { RaftLog } from './log.ts'
import type { Message, MessageBody, RefusalReason } from './messages.ts'
import { PendingProposals } from './pending-proposals.ts'
import { PendingReads } from './pending-reads.ts'
import { Persistence } from './persistence.ts'
import type { Progress } from './progress.ts'
import { isMember, isVoter } from './quorum.ts'
import type { Recovery } from './recovery.ts'

/** A message without its envelope. `term` defaults to the current term. */
type Outgoing = MessageBody & { readonly term?: Term }

/** The longest extra wait for a vote, in election timeouts. */
const voteTimeoutsMax = 20

/** A leadership transfer in progress: see transfer.ts. */
type Transfer = { readonly to: NodeId; readonly untilTick: number; isTimeoutNowSent: boolean }

/**
 * The state of one Raft node, the transitions common to all roles, and the pending output. The other modules (election,
 * leader, follower, proposals, reads, ...) are functions over a Core, and raft.ts dispatches events to them. Nothing
 * else mutates it.
 */
export class Core {
  readonly id: NodeId
  readonly options: RaftOptions
  readonly log: RaftLog
  readonly persistence: Persistence
  readonly pending: PendingProposals
  readonly reads: PendingReads

  /** Never decreases. */
  term: Term
  /** The vote cast in `term`. It never changes within a term. */
  vote: NodeId | null
  /** The directory that got that vote. Null if the vote is from before this node's start (directories.ts). */
  voteDirectory: DirectoryId | undefined | null = null
  /** This node may have lost acknowledged state, so it does not vote or count toward a quorum (recovery.ts). */
  isRecovering: boolean
  /** Set while recovering under a known leader. */
  recovery: Recovery | null = null
  /** The last leader that this node has compared its log with (histories.ts). */
  compared: { readonly termId: number; readonly terms: TermStarts } | null = null
  /** Set for good once this node has diverged (histories.ts). */
  divergedAt: Index | undefined = undefined
  /** Free disk space is down to the reserve (full-disk.ts). */
  isDiskFull = false
  /** While the disk is full, the bytes that this node still accepts as a follower. */
  spareBytes = 0
  /** The disk is full, and this node should try to transfer leadership away. */
  isTransferDue = false
  role: Role = 'follower'
  /** The leader of `term`, if known. A term has at most one. */
  leader: NodeId | null = null
  /** Never decreases, and never exceeds the last log index. */
  commitIndex: Index
  /** The last index delivered to the state machine, as an entry or in a snapshot. */
  deliveredIndex: Index = 0
  /** The last index that the state machine reported as applied. Initially the snapshot's index. */
  appliedIndex: Index
  /** The state machine has reported progress, so it has loaded the initial snapshot and the log may be compacted. */
  hasApplied = false
  /** The last wall clock reading, in ms. It may go back, so that a corrected clock takes effect. */
  now = 0
  /** Wall time since this leader's last append. A clock jump counts as at most one second. */
  sinceEntryMs = 0
  /** Ticks since startup. */
  ticks = 0
  /** Ticks since the last leader contact, vote or campaign. On a leader, since the last quorum check. */
  electionElapsed = 0
  /** Ticks since this leader's last heartbeats. */
  heartbeatElapsed = 0
  /** The randomized election timeout in ticks. Redrawn on every change of role or term. */
  electionTimeout: number
  /** Tick of the last contact with a leader of any term. Startup counts, because earlier contact is unknown. */
  leaderHeardAtTick = 0
  /** When to consider a pre-vote ahead of the election timeout; see `onPeerConnected`. */
  earlyPreVoteTick: number | null = null
  /** Until this tick the leader is presumed dead, and elections use short timeouts (election.ts). */
  fastElectionUntilTick = 0
  /** The election that this node last took part in, until a leader is known (slow-disk.ts). */
  ballot: { readonly term: Term; readonly atTick: number } | null = null
  /** The votes of this node's campaign in `term`, after that has timed out. They count until a leader is known. */
  lapsedVotes: Map<NodeId, boolean> | null = null
  /** Responses to the current campaign, keyed by voter so that duplicates count once. */
  readonly votes = new Map<NodeId, boolean>()
  /** Follower only: the log is known to match this term's leader up to this index. */
  matchedIndex: Index = 0
  /** Leader only: the progress of each other member, including those being removed, ordered by id. */
  readonly progress = new Map<NodeId, Progress>()
  /** Leader only: the ids of this term's proposals that are still in the log. */
  readonly ownTermIds = new Set<ProposalId>()
  /** Leader only. */
  transfer: Transfer | null = null
  /** Leader only: until this tick, reads need no quorum round (`leaseReads`). */
  leaseUntilTick = 0
  /** Leader only: read rounds up to this context grant no lease. */
  leaseAfterContext = 0

  /** Output since the last `take`. */
  send: Message[] = []
  sendSnapshot: RaftEffects['sendSnapshot'][number][] = []
  readable: RaftEffects['reads'][number][] = []
  readsRefused: number[] = []
  refused: RaftEffects['refused'][number][] = []

  readonly #random: Random
  readonly #termIds: Random

  constructor(options: RaftOptions) {
    const { id, hardState, snapshot, entries, seed, electionTicks, heartbeatTicks } = options
    assert(heartbeatTicks >= 1 && electionTicks > heartbeatTicks, 'an election timeout is longer than a heartbeat')
    this.id = id
    this.options = options
    this.log = new RaftLog({ snapshot, entries })
    this.persistence = new Persistence(hardState)
    this.pending = new PendingProposals()
    this.term = hardState.term
    this.vote = hardState.vote
    // A node with an empty log may have used its id before, as a voter whose acknowledgements it has forgotten.
    this.isRecovering = hardState.isRecovering || this.log.lastIndex === 0
    // Entry 1 is always committed, because all initial voters agreed on it (consensus/bootstrap.ts).
    this.commitIndex = Math.max(Math.min(1, this.log.lastIndex), this.log.snapshotIndex, hardState.commit)
    this.appliedIndex = this.log.snapshotIndex
    assert(this.term >= this.log.lastTerm, 'the stored term is not below the log')
    assert(this.commitIndex <= this.log.lastIndex, 'the stored commit index is not above the log')
    this.#random = new Random(seed)
    this.#termIds = new Random(~seed)
    this.electionTimeout = this.drawElectionTimeout()
    // Start at a random id, so that a response to an earlier process cannot match a request of this one (R9).
    this.reads = new PendingReads(1 + this.#random.below(2 ** 32) * 2 ** 20)
  }

  /**
   * Whether this node may campaign. That includes a node whose removal is not yet committed, because it may have the
   * only log that can win an election (thesis 4.2.2). Its own vote counts only where it is a voter.
   */
  get isVoter(): boolean {
    const { log } = this
    if (this.divergedAt !== undefined) return false
    if (this.isRecovering || !mayBe(log.configuration, this.id, this.options.directory)) return false
    if (isVoter(log.configuration, this.id)) return true
    const isUncommitted = log.configurationIndex > this.commitIndex
    return isUncommitted && isVoter(log.configurationAt(log.configurationIndex - 1), this.id)
  }

  knows(id: NodeId, directory: DirectoryId | undefined): boolean {
    const { configuration } = this.log
    return id !== this.id && isMember(configuration, id) && mayBe(configuration, id, directory)
  }

  /** A leader knows the true commit index only once it has committed an entry of its own term (thesis 6.4). */
  get hasCommittedOwnTerm(): boolean {
    return this.log.term(this.commitIndex) === this.term
  }

  /** How long a synced write takes on this node, or 0 for a fast disk. */
  get syncTicks(): number {
    return this.persistence.speed.syncTicks(this.persistence.inFlightSinceTick, this.ticks)
  }

  /**
   * The time to allow for a vote on a disk that takes `syncTicks` per write. That is three writes: one that is already
   * under way, the log and the vote file.
   */
  ticksForVote(syncTicks: number): number {
    return Math.min(3 * syncTicks, voteTimeoutsMax * this.options.electionTicks)
  }

  get isFastElection(): boolean {
    return this.ticks < this.fastElectionUntilTick
  }

  /**
   * Leader stickiness (thesis 4.2.3): a node that recently heard from a leader ignores campaigns. Leases depend on
   * this, so with `leaseReads` it holds regardless of later events, including a restart.
   */
  get isSticky(): boolean {
    const { leaseReads, electionTicks } = this.options
    if (leaseReads && this.role !== 'leader') return this.ticks - this.leaderHeardAtTick < electionTicks
    return this.leader !== null && this.electionElapsed < electionTicks && !this.isFastElection
  }

  becomeFollower(term: Term, leader: NodeId | null): void {
    this.enter({ role: 'follower', term, leader })
  }

  /** Changes role. A higher term clears the vote. */
  enter(place: { role: Role; term: Term; leader: NodeId | null }): void {
    assert(place.term >= this.term, 'the term does not fall')
    this.#endReads()
    if (place.term > this.term || place.leader !== null) this.lapsedVotes = null
    if (place.term > this.term) {
      this.term = place.term
      this.vote = null
      this.fastElectionUntilTick = 0
    }
    this.role = place.role
    this.leader = place.leader
    if (place.leader !== null) this.ballot = null
    this.electionElapsed = 0
    this.heartbeatElapsed = 0
    this.electionTimeout = this.drawElectionTimeout()
    this.votes.clear()
    this.matchedIndex = 0
    this.recovery = null
    this.progress.clear()
    this.ownTermIds.clear()
    this.transfer = null
    this.leaseUntilTick = 0
    this.leaseAfterContext = 0
  }

  /** Whether there is output that need not wait for the disk. */
  get hasOutput(): boolean {
    const { send, sendSnapshot, readable, readsRefused, refused } = this
    return send.length + sendSnapshot.length + readable.length + readsRefused.length + refused.length > 0
  }

  /** The current hard state. `persistence` tracks how much of it is durable. */
  get hardState(): HardState {
    const { term, vote, commitIndex: commit, isRecovering } = this
    return { term, vote, commit, isRecovering }
  }

  /** Revokes the lease, and any that the rounds up to `context` would grant. */
  endLease(context: number): void {
    this.leaseUntilTick = 0
    this.leaseAfterContext = Math.max(this.leaseAfterContext, context)
  }

  /** During a fast election the timeout is short, to retry while other voters notice that the leader is gone. */
  drawElectionTimeout(): number {
    if (this.isFastElection) return 2 + this.#random.below(4)
    return this.options.electionTicks + this.#random.below(this.options.electionTicks)
  }

  /** A random value that is unique among this node's requests, across restarts. */
  drawNonce(): number {
    return this.#random.below(2 ** 32) * 2 ** 20 + this.#random.below(2 ** 20)
  }

  /** 48 random bits (term-list.ts). */
  drawTermId(): number {
    return this.#termIds.uint32() * 2 ** 16 + this.#termIds.below(2 ** 16)
  }

  /** Leader only: the id of its term. */
  get termId(): number | undefined {
    return this.log.terms.at(-1)?.id ?? undefined
  }

  /** Sends without waiting for the disk. Use it only for messages that depend on no state that is not yet durable. */
  sendNow(to: NodeId, body: Outgoing): void {
    this.send.push(this.#message(to, body))
  }

  /** Sends the message once all state changes so far are durable (R1). */
  sendWhenDurable(to: NodeId, body: Outgoing): void {
    this.persistence.sendWhenDurable(this.#message(to, body))
  }

  refuse(id: ProposalId, why: RefusalReason): void {
    this.refused.push({ id, why })
  }

  commitTo(index: Index): void {
    if (index <= this.commitIndex) return
    assert(index <= this.log.lastIndex, () => `commit index ${index} is in the log`)
    this.commitIndex = index
  }

  /** Fails all pending reads. A read never outlives the role and term in which it arrived (R9). */
  #endReads(): void {
    const { own, remote } = this.reads.endAll()
    this.readsRefused.push(...own)
    for (const { from, id } of remote) this.sendNow(from, { kind: 'read-refused', id })
  }

  #message(to: NodeId, body: Outgoing): Message {
    return { from: this.id, to, term: this.term, ...body }
  }
}
