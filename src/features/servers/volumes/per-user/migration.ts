/**
 * Users may have saved files on a node before their server had volumes. Such files become the user's first volume, but
 * only on one node, and only if the user has no stored volume yet. This file decides that, and leaves a note of the
 * result beside the files.
 */
import { readEarlierNote, writeEarlierNote } from './earlier-files.ts'
import type { FileOwner } from './earlier-files.ts'
import { userVolumeKey } from './state.ts'
import type { UserVolumesOptions } from './user-volumes.ts'

/** Returns whether to migrate now. If the user has a stored volume already, notes that the files were not taken. */
export function prepareMigration(options: UserVolumesOptions, owner: FileOwner): boolean {
  const { state, node, nodeOf, pool, clock } = options
  const { name, account } = owner
  if (pool.ownedBy(name, account).length > 0) return false
  const record = state.tables.volumes.get(userVolumeKey(name, account))
  if (record?.sequence) {
    noteMigration(options, owner, { wereTaken: false, at: clock.now() })
    return false
  }
  // An empty volume may be in use on another node, and its user has seen that it is empty.
  return (record?.node ?? nodeOf(name, account) ?? node) === node
}

export function noteMigration(
  options: UserVolumesOptions,
  owner: FileOwner,
  note: Parameters<typeof writeEarlierNote>[2],
): void {
  try {
    if (note.wereTaken || readEarlierNote(options, owner.name, owner.account) === null)
      writeEarlierNote(options, owner, note)
  } catch (error) {
    options.log.warn('volume-note-not-written', { server: owner.name, error })
  }
}
