import type { TermStarts } from '../../model/cluster/term-starts.ts'
import { assert } from '../../std/assert.ts'
import { compareIds } from '../../model/ids.ts'
import type { NodeId, ProposalId } from '../../model/ids.ts'
import type { Core } from './core.ts'
import type { MemberProgress } from './effects.ts'
import { entryBytes } from './entry.ts'
import type { Entry, EntryKind, Index } from './entry.ts'
import type { Message } from './messages.ts'
import { countsTowardQuorum, newProgress } from './progress.ts'
import type { Progress } from './progress.ts'
import { otherMembers, quorumIndex } from './quorum.ts'

/**
 * The leader's side of log replication and commitment. `replicate` decides what to send on each `take`, so entries
 * appended in between share one request. A lost message causes only a short delay, because the leader follows up with a
 * member that responds to heartbeats but not to appends.
 */

type AppendAccepted = Extract<Message, { kind: 'append-accepted' }>
type AppendRejected = Extract<Message, { kind: 'append-rejected' }>
type HeartbeatResponse = Extract<Message, { kind: 'heartbeat-response' }>

/**
 * Appends an entry of the leader's term. Its log time follows the wall clock but never decreases. If log time is ahead,
 * as after a leader with a fast clock, it advances at half speed. Otherwise nothing would expire until the clock caught
 * up.
 */
export function appendAsLeader(core: Core, content: { kind: EntryKind; id: ProposalId; data: Uint8Array }): Entry {
  const { log, term, now, sinceEntryMs } = core
  const time = Math.max(now, log.lastTime + Math.floor(sinceEntryMs / 2))
  const entry: Entry = { index: log.lastIndex + 1, term, kind: content.kind, id: content.id, time, data: content.data }
  core.sinceEntryMs = 0
  log.append([entry])
  if (entry.id !== '') core.ownTermIds.add(entry.id)
  if (entry.kind === 'configuration') syncProgress(core)
  return entry
}

/**
 * Updates the replication targets to the newest configuration. A removed member still gets entries for an election
 * timeout, or until it is told that its removal is committed, so that it does not start campaigning.
 */
export function syncProgress(core: Core): void {
  const { log, progress, ticks, options } = core
  const before = new Map(progress)
  const members = new Set(otherMembers(log.configuration, core.id))
  progress.clear()
  for (const node of [...new Set([...members, ...before.keys()])].sort(compareIds)) {
    const known = before.get(node)
    if (!members.has(node) && known !== undefined) {
      known.leaving ??= { index: log.lastIndex, untilTick: ticks + options.electionTicks }
      known.awaitedCommit = known.leaving.index
      progress.set(node, known)
    } else {
      // A re-added member may have lost its log, so reset its progress.
      progress.set(node, known?.leaving === null ? known : newProgress(log.lastIndex))
    }
  }
}

/** Sends each member what it needs and may receive now: entries, a probe, a snapshot or an awaited commit index. */
export function replicate(core: Core): void {
  for (const [member, progress] of core.progress) {
    const { leaving } = progress
    if (leaving !== null && (progress.sentCommit >= leaving.index || core.ticks >= leaving.untilTick)) {
      core.progress.delete(member)
      continue
    }
    while (canSendMore(core, progress)) {
      if (progress.next <= core.log.baseIndex) sendSnapshot(core, member, progress)
      else sendAppend(core, member, progress)
    }
    if (isCommitAwaited(core, progress)) sendHeartbeat(core, member, progress)
  }
}

/** Whether `replicate` has work to do. */
export function isReplicationDue(core: Core): boolean {
  for (const progress of core.progress.values())
    if (progress.leaving !== null || canSendMore(core, progress) || isCommitAwaited(core, progress)) return true
  return false
}

function canSendMore({ log, options, ticks }: Core, { awaiting, state, next, inflights }: Progress): boolean {
  if (awaiting !== 'nothing') return false
  if (state === 'probe' || next <= log.baseIndex) return true
  // A near member answers within the tick, so further entries wait for its answer and then share a request. Once a
  // request has been in flight across a tick, the member is distant, and entries do not wait.
  if (inflights.hasOnlyNew(options.inflightNewMax ?? Infinity, ticks)) return false
  return next <= log.lastIndex && !inflights.isFull(options.inflightMax, options.inflightBytesMax)
}

/** Whether the member awaits a commit, and a higher commit index can be sent to it now. */
function isCommitAwaited({ commitIndex }: Core, { awaitedCommit, sentCommit: toldCommit, match }: Progress): boolean {
  return awaitedCommit > toldCommit && Math.min(match, commitIndex) > toldCommit
}

/** Makes `replicate` tell each member that `index` is committed. Does nothing unless this node leads. */
export function announceCommit(core: Core, index: Index): void {
  for (const progress of core.progress.values())
    progress.awaitedCommit = Math.max(progress.awaitedCommit, Math.min(index, core.commitIndex))
}

/** Sends entries from `next` on: one when probing, otherwise a full batch. */
function sendAppend(core: Core, member: NodeId, progress: Progress): void {
  const isProbe = progress.state === 'probe'
  const entries = core.log.batch(progress.next, isProbe ? 0 : core.options.appendBytesMax)
  const last = entries.at(-1)
  sendEntries(core, { member, progress, prevIndex: progress.next - 1, entries })
  if (isProbe) progress.awaiting = 'answer'
  if (isProbe || last === undefined) return
  if (progress.inflights.isEmpty) progress.sentAtTick = core.ticks
  progress.inflights.add(
    last.index,
    entries.reduce((sum, entry) => sum + entryBytes(entry), 0),
    core.ticks,
  )
  progress.next = last.index + 1
}

function sendEntries(
  core: Core,
  request: { member: NodeId; progress: Progress; prevIndex: Index; entries: readonly Entry[] },
): void {
  const { member, progress, prevIndex, entries } = request
  assert(progress.match < progress.next, 'what is acknowledged is not sent again')
  if (progress.state === 'probe') progress.sentAtTick = core.ticks
  const upTo = prevIndex + entries.length
  progress.sentCommit = Math.max(progress.sentCommit, Math.min(core.commitIndex, upTo))
  core.sendNow(member, {
    kind: 'append-request',
    prevIndex,
    prevTerm: core.log.term(prevIndex),
    entries,
    commit: core.commitIndex,
    termId: core.termId,
    terms: termsFor(core, progress),
  })
}

/** A member that is being probed has probably not compared its log with this leader's yet (histories.ts). */
function termsFor(core: Core, { state }: Progress): TermStarts | undefined {
  return state === 'probe' ? core.log.terms : undefined
}

/** The member needs compacted entries. It gets the newest snapshot, and no entries meanwhile. */
function sendSnapshot(core: Core, member: NodeId, progress: Progress): void {
  const { snapshot } = core.log
  assert(snapshot !== null, 'a snapshot stands for what is compacted')
  progress.state = 'snapshot'
  progress.awaiting = 'answer'
  progress.snapshot = snapshot
  progress.sentAtTick = core.ticks
  progress.inflights.clear()
  core.sendSnapshot.push({ peer: member, term: core.term, snapshot })
}

/**
 * The commit index is capped at what the member acknowledged, because the rest of its log may be from another leader.
 */
export function sendHeartbeat(core: Core, member: NodeId, progress: Progress, terms = termsFor(core, progress)): void {
  const commit = Math.min(progress.match, core.commitIndex)
  progress.sentCommit = Math.max(progress.sentCommit, commit)
  const read = core.reads.awaitedContext
  core.sendNow(member, { kind: 'heartbeat-request', commit, read, match: progress.match, termId: core.termId, terms })
}

export function onAppendAccepted(core: Core, message: AppendAccepted): void {
  acknowledged(core, message.from, message.match)
}

/** The member's durable log or snapshot matches this leader's log up to `match`. */
export function acknowledged(core: Core, member: NodeId, match: Index): void {
  const progress = recordContact(core, member)
  if (progress === undefined || match > core.log.lastIndex) return
  const hasAdvanced = match > progress.match
  if (hasAdvanced) progress.sentAtTick = core.ticks
  progress.match = Math.max(progress.match, match)
  progress.inflights.freeUpTo(progress.match)
  if (progress.state === 'probe' && (hasAdvanced || match >= progress.next - 1)) beginReplicating(progress)
  if (progress.state === 'snapshot' && match >= Math.min(progress.snapshot?.index ?? 0, core.log.baseIndex)) {
    beginReplicating(progress)
  }
  progress.next = Math.max(progress.next, progress.match + 1)
  advanceCommit(core)
}

function beginReplicating(progress: Progress): void {
  progress.state = 'replicate'
  progress.awaiting = 'nothing'
  progress.snapshot = null
  progress.next = progress.match + 1
}

/**
 * Backs up to where the logs may match. The follower's hint is its last entry with a term no higher than the requested
 * one. The leader's entries with a higher term than the hint's cannot match either. Each probe thus skips at least a
 * whole term rather than one entry.
 */
export function onAppendRejected(core: Core, message: AppendRejected): void {
  const { from, prevIndex, hintIndex, hintTerm } = message
  const progress = recordContact(core, from)
  if (progress === undefined || progress.state === 'snapshot' || prevIndex >= progress.next) return
  const isAnswerToProbe = progress.awaiting === 'answer' && prevIndex === progress.next - 1
  if (progress.state === 'probe' && !isAnswerToProbe) return
  if (prevIndex <= progress.match) {
    if (countsTowardQuorum(progress)) return
    // The acknowledgement predates the member's loss.
    progress.match = 0
    progress.sentCommit = 0
  }
  const agree = core.log.lastIndexWithTermAtMost(hintTerm, Math.min(hintIndex, prevIndex - 1))
  beginProbing(progress, Math.max(progress.match, agree) + 1)
}

export function beginProbing(progress: Progress, next: Index): void {
  progress.state = 'probe'
  progress.awaiting = 'nothing'
  progress.snapshot = null
  progress.next = next
  progress.inflights.clear()
}

/** If a live member has left a request unanswered for too long, the request or its response was lost, so follow up. */
export function onHeartbeatResponse(core: Core, message: HeartbeatResponse): void {
  const progress = recordContact(core, message.from)
  if (progress === undefined) return
  progress.isDiskFull = message.isDiskFull
  progress.syncTicks = message.syncTicks ?? 0
  if (countsTowardQuorum(progress) && message.read <= core.reads.context) {
    progress.ackedRead = Math.max(progress.ackedRead, message.read)
    if (message.honorsLease === true) progress.ackedLease = Math.max(progress.ackedLease, message.read)
  }
  const { heartbeatTicks, electionTicks } = core.options
  const waitedTicks = core.ticks - progress.sentAtTick
  if (progress.state === 'snapshot') {
    if (progress.awaiting === 'answer' && waitedTicks >= electionTicks) followUpSnapshot(core, message.from, progress)
  } else if (waitedTicks >= heartbeatTicks) {
    if (progress.state === 'probe') progress.awaiting = 'nothing'
    else if (!progress.inflights.isEmpty) followUpEntries(core, message.from, progress)
  }
}

/** Sends an empty request after all sent entries. It is accepted if they arrived, and rejected otherwise. */
function followUpEntries(core: Core, member: NodeId, progress: Progress): void {
  progress.sentAtTick = core.ticks
  const prevIndex = progress.next - 1
  if (prevIndex >= core.log.baseIndex) sendEntries(core, { member, progress, prevIndex, entries: [] })
  else beginProbing(progress, progress.match + 1)
}

/** Sends an empty request that is accepted if the snapshot was installed and only the acknowledgement was lost. */
function followUpSnapshot(core: Core, member: NodeId, progress: Progress): void {
  const { snapshot } = progress
  assert(snapshot !== null, 'a snapshot is on its way')
  progress.sentAtTick = core.ticks
  const { index: prevIndex, term: prevTerm } = snapshot
  core.sendNow(member, {
    kind: 'append-request',
    prevIndex,
    prevTerm,
    entries: [],
    commit: prevIndex,
    termId: core.termId,
  })
}

/** The link broke. Requests in flight count as lost, and replication pauses until the member is heard again. */
export function onUnreachable(core: Core, peer: NodeId): void {
  const progress = core.progress.get(peer)
  // A snapshot transfer has its own lane, and reports its own failure.
  if (progress === undefined || progress.state === 'snapshot') return
  beginProbing(progress, progress.state === 'probe' ? progress.next : progress.match + 1)
  progress.awaiting = 'sign-of-life'
}

/** The snapshot is resent, if still needed, once the member is heard again. */
export function onSnapshotFailed(core: Core, peer: NodeId): void {
  const progress = core.progress.get(peer)
  if (progress?.state !== 'snapshot') return
  beginProbing(progress, progress.match + 1)
  progress.awaiting = 'sign-of-life'
}

export function recordContact(core: Core, from: NodeId): Progress | undefined {
  const progress = core.progress.get(from)
  if (progress === undefined) return undefined
  progress.heardAtTick = core.ticks
  if (progress.awaiting === 'sign-of-life') progress.awaiting = 'nothing'
  return progress
}

/**
 * Commits what a quorum has durable, counting the leader by its own disk (R2). Only an entry of the current term is
 * committed by counting, and earlier entries are committed with it (paper 5.4.2).
 */
export function advanceCommit(core: Core): void {
  const index = quorumIndex(core.log.configuration, (voter) =>
    voter === core.id ? core.log.durableIndex : countedMatch(core, voter),
  )
  if (index > core.commitIndex && core.log.term(index) === core.term) core.commitTo(index)
}

function countedMatch(core: Core, voter: NodeId): Index {
  const progress = core.progress.get(voter)
  return progress !== undefined && countsTowardQuorum(progress) ? progress.match : 0
}

/** Whether the member was heard within the last election timeout. */
export function isActive(core: Core, progress: Progress): boolean {
  return core.ticks - progress.heardAtTick <= core.options.electionTicks
}

export function memberProgress(core: Core): readonly MemberProgress[] {
  const members = [...core.progress].filter(([, { leaving }]) => leaving === null)
  return members.map(([node, progress]) => {
    const { match, state } = progress
    const isDiskFull = progress.isDiskFull === true
    return {
      node,
      match,
      state,
      isActive: isActive(core, progress),
      isRecovering: !countsTowardQuorum(progress),
      isDiskFull,
    }
  })
}
