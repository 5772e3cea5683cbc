import type { NodeId } from '../../model/ids.ts'
import type { Core } from './core.ts'
import type { Entry, Index, Term } from './entry.ts'
import { hasSpaceFor, chargeSpareBytes } from './full-disk.ts'
import { checkLeader, differsFromLeader, diverge } from './histories.ts'
import type { Message } from './messages.ts'
import { endRecovery, isHeldBack, detectLoss } from './recovery.ts'

/**
 * The follower's side of replication. It makes its log match the leader's, and responds once that is durable. Committed
 * entries never change. These functions receive only messages of the current term.
 */

/** A follower's log may grow to this multiple of the leader's limit. */
const followerLogFactor = 2

type AppendRequest = Extract<Message, { kind: 'append-request' }>
type HeartbeatRequest = Extract<Message, { kind: 'heartbeat-request' }>

export function onAppendRequest(core: Core, message: AppendRequest): void {
  if (!checkLeader(core, message)) return
  if (!follow(core, message) || isHeldBack(core)) return
  const { prevIndex, prevTerm, entries, commit } = message
  const { log } = core
  if (!log.matches(prevIndex, prevTerm)) {
    const hintIndex = Math.max(log.baseIndex, log.lastIndexWithTermAtMost(prevTerm, prevIndex))
    const hintTerm = log.term(hintIndex)
    core.sendWhenDurable(message.from, { kind: 'append-rejected', prevIndex, hintIndex, hintTerm })
    return
  }
  // Skip entries that the log already has, so that a late or short request truncates nothing (R5).
  const at = entries.findIndex((entry) => !log.matches(entry.index, entry.term))
  const newEntries = at < 0 ? [] : entries.slice(at)
  if (newEntries.length > 0 && (isOverfull(core) || !hasSpaceFor(core, newEntries))) return
  if (!appendFromLeader(core, newEntries)) return
  // Compacted entries were committed, so they match every leader's log.
  const match = Math.max(prevIndex + entries.length, log.baseIndex)
  core.matchedIndex = Math.max(core.matchedIndex, match)
  // The log is known to match the leader's only up to `match`.
  core.commitTo(Math.min(commit, match))
  endRecovery(core)
  core.sendWhenDurable(message.from, { kind: 'append-accepted', match })
}

/**
 * A heartbeat's commit index never exceeds what this node acknowledged in this term, but a recovering node may have
 * lost those entries.
 */
export function onHeartbeatRequest(core: Core, message: HeartbeatRequest): void {
  if (!checkLeader(core, message) || !follow(core, message)) return
  detectLoss(core, message.match)
  // An old copy may have other entries in place of those that this node has acknowledged.
  if (differsFromLeader(core, message, message.match)) core.isRecovering = true
  if (isHeldBack(core)) return
  const commit = core.isRecovering ? Math.min(message.commit, core.matchedIndex) : message.commit
  if (commit <= core.log.lastIndex) core.commitTo(commit)
  endRecovery(core)
  core.sendNow(message.from, {
    kind: 'heartbeat-response',
    read: message.read,
    isDiskFull: core.isDiskFull,
    ...(core.options.leaseReads && { honorsLease: true }),
    ...(core.syncTicks > 0 && { syncTicks: core.syncTicks }),
  })
}

/**
 * No leader lets its log grow this large, so the local state machine must be lagging, and with it the snapshots that
 * allow compaction. The request is dropped, and the leader resends it after a heartbeat.
 */
function isOverfull({ log, options }: Core): boolean {
  return log.bytes > followerLogFactor * options.logBytesMax
}

/** Accepts the sender as leader and resets the election timer. Returns false if this term has another leader. */
export function follow(core: Core, leader: { readonly from: NodeId; readonly term: Term }): boolean {
  if (core.leader !== null && core.leader !== leader.from) return false
  const wasFastElection = core.isFastElection
  core.fastElectionUntilTick = 0
  core.leaderHeardAtTick = core.ticks
  core.ballot = null
  core.isTransferDue = core.isDiskFull
  if (core.role !== 'follower' || core.leader !== leader.from) {
    core.becomeFollower(leader.term, leader.from)
    return true
  }
  core.electionElapsed = 0
  if (wasFastElection) core.electionTimeout = core.drawElectionTimeout()
  return true
}

/**
 * Appends the entries, truncating a conflicting suffix. Returns false if that would overwrite a committed entry, and this
 * node has therefore diverged. Only a leader whose release sends no list of terms gets that far (histories.ts).
 */
function appendFromLeader(core: Core, newEntries: readonly Entry[]): boolean {
  const first: Index | undefined = newEntries[0]?.index
  if (first === undefined) return true
  if (first <= core.commitIndex) {
    diverge(core, first)
    return false
  }
  if (first <= core.log.lastIndex) core.log.truncateFrom(first)
  core.log.append(newEntries)
  chargeSpareBytes(core, newEntries)
  return true
}
