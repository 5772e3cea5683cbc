import type { DirectoryId } from '../../model/ids.ts'
import { Inflights } from './inflights.ts'
import type { Index, Term } from './entry.ts'

/** The leader's view of one other member. It is created on election, or when the member is added. */
export type Progress = {
  /** The data directory that all of this describes. Unknown until the member has answered. */
  directory: DirectoryId | undefined
  /**
   * The highest index known to be durable and matching. Within a term, it decreases only if the member reports a loss.
   */
  match: Index
  /** The first index of the next append request. In `replicate` it advances optimistically. Invariant: match < next. */
  next: Index
  /**
   * - `probe`: the match point is unknown, so at most one request with at most one entry is in flight.
   * - `replicate`: the match point is known, and requests are pipelined.
   * - `snapshot`: the member needs entries that were compacted.
   */
  state: 'probe' | 'replicate' | 'snapshot'
  /**
   * What must arrive before more is sent: the response to a probe or snapshot, or any message at all after a broken
   * link or failed snapshot. Always `nothing` in `replicate`.
   */
  awaiting: 'nothing' | 'answer' | 'sign-of-life'
  /** Requests in flight in `replicate`. */
  readonly inflights: Inflights
  /** The snapshot being sent, in `snapshot`. */
  snapshot: { readonly index: Index; readonly term: Term } | null
  /** Tick of the last send or acknowledgement of in-flight entries. The leader follows up if it gets too old. */
  sentAtTick: number
  /** The highest commit index sent. Heartbeats repeat it in case of loss. */
  sentCommit: Index
  /** The member is told of this index's commit without delay. Later commits can ride on the next message. */
  awaitedCommit: Index
  /** The newest read context that it has acknowledged. */
  ackedRead: number
  /** The newest read context for which it has promised to honor a lease. */
  ackedLease: number
  /** Tick of its last message, or -Infinity if there was none since the election. */
  heardAtTick: number
  /** Set for a removed member that has yet to learn that its removal at `index` is committed. */
  leaving: { readonly index: Index; readonly untilTick: number } | null
  /** Learners only: consecutive heartbeat rounds in which it was caught up. */
  caughtUpRounds: number
  /** The commit index at the previous round. A learner that has reached it by the next round is caught up. */
  committedAtRound: Index
  /** Its last reported disk state, or null before the first report. */
  isDiskFull: boolean | null
  /** How long its synced writes take, or null before its first report. */
  syncTicks: number | null
  /** Set while it is recovering, until it confirms that it has the entry at `index` committed (recovery.ts). */
  recovery: { readonly nonce: number; readonly index: Index } | null
}

/** Whether the member counts toward quorums, for commits, reads, leases and leadership transfer. */
export function countsTowardQuorum({ recovery }: Progress): boolean {
  return recovery === null
}

/** A leader first assumes that the member has its whole log (paper 5.3), and probes that. */
export function newProgress(lastIndex: Index): Progress {
  return {
    directory: undefined,
    match: 0,
    next: lastIndex + 1,
    state: 'probe',
    awaiting: 'nothing',
    inflights: new Inflights(),
    snapshot: null,
    sentAtTick: 0,
    sentCommit: 0,
    awaitedCommit: 0,
    ackedRead: 0,
    ackedLease: 0,
    heardAtTick: -Infinity,
    leaving: null,
    caughtUpRounds: 0,
    committedAtRound: lastIndex,
    isDiskFull: null,
    syncTicks: null,
    recovery: null,
  }
}
