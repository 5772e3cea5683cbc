import { assert } from '../../std/assert.ts'
import type { Core } from './core.ts'
import type { ReceivedSnapshot, SnapshotMeta } from './effects.ts'
import type { Index } from './entry.ts'
import { follow } from './follower.ts'
import { checkLeader } from './histories.ts'
import { endRecovery, isHeldBack } from './recovery.ts'
import { isActive } from './replication.ts'

/**
 * Log compaction (paper 7). A local snapshot lets the log start later. A leader's snapshot replaces a log that is too
 * short or conflicts. Unapplied entries are never compacted, and committed entries are never replaced.
 */

/** The metadata for a snapshot taken after applying `index`, or null if it would cover nothing new. */
export function snapshotMeta(core: Core, index: Index): SnapshotMeta | null {
  const { log } = core
  if (index <= log.snapshotIndex || index > core.deliveredIndex) return null
  return {
    index,
    term: log.term(index),
    time: log.time(index),
    configuration: log.configurationAt(index),
    terms: log.termsUpTo(index),
  }
}

/** Compacts the log once a local snapshot is durable. Some entries are kept for slightly lagging members. */
export function onSnapshotted(core: Core, snapshot: SnapshotMeta): void {
  const { log } = core
  if (snapshot.index <= log.snapshotIndex) return
  assert(snapshot.index <= core.deliveredIndex, 'a snapshot holds what was applied')
  const firstIndex = firstRetainedIndex(core, snapshot)
  for (const entry of log.compact(firstIndex, snapshot)) core.ownTermIds.delete(entry.id)
}

/**
 * Periodically compacts further. That is possible once members have caught up, or if the node stopped before the log on
 * disk recorded its snapshot. It waits until the state machine has loaded the snapshot.
 */
export function compactLog(core: Core): void {
  const { log, appliedIndex, hasApplied } = core
  const { snapshot } = log
  if (snapshot === null || !hasApplied || appliedIndex < snapshot.index) return
  const firstIndex = firstRetainedIndex(core, snapshot)
  if (firstIndex <= log.baseIndex + 1) return
  for (const entry of log.compact(firstIndex, snapshot)) core.ownTermIds.delete(entry.id)
}

/** Keeps the entries that a progressing member needs. Otherwise it could need one snapshot after another forever. */
function firstRetainedIndex(core: Core, snapshot: SnapshotMeta): Index {
  const { log, options, progress } = core
  let neededFrom = snapshot.index - options.trailingEntries + 1
  for (const member of progress.values()) {
    const isProgressing = member.snapshot !== null || (member.state === 'replicate' && isActive(core, member))
    if (isProgressing) neededFrom = Math.min(neededFrom, (member.snapshot?.index ?? member.match) + 1)
  }
  let firstIndex = Math.max(log.baseIndex + 1, neededFrom)
  const bytesBehind = log.bytesAfter(snapshot.index)
  const isTooMuch = (): boolean => log.bytesAfter(firstIndex - 1) - bytesBehind > options.logBytesMax / trailingShare
  while (firstIndex <= snapshot.index && isTooMuch()) firstIndex += 1
  return firstIndex
}

/**
 * A leader's snapshot is durable. A log that contains its last entry is kept, because later entries may already be
 * acknowledged. Otherwise the snapshot replaces the whole log.
 */
export function onSnapshotReceived(core: Core, received: ReceivedSnapshot): void {
  const { from, term, snapshot } = received
  const { index } = snapshot
  // Ignore a deposed leader's snapshot. The current leader knows what this node needs.
  if (from === core.id || term < core.term || snapshot.term > term || core.divergedAt !== undefined) return
  if (term > core.term) core.becomeFollower(term, null)
  if (!checkLeader(core, received) || !follow(core, received)) return
  if (index > core.commitIndex) {
    if (!core.log.matches(index, snapshot.term)) {
      core.log.install(snapshot)
      core.pending.forgetAll()
    }
    core.commitTo(index)
  }
  if (isHeldBack(core)) return
  core.matchedIndex = Math.max(core.matchedIndex, index)
  endRecovery(core)
  core.sendWhenDurable(from, { kind: 'snapshot-installed', index })
}

/** Trailing entries take at most `logBytesMax` divided by this. */
const trailingShare = 4
