/**
 * Users may have saved files on a node before their server had volumes. Such files become the user's first volume, but
 * only on one node, and only if the user has no stored volume yet. This file decides that, and leaves a note of the
 * result beside the files.
 */
import { readEarlierNote, writeEarlierNote } from './earlier-files.ts'
import type { FileOwner } from './earlier-files.ts'
import { findSource } from './source-node.ts'
import { userVolumeKey } from './state.ts'
import type { UserVolumesOptions } from './user-volumes.ts'

/**
 * Returns whether to migrate now. If the user has a stored volume already, notes that the files were not taken.
 * `isUserWaiting` is false in the background, which can wait for a node that is down.
 */
export async function prepareMigration(
  options: UserVolumesOptions,
  owner: FileOwner,
  isUserWaiting: boolean,
): Promise<boolean> {
  const { state, node, pool, clock } = options
  const { name, account } = owner
  const source = await findSource(options, name, account)
  if (pool.ownedBy(name, account).length > 0) return false
  const record = state.tables.volumes.get(userVolumeKey(name, account))
  if (record?.sequence) {
    noteMigration(options, owner, { wereTaken: false, at: clock.now() })
    return false
  }
  if (source.isUncertain && !isUserWaiting) return false
  // An empty volume may be in use on another node, and its user has seen that it is empty.
  return (record?.node ?? source.node ?? node) === node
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
