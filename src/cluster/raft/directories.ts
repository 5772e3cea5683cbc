import type { DirectoryId, NodeId, ProposalId } from '../../model/ids.ts'
import { directoryOf, isVacant, mayBe } from './configuration.ts'
import { appendConfiguration, planChange } from './configuration-change.ts'
import type { Core } from './core.ts'
import type { Message } from './messages.ts'
import { newProgress } from './progress.ts'
import { onTargetUnreachable } from './transfer.ts'

/**
 * A member is a data directory, not a name.
 *
 * Raft is safe only if an id always means the same log. But a replacement, or a removal and a new join, gives a node id
 * to a second log. If the old machine then votes under that id, it can help to elect a leader that lacks what its
 * successor has acknowledged. So each log has a random directory id, which is lost only together with the log, and every
 * message carries that of its sender.
 *
 * ## Rules
 *
 * 1. The configuration records the directory of each member. Another directory with that node id is no member: its
 *    votes and acknowledgements count for nothing, and it does not campaign. A member without a record counts by name.
 * 2. Like any other node that is no member, such a directory is followed if it leads, and may get a vote if its log is
 *    newer (receive.ts). The receiver's configuration may be the outdated one.
 * 3. A vote goes to one directory. A node does not repeat a vote from before its start, because the disk has only the
 *    name (election.ts).
 * 4. A leader's progress describes one directory, and begins anew when another one answers.
 * 5. A member's first record needs an acknowledgement in this term, and no recovery. Once a configuration has any
 *    record, no learner is promoted without one (configuration-change.ts).
 * 6. An empty directory may take the place of any learner, and only an empty one may fill a vacant place. It gets no
 *    entry until its record is committed. Otherwise a change of leader could leave it neither empty nor recorded.
 *
 * ## Safety
 *
 * Take a pair of node id and directory as the id of the Raft paper. By (1), (3) and (4), every quorum is counted in
 * such pairs, and the pairs never share a log. By (5) and (6), the pair of a voter never changes: a directory becomes a
 * voter only by a promotion, and ceases to be one only by a demotion or a removal, each through a joint configuration.
 * A change of a learner's directory affects no quorum. So the proof of the thesis (4.3) applies as it is. To it, a
 * replaced machine is a removed member that has not heard of its removal.
 *
 * A configuration without a record of a member counts whichever directory has the name. That is safe for a node whose
 * configuration is outdated: a later directory of that name does not vote or count until it has recovered
 * (recovery.ts), and then has a newer log than that node. It is not safe if the name has changed hands before any record
 * was made, as in releases before feature level 11. The first record must then name the successor, which is why the
 * caller checks generations (features/cluster/membership/directory/directory-records.ts).
 *
 * An old copy of a directory has the right id. consensus/start-check.ts and histories.ts cover that case.
 */

/** The leader's check of a message's sender. Returns false if the message must be dropped. */
export function noteDirectory(core: Core, message: Message): boolean {
  const { from, directory } = message
  const progress = core.progress.get(from)
  if (progress === undefined) return true
  if (!mayBe(core.log.configuration, from, directory)) return !isAnswer(message) || offerPlace(core, message)
  if (message.kind === 'recovery-request' && awaitsRecord(core, from)) return false
  if (progress.directory !== undefined && progress.directory !== directory) restartProgress(core, from, directory)
  else progress.directory = directory
  return true
}

/** Requests of another directory are left to receive.ts, because it may belong to a later configuration. */
function isAnswer({ kind }: Message): boolean {
  return !['pre-vote-request', 'vote-request', 'append-request', 'heartbeat-request'].includes(kind)
}

/**
 * Rule 6: lets an empty directory take a learner's place. The sender repeats its request with every heartbeat, so a
 * change that must wait is skipped.
 */
function offerPlace(core: Core, message: Message): false {
  const { from: node, directory, term } = message
  const isEmpty = message.kind === 'recovery-request' && message.isEmpty === true
  if (!isEmpty || directory === undefined || term !== core.term || core.transfer !== null) return false
  const changed = planChange(core, { kind: 'record', node, directory }, { isEmpty })
  if (typeof changed === 'string') return false
  appendConfiguration(core, '' as ProposalId, changed)
  restartProgress(core, node, directory)
  return false
}

/** Whether the member has taken a learner's place, and that is not committed yet. */
function awaitsRecord({ log, commitIndex }: Core, node: NodeId): boolean {
  if (log.configurationIndex <= commitIndex) return false
  const committed = log.configurationAt(commitIndex)
  const before = directoryOf(committed, node)
  return isVacant(committed, node) || (before !== undefined && before !== directoryOf(log.configuration, node))
}

function restartProgress(core: Core, node: NodeId, directory: DirectoryId | undefined): void {
  const leaving = core.progress.get(node)?.leaving ?? null
  core.progress.set(node, { ...newProgress(core.log.lastIndex), directory, leaving })
  core.endLease(core.reads.context)
  onTargetUnreachable(core, node)
}
