/** The database of a history store, in LevelDB. */
import { Level } from 'level'
import { inspectFolder } from '../../../cluster/storage/level-files.ts'
import type { Frame } from './core/frame.ts'
import type { FrameDatabase } from './store.ts'

export async function openLevelFrames(folder: string): Promise<FrameDatabase> {
  // LevelDB verifies no table, and aborts the process on some damaged ones.
  const found = await inspectFolder(folder)
  if (typeof found === 'object') throw Object.assign(new Error(found.why), { code: 'LEVEL_CORRUPTION' })
  const options = { valueEncoding: 'json', cacheSize: 2 ** 18, writeBufferSize: 2 ** 19 }
  const database = new Level<string, Frame>(folder, options)
  await database.open()
  return database
}
