import { unreachable } from '../../std/assert.ts'
import type { Core } from './core.ts'
import { noteDirectory } from './directories.ts'
import { onPreVoteRequest, onTimeoutNow, onVoteRequest, onVoteResponse } from './election.ts'
import { onAppendRequest, onHeartbeatRequest } from './follower.ts'
import { onHistoryRequest } from './histories.ts'
import type { Message } from './messages.ts'
import { onPropose, onProposeRefused } from './proposals.ts'
import { confirmReads, onReadRefused, onReadRequest, onReadResponse } from './reads.ts'
import { onRecoveryRequest, onRecoveryResponse } from './recovery.ts'
import { acknowledged, onAppendAccepted, onAppendRejected, onHeartbeatResponse } from './replication.ts'
import { isWellFormed } from './well-formed.ts'
import { joinElection } from './slow-disk.ts'

/**
 * Message intake: filters by sender, applies the term rules, and dispatches. An invalid message is dropped, and never
 * causes an exception.
 */

/** Adopts a higher term where required (paper 5.1), then dispatches the message. */
export function receive(core: Core, message: Message): void {
  if (message.to !== core.id || !isWellFormed(message)) return
  if (core.divergedAt !== undefined) return
  if (!noteDirectory(core, message) || !acceptsSender(core, message)) return
  if (message.term < core.term) {
    receiveStale(core, message)
    return
  }
  if (message.term > core.term && raisesTerm(message)) {
    if (message.kind === 'vote-request' && core.isSticky && !message.transfer) return
    core.becomeFollower(message.term, null)
    // The target of a leadership transfer may answer with its new term while its vote requests still wait for its disk.
    // Wait for those, because a rival campaign would undo the transfer.
    if (message.kind !== 'vote-request') joinElection(core, message.term)
  }
  switch (message.kind) {
    case 'pre-vote-request':
      onPreVoteRequest(core, message)
      return
    case 'vote-request':
      onVoteRequest(core, message)
      return
    case 'pre-vote-response':
    case 'vote-response':
      onVoteResponse(core, message)
      return
    case 'append-request':
      onAppendRequest(core, message)
      return
    case 'append-accepted':
      onAppendAccepted(core, message)
      return
    case 'append-rejected':
      onAppendRejected(core, message)
      return
    case 'snapshot-installed':
      acknowledged(core, message.from, message.index)
      return
    case 'heartbeat-request':
      onHeartbeatRequest(core, message)
      return
    case 'heartbeat-response':
      onHeartbeatResponse(core, message)
      if (core.role === 'leader') confirmReads(core)
      return
    case 'history-request':
      onHistoryRequest(core, message.from)
      return
    case 'timeout-now':
      onTimeoutNow(core, message)
      return
    case 'read-request':
      onReadRequest(core, message)
      return
    case 'read-response':
      onReadResponse(core, message)
      return
    case 'read-refused':
      onReadRefused(core, message)
      return
    case 'propose':
      onPropose(core, message)
      return
    case 'propose-refused':
      onProposeRefused(core, message)
      return
    case 'recovery-request':
      onRecoveryRequest(core, message)
      return
    case 'recovery-response':
      onRecoveryResponse(core, message)
      return
    default:
      unreachable(message)
  }
}

/**
 * A message with a lower term changes nothing, but a request gets a response with the current term. That makes a
 * deposed leader step down, so that a node whose term ran ahead can rejoin. The refusal of a proposal stays valid in
 * any later term.
 */
function receiveStale(core: Core, message: Message): void {
  switch (message.kind) {
    case 'append-request':
      core.sendWhenDurable(message.from, {
        kind: 'append-rejected',
        prevIndex: message.prevIndex,
        hintIndex: 0,
        hintTerm: 0,
      })
      return
    case 'heartbeat-request':
      core.sendNow(message.from, { kind: 'heartbeat-response', read: 0, isDiskFull: core.isDiskFull })
      return
    case 'pre-vote-request':
      onPreVoteRequest(core, message)
      return
    case 'vote-request':
      onVoteRequest(core, message)
      return
    case 'propose':
      onPropose(core, message)
      return
    case 'propose-refused':
      onProposeRefused(core, message)
      return
    case 'read-request':
      onReadRequest(core, message)
      return
    case 'pre-vote-response':
    case 'vote-response':
    case 'append-accepted':
    case 'append-rejected':
    case 'snapshot-installed':
    case 'heartbeat-response':
    case 'history-request':
    case 'timeout-now':
    case 'read-response':
    case 'read-refused':
    case 'recovery-request':
    case 'recovery-response':
      return
    default:
      unreachable(message)
  }
}

/**
 * Accepts messages from members. A non-member is accepted only if it may belong to a newer configuration (thesis 4.1),
 * as a leader of this or a later term or a candidate with a more up-to-date log, or if it is responding to the leader
 * that is removing it. No other node can change this node's term, and no message makes its sender a member.
 */
function acceptsSender(core: Core, message: Message): boolean {
  if (message.from === core.id) return false
  const isCandidate = message.kind === 'pre-vote-request' || message.kind === 'vote-request'
  if (isCandidate && core.isRecovering) return false
  if (core.knows(message.from, message.directory) || core.leader === message.from) return true
  if (message.kind === 'append-request' || message.kind === 'heartbeat-request') return message.term >= core.term
  if (message.kind === 'append-accepted' || message.kind === 'append-rejected' || message.kind === 'history-request') {
    return message.term === core.term && core.progress.has(message.from)
  }
  return isCandidate && !core.log.reaches(message.lastIndex, message.lastTerm)
}

/** A pre-vote carries a term that no node has entered yet. All other messages carry the sender's real term. */
function raisesTerm(message: Message): boolean {
  if (message.kind === 'pre-vote-request') return false
  return !(message.kind === 'pre-vote-response' && message.granted)
}
