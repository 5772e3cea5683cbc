import { assert } from '../../std/assert.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Core } from './core.ts'
import type { Index } from './entry.ts'
import { checkLeader } from './histories.ts'
import type { Message } from './messages.ts'
import type { ReadRound, RemoteRead } from './pending-reads.ts'
import { isVoter, quorumIndex } from './quorum.ts'
import { sendHeartbeat } from './replication.ts'

/**
 * Linearizable reads by ReadIndex (thesis 6.4). The leader records its commit index and confirms its leadership with a
 * round of heartbeats. The reader then waits until that index is applied. All reads of one `take` share a round. The
 * leader must first have committed an entry of its own term, and followers forward their reads to it.
 *
 * With `leaseReads`, a confirmed round also grants a lease for the time in which its quorum elects no other leader,
 * counted from when the round was sent.
 */

type ReadRequest = Extract<Message, { kind: 'read-request' }>
type ReadResponse = Extract<Message, { kind: 'read-response' }>
type ReadRefused = Extract<Message, { kind: 'read-refused' }>

export function read(core: Core, id: number): void {
  if (core.leader === null || core.reads.size >= core.options.pendingReadsMax) core.readsRefused.push(id)
  else core.reads.add(id)
}

/** Starts processing the reads that arrived since the last `take`. */
export function beginReads(core: Core): void {
  if (!core.reads.hasNew) return
  if (core.role !== 'leader') {
    assert(core.leader !== null, 'a read without a leader is refused')
    core.sendNow(core.leader, { kind: 'read-request', id: core.reads.forward(core.ticks) })
  } else if (core.hasCommittedOwnTerm) {
    if (core.ticks < core.leaseUntilTick) answer(core, { ...core.reads.endNew(), index: core.commitIndex })
    else startReadRound(core)
  }
}

function startReadRound(core: Core): void {
  core.reads.beginRound(core.commitIndex, core.ticks)
  for (const [member, progress] of core.progress) {
    if (isVoter(core.log.configuration, member)) sendHeartbeat(core, member, progress)
  }
  confirmReads(core)
}

/** Called before each round of heartbeats, so that the round also renews the lease. */
export function renewLease(core: Core): void {
  if (!core.options.leaseReads || !core.hasCommittedOwnTerm) return
  core.reads.beginRound(core.commitIndex, core.ticks)
  confirmReads(core)
}

/** Completes the rounds that a quorum has acknowledged. */
export function confirmReads(core: Core): void {
  for (const round of core.reads.endRounds(quorumContext(core, 'ackedRead'))) {
    answer(core, round)
    extendLease(core, round)
  }
}

function quorumContext(core: Core, acked: 'ackedRead' | 'ackedLease'): number {
  return quorumIndex(core.log.configuration, (voter) =>
    voter === core.id ? core.reads.context : (core.progress.get(voter)?.[acked] ?? 0),
  )
}

/**
 * Clock drift is assumed to be at most one heartbeat per election timeout. A tick may also be up to one interval late,
 * so a span of ticks may be one longer on the leader and two shorter on a voter.
 */
function extendLease(core: Core, round: ReadRound): void {
  const { leaseReads, electionTicks, heartbeatTicks } = core.options
  if (!leaseReads || round.context <= core.leaseAfterContext) return
  // A voter without `leaseReads` may join an early election, so its answer confirms reads but grants no lease.
  if (round.context > quorumContext(core, 'ackedLease')) return
  core.leaseUntilTick = round.sentAtTick + electionTicks - heartbeatTicks - lateTicks
}

const lateTicks = 3

function answer(
  core: Core,
  batch: { readonly own: readonly number[]; readonly remote: readonly RemoteRead[]; readonly index: Index },
): void {
  const { own, remote, index } = batch
  for (const id of own) core.readable.push({ id, index })
  for (const { from, id } of remote) {
    core.sendNow(from, { kind: 'read-response', id, index, termId: core.termId })
    const progress = core.progress.get(from)
    if (progress === undefined) continue
    // The response doubles as a commit notification, unless the member may still lack entries up to `index`.
    if (progress.match >= index) progress.sentCommit = Math.max(progress.sentCommit, index)
    else progress.awaitedCommit = Math.max(progress.awaitedCommit, index)
  }
}

export function onReadRequest(core: Core, message: ReadRequest): void {
  const { from, id } = message
  const isLeaderOfItsTerm = core.role === 'leader' && message.term === core.term
  if (isLeaderOfItsTerm && core.reads.size < core.options.pendingReadsMax) core.reads.addRemote({ from, id })
  else core.sendNow(from, { kind: 'read-refused', id })
}

/** The read index also advances the commit index, as far as this log is known to match the leader's. */
export function onReadResponse(core: Core, message: ReadResponse): void {
  if (core.leader !== message.from || core.role === 'leader' || !checkLeader(core, message)) return
  const { id: request, index } = message
  for (const id of core.reads.endForwarded(request)) core.readable.push({ id, index })
  core.commitTo(Math.min(index, core.matchedIndex))
}

export function onReadRefused(core: Core, message: ReadRefused): void {
  if (core.leader === message.from) refuseForwarded(core, message.id)
}

export function refuseForwarded(core: Core, request: number): void {
  core.readsRefused.push(...core.reads.endForwarded(request))
}

/** Fails the forwarded reads when the link to the leader breaks. */
export function failForwarded(core: Core, peer: NodeId): void {
  if (core.leader === peer) core.readsRefused.push(...core.reads.endForwardedUntil(core.ticks))
}

/** Fails forwarded reads that got no response in time. A read takes two round trips where a heartbeat takes one. */
export function tickReads(core: Core): void {
  core.readsRefused.push(...core.reads.endForwardedUntil(core.ticks - 2 * core.options.electionTicks))
}
