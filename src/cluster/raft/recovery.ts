import type { NodeId, ProposalId } from '../../model/ids.ts'
import { assert } from '../../std/assert.ts'
import type { Core } from './core.ts'
import type { Index } from './entry.ts'
import type { Message } from './messages.ts'
import type { Progress } from './progress.ts'
import { advanceCommit, appendAsLeader, beginProbing, recordContact } from './replication.ts'
import { onTargetUnreachable } from './transfer.ts'

/**
 * Recovery of a node that may have lost acknowledged state: entries, terms or votes.
 *
 * ## Protocol
 *
 * Let M be the recovering node, and L the leader of its term T.
 *
 * 1. M does not vote, and responds to L only with a `recovery-request`.
 * 2. L stops counting M, appends a no-op X, and responds with X's index.
 * 3. M finishes once it has X and hears from L, in T, that X is committed.
 * 4. When that is durable, M tells L and counts again. Every member that L relies on, as in a membership change, can
 *    therefore also vote.
 *
 * If every quorum needs M, as with one or two voters, M stays in recovery. Only an operator can then declare that
 * nothing was lost.
 *
 * The nonce keeps a response to an earlier process of M, which may have acknowledged more since, from ending a
 * recovery. A late or duplicate request can make L stop counting a healthy M, and M's final message can be lost. L
 * therefore repeats its response with every heartbeat, and a healthy M echoes it. The echo names X, which shows that M
 * was healthy after L stopped counting it, and L has heard of no loss since.
 *
 * ## Safety
 *
 * X is committed by a quorum Q (both majorities, in a joint configuration). Each node of Q acknowledged X in T, after
 * M's loss. None of them is M, or was recovering at L at that time. By induction over all elections and recoveries, in
 * time order:
 *
 * 1. Every quorum that elects a leader of a term above T includes a node that has X. It shares a node other than M with
 *    Q, and had that node voted before it acknowledged X, it would already have been past T. So no such leader existed
 *    before M's loss.
 * 2. A vote that M cast in term U and forgot cannot help to elect two leaders. If U <= T, M never votes in U again: the
 *    candidate has no entry of T, and M has X. If U > T, the candidate C that M voted for has a log from before X, and
 *    by (1) no entries of a term between T and U. The nodes of Q have X and refuse C, and nodes that granted earlier
 *    are not in Q, so C is not elected. If C is M itself, it may campaign in U again. Late grants for its forgotten
 *    request come from nodes outside Q. Their logs had no entry of a term above T by (1), and no committed entry after
 *    X by (3), so M's new log is no worse.
 * 3. Every committed entry that M had, or helped to commit, precedes X in L's log. L has had those of terms below T
 *    since its election, because M kept all its promises until its last vote. L appended those of T before M had them.
 *    By (1), there were none of a term above T.
 * 4. After recovery, M is thus equivalent to a node that lost nothing. Before that it does not vote, so no electing
 *    majority lacks a committed entry. For the same reason, L or an uninformed leader may count what M acknowledged
 *    before its loss, even if that arrives late: it is below X, and M acknowledges nothing new until L has responded.
 */

type RecoveryRequest = Extract<Message, { kind: 'recovery-request' }>
type RecoveryResponse = Extract<Message, { kind: 'recovery-response' }>

/** A recovering node's request to its current leader. Discarded when the term, leader or process changes. */
export type Recovery = {
  /** Unique among all requests that this node has ever made. */
  readonly nonce: number
  /** The index of X, or null until the leader responds. */
  index: Index | null
}

/** Returns true, and sends the recovery request, while this node must not respond to the leader in any other way. */
export function isHeldBack(core: Core): boolean {
  if (!core.isRecovering) return false
  core.recovery ??= { nonce: core.drawNonce(), index: null }
  if (core.recovery.index !== null) return false
  assert(core.leader !== null, 'only a leader is asked')
  const { nonce } = core.recovery
  core.sendWhenDurable(core.leader, {
    kind: 'recovery-request',
    nonce,
    ...(core.log.lastIndex === 0 && { isEmpty: true }),
  })
  return true
}

/** `match` is what this node has acknowledged to the current leader. A shorter log has lost durable entries. */
export function detectLoss(core: Core, match: Index): void {
  if (match > core.log.lastIndex) core.isRecovering = true
}

/** The evidence may arrive in any role, and a recovering node must neither lead nor campaign. */
export function onRolledBack(core: Core): void {
  if (core.role !== 'follower') core.becomeFollower(core.term, null)
  core.isRecovering = true
}

/** Ends recovery if X is present and committed. Call whenever the matched or commit index advances. */
export function endRecovery(core: Core): void {
  const { nonce, index } = core.recovery ?? { index: null }
  if (index === null || core.matchedIndex < index || core.commitIndex < index) return
  assert(core.leader !== null, 'only a leader has told from where on')
  core.isRecovering = false
  core.recovery = null
  core.sendWhenDurable(core.leader, { kind: 'recovery-response', nonce, index })
}

/** The leader's side. A repeated request gets the same response. */
export function onRecoveryRequest(core: Core, { from, nonce }: RecoveryRequest): void {
  const progress = recordContact(core, from)
  if (core.role !== 'leader' || progress === undefined) return
  if (progress.recovery?.nonce !== nonce) {
    resetProgress(core, from, progress)
    const { index } = appendAsLeader(core, { kind: 'noop', id: '' as ProposalId, data: new Uint8Array() })
    progress.recovery = { nonce, index }
    progress.awaitedCommit = index
  }
  sendRecoveryIndex(core, from, progress)
}

/** Discards everything that the member has acknowledged. */
function resetProgress(core: Core, member: NodeId, progress: Progress): void {
  progress.match = 0
  progress.sentCommit = 0
  progress.ackedRead = 0
  progress.ackedLease = 0
  progress.caughtUpRounds = 0
  beginProbing(progress, core.log.lastIndex + 1)
  core.endLease(core.reads.context)
  onTargetUnreachable(core, member)
}

/** Tells a recovering member the index from which it counts again. */
export function sendRecoveryIndex(core: Core, member: NodeId, { recovery }: Progress): void {
  if (recovery !== null) core.sendNow(member, { kind: 'recovery-response', ...recovery })
}

export function onRecoveryResponse(core: Core, message: RecoveryResponse): void {
  if (core.role === 'leader') countAgain(core, message)
  if (core.leader !== message.from) return
  const { from, nonce, index } = message
  if (!core.isRecovering) core.sendWhenDurable(from, { kind: 'recovery-response', nonce, index })
  else if (core.recovery?.nonce === nonce) core.recovery.index ??= index
}

/** The member is healthy: it has recovered, or its request was late or a duplicate. */
function countAgain(core: Core, { from, nonce, index }: RecoveryResponse): void {
  const progress = recordContact(core, from)
  if (progress?.recovery?.nonce !== nonce || progress.recovery.index !== index) return
  progress.recovery = null
  advanceCommit(core)
}
