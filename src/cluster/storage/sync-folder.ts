import path from 'node:path'
import { realFiles, syncFolder } from '../../std/os/files.ts'

/**
 * Makes the data directory's own entry durable. A parent that this user cannot read (mode 0711) cannot be opened for
 * syncing and is skipped: an administrator created the data directory there, not this process.
 */
export async function syncParentOf(dataDir: string): Promise<void> {
  try {
    await syncFolder(realFiles, path.dirname(dataDir))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EACCES') throw error
  }
}
