import type { NodeId } from '../../model/ids.ts'
import type { Core } from './core.ts'
import type { RaftEvent } from './effects.ts'
import { entryBytes } from './entry.ts'
import type { Entry } from './entry.ts'
import { tallyVotes } from './quorum.ts'
import { isActive } from './replication.ts'
import { furthestVoter, startTransfer } from './transfer.ts'

/**
 * Behavior on full disks. A majority must still be able to commit entries that were in flight, a new leader's no-op
 * (which reads need), and membership changes (which add nodes with space). Only commands can wait.
 *
 * A leader therefore refuses commands while its own disk is full, or while no majority has space. A full follower uses
 * its reserve for a bounded amount of commands (`spareBytes`), and always accepts other entries, which are as small as
 * its votes. A minority of full disks blocks nothing: those nodes fall behind, and catch up when they have space.
 */

export function onDiskFull(core: Core, { isFull, spareBytes }: RaftEvent & { kind: 'disk-full' }): void {
  const isOnset = isFull && !core.isDiskFull
  core.isTransferDue = isFull && (core.isTransferDue || isOnset)
  core.spareBytes = isOnset ? spareBytes : Math.min(core.spareBytes, spareBytes)
  core.isDiskFull = isFull
}

/** Whether this leader may accept commands. A member is assumed to have space until it reports otherwise. */
export function hasSpaceForCommands(core: Core): boolean {
  if (core.isDiskFull) return false
  // This runs for every command, so allocate only if some disk is full.
  let full: Map<NodeId, boolean> | null = null
  for (const [member, { isDiskFull }] of core.progress)
    if (isDiskFull === true) full = (full ?? new Map()).set(member, false)
  return full === null || tallyVotes(core.log.configuration, full) !== 'lost'
}

/** Whether this follower may append these new entries. */
export function hasSpaceFor(core: Core, entries: readonly Entry[]): boolean {
  return !core.isDiskFull || core.spareBytes > 0 || entries.every(({ kind }) => kind !== 'command')
}

/** Deducts appended entries from the allowance. */
export function chargeSpareBytes(core: Core, entries: readonly Entry[]): void {
  if (core.isDiskFull) for (const entry of entries) core.spareBytes -= entryBytes(entry)
}

/**
 * A leader with a full disk transfers leadership to a voter known to have space, once the other active members form a
 * majority without it. It retries if the transfer timed out (transfer.ts) or another node has led since (follower.ts).
 * It does not retry after the target lost its campaign, which could repeat forever.
 */
export function transferIfDiskFull(core: Core): void {
  if (!core.isTransferDue || core.transfer !== null) return
  const others = [...core.progress].filter(([, progress]) => isActive(core, progress))
  const answers = new Map(others.map(([member]) => [member, true]))
  if (tallyVotes(core.log.configuration, answers) !== 'won') return
  const successor = furthestVoter(core, ({ isDiskFull }) => isDiskFull === false)
  if (successor !== null) startTransfer(core, successor)
  core.isTransferDue = core.transfer === null
}
