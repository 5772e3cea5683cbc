import { differAt, firstDifference, termAt, type TermStarts } from '../../model/cluster/term-starts.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Core } from './core.ts'
import type { Index } from './entry.ts'
import { sendHeartbeat } from './replication.ts'

/**
 * A node never continues another history.
 *
 * Raft takes two entries with the same index and term for the same entry, and trusts that a leader has every committed
 * entry. Both hold only while no voter forgets. A copied data directory or a restored image of a machine has forgotten
 * votes and entries. With such voters, one term can have two leaders, and a leader can lack committed entries. The lost
 * writes cannot be brought back. But the logs must not be joined, or nodes would answer one read differently for good.
 *
 * ## Rules
 *
 * 1. A leader draws a random id for its term, and writes it into the term's first entry. Every log keeps the list of its
 *    terms, each with its first index and its id (term-list.ts).
 * 2. Each message by which a leader can change a follower's log or state, or answer its read, names that id.
 * 3. A follower heeds such a message only after it has compared its own list with that leader's. The leader sends it
 *    while it probes, and otherwise on request. Until then the follower confirms no read, and serves none.
 * 4. If the lists differ at an index that the follower has committed, it has _diverged_. It then ignores all messages,
 *    and never writes to its log again. consensus/history-check.ts tells the other nodes, and stops this one.
 * 5. If they differ only later, the follower's entries from there on are discarded like any that conflict.
 *
 * ## Safety
 *
 * A restart ends a leader's term, so only one process ever appends under an id, and it never rewrites its own log. Hence
 * two logs that have the same id at an index have the same entry there. By induction they also have the same entries
 * before it: that leader's log had them, and a follower takes an entry only on top of a prefix of that log. For Raft's
 * own check of the previous index and term can be misled only by a term that is in both lists with different ids, or by
 * compacted entries. Rule 5 has removed the first case before any append is heeded. Rule 4 covers the second, because
 * compacted entries are committed, and it equally covers a snapshot that would replace committed entries.
 *
 * So a follower's committed entries are always a prefix of the log of the leader that it follows. It serves a read only
 * after it has applied that leader's read index, and so from the same entries as the leader.
 *
 * Without a copy, a leader has every committed entry (paper 5.4.3), so rule 4 never stops a node.
 *
 * ## Limits
 *
 * An unknown id matches, as it does in Raft. That is so for the terms of a leader from before feature level 12. A follower
 * whose last committed entry is older than the leader's whole list takes that leader's snapshot unchecked. And a node may
 * not know that its last entries are committed, so rule 5 can discard acknowledged writes.
 */

/** What a leader's message says about its history. A release before feature level 12 sends neither field. */
export type LeaderClaim = {
  readonly from: NodeId
  readonly termId?: number | undefined
  readonly terms?: TermStarts | undefined
}

/** Rule 3. Returns false if the message must be dropped. It is of the current term. */
export function checkLeader(core: Core, { from, termId, terms }: LeaderClaim): boolean {
  if (termId === undefined || termId === core.compared?.termId) return true
  if (core.log.lastIndex > 0) {
    // If this term already has a leader, it has two.
    if (core.leader !== null) core.becomeFollower(core.term, null)
    if (terms === undefined) core.sendNow(from, { kind: 'history-request' })
    if (terms === undefined || !compare(core, terms)) return false
  }
  core.compared = { termId, terms: terms ?? [] }
  return true
}

/** Whether this node may heed the leader that has drawn this id. An empty log has nothing to compare. */
export function hasCompared({ compared, log }: Core, termId: number | undefined): boolean {
  return termId === undefined || termId === compared?.termId || log.lastIndex === 0
}

/** Rules 4 and 5. Returns false if this node has diverged. */
function compare(core: Core, leaderTerms: TermStarts): boolean {
  const { log } = core
  const index = firstDifference(log.terms, leaderTerms, log.lastIndex)
  if (index === null) return true
  if (index <= core.commitIndex) diverge(core, index)
  else if (shareTermFrom(log.terms, leaderTerms, index)) log.truncateFrom(index)
  return core.divergedAt === undefined
}

/** Whether a term occurs in both logs at or after `index`. Otherwise Raft finds the conflict by itself. */
function shareTermFrom(a: TermStarts, b: TermStarts, index: Index): boolean {
  const lowest = Math.max(termAt(a, index)?.term ?? 0, termAt(b, index)?.term ?? 0)
  return a.some(({ term }) => term >= lowest && b.some((other) => other.term === term))
}

/** Rule 4. This node's committed entries from `index` on are not in the history that goes on. */
export function diverge(core: Core, index: Index): void {
  core.divergedAt ??= index
  core.becomeFollower(core.term, null)
}

/** Whether this node has another entry at `index` than the leader that it has compared itself with. */
export function differsFromLeader({ compared, log }: Core, { termId }: LeaderClaim, index: Index): boolean {
  return compared !== null && termId === compared.termId && differAt(log.terms, compared.terms, index)
}

export function onHistoryRequest(core: Core, from: NodeId): void {
  const progress = core.progress.get(from)
  if (progress !== undefined) sendHeartbeat(core, from, progress, core.log.terms)
}
