/**
 * Records in the data directory that the node has left its cluster, or was removed. Its log cannot show that,
 * because the leader stops sending entries to a node that it removes. `install` and `uninstall` read the record.
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'

const fileIn = (dataDir: string): string => path.join(dataDir, 'left')

export function hasLeft(dataDir: string): boolean {
  return existsSync(fileIn(dataDir))
}

/** An admin can add the node again, so call this with false whenever it has caught up with a cluster. */
export function recordLeft(dataDir: string, isLeft: boolean): void {
  try {
    if (isLeft) writeFileSync(fileIn(dataDir), '')
    else rmSync(fileIn(dataDir), { force: true })
  } catch {
    // A disk that cannot be written must not stop the node. Without the record, `uninstall` needs --force.
  }
}
