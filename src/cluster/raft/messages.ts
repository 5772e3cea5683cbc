import type { TermStarts } from '../../model/cluster/term-starts.ts'
import type { DirectoryId, NodeId, ProposalId } from '../../model/ids.ts'
import type { ConfigurationChange } from './configuration.ts'
import type { Entry, Index, Term } from './entry.ts'

/**
 * A Raft message. `term` is the sender's current term, except in a pre-vote request and a response that grants it,
 * where it is the prospective term (thesis 9.6).
 *
 * A `propose` is delivered at most once. Any other message may be lost, duplicated or delayed. The transport proves
 * that the sender belongs to this cluster, but it may be absent from the receiver's configuration: a lagging node must
 * accept the leader and candidates of a configuration that it has not received yet.
 */
export type Message = {
  readonly from: NodeId
  readonly to: NodeId
  readonly term: Term
  /** The sender's data directory. The receiver takes it from the handshake, in which older releases name none. */
  readonly directory?: DirectoryId | undefined
} & MessageBody

export type MessageBody =
  | { readonly kind: 'pre-vote-request'; readonly lastIndex: Index; readonly lastTerm: Term }
  | { readonly kind: 'pre-vote-response'; readonly granted: boolean }
  | {
      readonly kind: 'vote-request'
      readonly lastIndex: Index
      readonly lastTerm: Term
      /** The leader requested this campaign, so voters ignore stickiness (thesis 3.10). */
      readonly transfer: boolean
    }
  | { readonly kind: 'vote-response'; readonly granted: boolean }
  | {
      readonly kind: 'append-request'
      readonly prevIndex: Index
      readonly prevTerm: Term
      readonly entries: readonly Entry[]
      readonly commit: Index
      /** This and `terms` identify the leader's history (histories.ts). The list is sent only if it may be needed. */
      readonly termId?: number | undefined
      readonly terms?: TermStarts | undefined
    }
  | { readonly kind: 'append-accepted'; readonly match: Index }
  | {
      readonly kind: 'append-rejected'
      /** The `prevIndex` of the rejected request. */
      readonly prevIndex: Index
      /** The best possible match: the follower's last index whose term is at most the request's `prevTerm`. */
      readonly hintIndex: Index
      readonly hintTerm: Term
    }
  /** `read` is the leader's newest read context that awaits a quorum, or 0. Contexts are never reused (R9). */
  /** `match` is what the receiver has acknowledged. A shorter log has lost data (recovery.ts). */
  | {
      readonly kind: 'heartbeat-request'
      readonly commit: Index
      readonly read: number
      readonly match: Index
      readonly termId?: number | undefined
      readonly terms?: TermStarts | undefined
    }
  /** Sent instead of any other response until the sender has compared its log with the leader's (histories.ts). */
  | { readonly kind: 'history-request' }
  /**
   * `isDiskFull`: the sender accepts few more commands (full-disk.ts).
   * `honorsLease`: the sender has `leaseReads`, so it votes for no other leader for an election timeout.
   */
  | {
      readonly kind: 'heartbeat-response'
      readonly read: number
      readonly isDiskFull: boolean
      readonly honorsLease?: true
      /** How long a synced write takes. Absent for a fast disk, and from an older release (slow-disk.ts). */
      readonly syncTicks?: number
    }
  | { readonly kind: 'propose'; readonly id: ProposalId; readonly content: ProposalContent }
  | { readonly kind: 'propose-refused'; readonly id: ProposalId; readonly why: RefusalReason }
  /** A follower requests a read index. The response echoes `id` (thesis 6.4). */
  | { readonly kind: 'read-request'; readonly id: number }
  | { readonly kind: 'read-response'; readonly id: number; readonly index: Index; readonly termId?: number | undefined }
  | { readonly kind: 'read-refused'; readonly id: number }
  /** The follower has the snapshot, or a log beyond it, durable. The driver transfers the bytes on a separate lane. */
  | { readonly kind: 'snapshot-installed'; readonly index: Index }
  /** Tells the receiver to campaign immediately, without a pre-vote (thesis 3.10). */
  | { readonly kind: 'timeout-now' }
  /**
   * Sent instead of any other response by a node that lost acknowledged state. It asks the leader to stop counting it,
   * and to name the index from which it counts again (recovery.ts). `nonce` identifies the attempt and is echoed.
   * `isEmpty` says that the sender has no log at all (directories.ts).
   */
  | { readonly kind: 'recovery-request'; readonly nonce: number; readonly isEmpty?: true }
  /** The receiver counts again once it has the entry at `index`, and this leader reports it committed in this term. */
  | { readonly kind: 'recovery-response'; readonly nonce: number; readonly index: Index }

export type ProposalContent =
  | { readonly kind: 'command'; readonly data: Uint8Array }
  | { readonly kind: 'change'; readonly change: ConfigurationChange }

export type MessageKind = MessageBody['kind']

/**
 * Why a proposal failed. All reasons but the last guarantee that it never entered a log. `overwritten` means that it
 * may have, but a newer leader's entry has superseded it, so it will never be committed.
 */
export type RefusalReason =
  | 'no-leader'
  | 'not-leader'
  | 'transferring'
  | 'overloaded'
  | 'too-large'
  /** The leader's disk is full, or so many voters' disks are that no majority has space. */
  | 'disk-full'
  /** Another change is uncommitted, the leader has committed nothing in its term, or too few voters are healthy. */
  | 'change-under-way'
  /** The change is invalid: it has no effect, or would leave no voter. */
  | 'change-refused'
  | 'overwritten'
