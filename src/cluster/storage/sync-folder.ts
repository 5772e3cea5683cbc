import { open } from 'node:fs/promises'
import path from 'node:path'

/** Makes a folder's entries durable. Without this, even a synced file may vanish in a power cut. */
export async function syncFolder(folder: string): Promise<void> {
  const handle = await open(folder, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/**
 * Makes the data directory's own entry durable. A parent that this user cannot read (mode 0711) cannot be opened for
 * syncing and is skipped: an administrator created the data directory there, not this process.
 */
export async function syncParentOf(dataDir: string): Promise<void> {
  try {
    await syncFolder(path.dirname(dataDir))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EACCES') throw error
  }
}
