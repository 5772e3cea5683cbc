import { assert } from '../../std/assert.ts'
import type { ProposalId } from '../../model/ids.ts'
import { isJoint } from './configuration.ts'
import { promoteCaughtUp, settleConfiguration } from './configuration-change.ts'
import type { Core } from './core.ts'
import { transferIfDiskFull } from './full-disk.ts'
import { countsTowardQuorum } from './progress.ts'
import { tallyVotes } from './quorum.ts'
import { renewLease } from './reads.ts'
import { sendRecoveryIndex } from './recovery.ts'
import { appendAsLeader, syncProgress, isActive, isReplicationDue, replicate, sendHeartbeat } from './replication.ts'
import { checkDisk } from './slow-disk.ts'
import { encodeTermId } from './term-list.ts'
import { continueTransfer, tickTransfer } from './transfer.ts'

/**
 * The leader's own duties: start its term, send heartbeats, and step down if it loses its quorum or its disk stalls.
 */

/**
 * The no-op commits the entries of earlier terms without waiting for a proposal (thesis 6.4). All members are told of
 * its commit immediately, because it decides the outcome of proposals made to earlier leaders. It also holds the
 * term's id (histories.ts).
 */
export function becomeLeader(core: Core): void {
  assert(core.role === 'candidate' && core.vote === core.id, 'a leader was a candidate')
  core.enter({ role: 'leader', term: core.term, leader: core.id })
  core.sinceEntryMs = 0
  syncProgress(core)
  const noop = appendAsLeader(core, { kind: 'noop', id: '' as ProposalId, data: encodeTermId(core.drawTermId()) })
  for (const progress of core.progress.values()) progress.awaitedCommit = noop.index
}

export function tickLeader(core: Core): void {
  core.electionElapsed += 1
  core.heartbeatElapsed += 1
  if (core.electionElapsed >= core.options.electionTicks) {
    core.electionElapsed = 0
    if (!hasQuorum(core)) {
      core.becomeFollower(core.term, null)
      return
    }
  }
  tickTransfer(core)
  if (!checkDisk(core)) {
    core.becomeFollower(core.term, null)
    return
  }
  if (core.heartbeatElapsed < core.options.heartbeatTicks) return
  core.heartbeatElapsed = 0
  renewLease(core)
  for (const [member, progress] of core.progress) {
    sendHeartbeat(core, member, progress)
    sendRecoveryIndex(core, member, progress)
  }
  promoteCaughtUp(core)
}

/**
 * CheckQuorum: whether a majority responded within an election timeout (thesis 6.2). A recovering member responds too, but
 * cannot help to commit. A leader that stayed for such members would accept writes that never end.
 */
function hasQuorum(core: Core): boolean {
  const answers = new Map([[core.id, true]])
  for (const [member, progress] of core.progress)
    if (isActive(core, progress) && countsTowardQuorum(progress)) answers.set(member, true)
  return tallyVotes(core.log.configuration, answers) === 'won'
}

/** Whether `lead` may have work to do. */
export function isLeadingDue(core: Core): boolean {
  const { transfer, isTransferDue, log } = core
  const { configuration } = log
  if (isTransferDue || transfer?.isTimeoutNowSent === false) return true
  return isJoint(configuration) || !configuration.voters.includes(core.id) || isReplicationDue(core)
}

/** Runs on every `take`, and acts on all events since the last one. */
export function lead(core: Core): void {
  settleConfiguration(core)
  if (core.role !== 'leader') return
  transferIfDiskFull(core)
  continueTransfer(core)
  replicate(core)
}
