/**
 * The interface of the Raft core: the events that its driver feeds in, and the effects that the driver must perform.
 */
import type { TermStarts } from '../../model/cluster/term-starts.ts'
import type { DirectoryId, NodeId, ProposalId } from '../../model/ids.ts'
import type { Configuration } from './configuration.ts'
import type { Entry, HardState, Index, Term } from './entry.ts'
import type { Message, ProposalContent, RefusalReason } from './messages.ts'

/** The input of the core. */
export type RaftEvent =
  /** `now` is this node's wall clock, in ms. */
  | { readonly kind: 'tick'; readonly now: number }
  /** The time of the last tick was wrong. No time has passed. */
  | { readonly kind: 'time-corrected'; readonly now: number }
  | { readonly kind: 'message'; readonly message: Message }
  | { readonly kind: 'propose'; readonly id: ProposalId; readonly content: ProposalContent }
  /** Time passed without ticks, as in a process pause. This revokes any lease. */
  | { readonly kind: 'ticks-missed' }
  /** Makes a leader announce that this index is committed, to the members that have not been told yet. */
  | { readonly kind: 'announce-commit'; readonly index: Index }
  /** A linearizable read, with an id unique in this process. Answered through `reads` or `readsRefused`. */
  | { readonly kind: 'read'; readonly id: number }
  /**
   * Transfers leadership to the node, or with null to the most up-to-date voter. Gives up after an election timeout.
   */
  | { readonly kind: 'transfer'; readonly to: NodeId | null }
  /** The batch `Persist.seq` is durable. Exactly once per batch, in order. */
  | { readonly kind: 'persisted'; readonly seq: number }
  /** The state machine has applied up to this index. Used for backpressure. */
  | { readonly kind: 'applied'; readonly index: Index }
  /** A local snapshot is durable, so the log up to it may be compacted. */
  | { readonly kind: 'snapshotted'; readonly snapshot: SnapshotMeta }
  /** A leader's snapshot is complete, verified and durable, but not yet installed. */
  | ({ readonly kind: 'snapshot-received' } & ReceivedSnapshot)
  /** Sending a snapshot to the peer failed. */
  | { readonly kind: 'snapshot-failed'; readonly peer: NodeId }
  /** A message from `send` or `Persist.then` certainly did not leave this node. */
  | { readonly kind: 'unsent'; readonly message: Message }
  /**
   * Whether free disk space is down to the reserve; initially false. `spareBytes` is how many bytes of commands the
   * node may still accept as a follower. While the disk stays full, later events can only lower that allowance.
   */
  | { readonly kind: 'disk-full'; readonly isFull: boolean; readonly spareBytes: number }
  /** A peer has shown that this node started without entries that it once had synced. */
  | { readonly kind: 'rolled-back' }
  /** A peer has shown that the cluster went on without this node's committed entries from `index` on (histories.ts). */
  | { readonly kind: 'diverged'; readonly index: Index }
  /** A connection to a peer opened. A hint that an election may now succeed. */
  | { readonly kind: 'peer-connected' }
  /** The connection to the peer broke, so messages in flight may be lost. */
  | { readonly kind: 'unreachable'; readonly peer: NodeId }
  /** The peer's host refused a connection, so its process has exited. Only a hint: pre-vote and quorum still decide. */
  | { readonly kind: 'peer-gone'; readonly peer: NodeId }

/** Describes a snapshot, which covers everything up to `index`, including membership. */
export type SnapshotMeta = {
  readonly index: Index
  readonly term: Term
  /** Log time of the entry at `index`. */
  readonly time: number
  readonly configuration: Configuration
  /** The newest terms up to `index` (histories.ts). Stored from feature level 12 on. */
  readonly terms?: TermStarts
}

/** `term` and `termId` are those of the leader that has sent it. */
export type ReceivedSnapshot = {
  readonly from: NodeId
  readonly term: Term
  readonly termId?: number | undefined
  readonly snapshot: SnapshotMeta
}

/** One atomic write (R3): install or compact, truncate, append and hard state. */
export type Persist = {
  /** Increases by one per batch. */
  readonly seq: number
  readonly hardState: HardState
  /** Replaces the whole log with this snapshot, which is already durable (R6). */
  readonly install: SnapshotMeta | null
  /** Drops the entries before `firstIndex`. `snapshot` covers them and is already durable. */
  readonly compact: { readonly firstIndex: Index; readonly snapshot: SnapshotMeta } | null
  /** Deletes all entries from this index on, before appending (R5). */
  readonly truncateFrom: Index | null
  readonly entries: readonly Entry[]
  /** False if only the commit hint changed, which needs no fsync (R8). */
  readonly mustSync: boolean
  /** Messages to send once this batch is durable (R1). */
  readonly then: readonly Message[]
}

/** The output of the core. Perform the effects in field order, except that `send` runs in parallel with `persist`. */
export type RaftEffects = {
  readonly persist: Persist | null
  /** May be sent immediately, in parallel with the write (R2). */
  readonly send: readonly Message[]
  /** Streams the newest snapshot to the peer. Ends with its `snapshot-installed` or a `snapshot-failed` event. */
  readonly sendSnapshot: readonly { readonly peer: NodeId; readonly term: Term; readonly snapshot: SnapshotMeta }[]
  /**
   * Resets the state machine to this snapshot, before `apply`. Set when an installed snapshot becomes durable, and on
   * the first `take` if the node started from a snapshot.
   */
  readonly restore: SnapshotMeta | null
  /** Entries that are committed and locally durable (R7), in index order, each exactly once. */
  readonly apply: readonly Entry[]
  /** Each read may proceed once `index` is applied. */
  readonly reads: readonly { readonly id: number; readonly index: Index }[]
  /** Reads that no leader confirmed. They are safe to retry. */
  readonly readsRefused: readonly number[]
  readonly refused: readonly { readonly id: ProposalId; readonly why: RefusalReason }[]
  /**
   * Set if the role, term, leader, configuration or its commitment, a recovery state or the log's start changed since
   * the last `take`, or if the node has diverged. Log growth alone does not count, because `persist` and `apply` show it.
   */
  readonly status: RaftStatus | null
}

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader'

export type RaftStatus = {
  readonly id: NodeId
  readonly role: Role
  readonly term: Term
  readonly leader: NodeId | null
  readonly commitIndex: Index
  readonly lastIndex: Index
  /** 0 if there is no snapshot. */
  readonly snapshotIndex: Index
  /** The first index still in the log. */
  readonly firstIndex: Index
  readonly configuration: Configuration
  /** Whether the newest configuration is committed. */
  readonly isConfigurationCommitted: boolean
  /** While `configuration` is not known to be committed: the last one that is. */
  readonly committedConfiguration?: Configuration
  /** Size of the in-memory log. */
  readonly logBytes: number
  /** This node may have lost acknowledged state, and counts toward no quorum. */
  readonly isRecovering: boolean
  /** The newest terms of the log (histories.ts). */
  readonly terms: TermStarts
  /** Set once this node has diverged: its committed entries from this index on are not in the cluster's history. */
  readonly divergedAt?: Index
  /** Leader only: the other members, ordered by id. */
  readonly progress: readonly MemberProgress[]
}

export type MemberProgress = {
  readonly node: NodeId
  readonly match: Index
  readonly state: 'probe' | 'replicate' | 'snapshot'
  /** Heard from within the last election timeout. */
  readonly isActive: boolean
  /** It reported a loss of acknowledged state, and does not count toward a quorum yet. */
  readonly isRecovering: boolean
  /** It reported a full disk. */
  readonly isDiskFull: boolean
}

/** The stored state at startup, and the limits. */
export type RaftOptions = {
  readonly id: NodeId
  /** This node's data directory. Without it, the node can act only while no configuration has a record of it. */
  readonly directory?: DirectoryId | undefined
  readonly hardState: HardState
  /** Covers the compacted part of the log. Null if the log starts at entry 1. */
  readonly snapshot: SnapshotMeta | null
  /**
   * The contiguous log, starting no later than the index after the snapshot. A joining node has neither entries nor a
   * snapshot. It knows no configuration, and follows the leader of the cluster that admitted it.
   */
  readonly entries: readonly Entry[]
  readonly seed: number
  readonly heartbeatTicks: number
  /** The election timeout is drawn from [electionTicks, 2 * electionTicks). */
  readonly electionTicks: number
  /** Maximum bytes per append request. A larger entry is sent alone. */
  readonly appendBytesMax: number
  /** Maximum append requests, and bytes, in flight to one member. */
  readonly inflightMax: number
  readonly inflightBytesMax: number
  /** A lower maximum of requests, which applies until one of them has been in flight across a tick. */
  readonly inflightNewMax?: number
  /** Maximum size of a proposal's data. */
  readonly proposalBytesMax: number
  /** The leader refuses proposals that would take the uncommitted entries over this size. */
  readonly uncommittedBytesMax: number
  /** Maximum entries delivered but not yet applied. A leader that lags further refuses proposals. */
  readonly unappliedEntriesMax: number
  /**
   * The leader refuses proposals that would take the in-memory log over this size. Its own no-ops and existing entries
   * are exempt, because refusing them would stop replication. Followers allow twice this size.
   */
  readonly logBytesMax: number
  /**
   * Entries kept before the snapshot index, for slightly lagging members. More are kept while a progressing member
   * needs them, up to a quarter of `logBytesMax`.
   */
  readonly trailingEntries: number
  /** Maximum pending proposals and reads of this node. */
  readonly pendingProposalsMax: number
  readonly pendingReadsMax: number
  /** Learners are promoted automatically only while there are fewer voters than this. */
  readonly votersMax: number
  /** Leaves the promotion of `promotable` learners to the caller, which may have conditions of its own. */
  readonly defersPromotion?: boolean
  /** Lets a leader serve reads without a quorum round while a recent round's lease holds (thesis 6.4.1). */
  readonly leaseReads: boolean
}
