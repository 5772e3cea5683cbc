/** The database of a history store, in LevelDB. */
import { Level } from 'level'
import type { Frame } from './core/frame.ts'
import type { FrameDatabase } from './store.ts'

export async function openLevelFrames(folder: string): Promise<FrameDatabase> {
  const options = { valueEncoding: 'json', cacheSize: 2 ** 18, writeBufferSize: 2 ** 19 }
  const database = new Level<string, Frame>(folder, options)
  await database.open()
  return database
}
