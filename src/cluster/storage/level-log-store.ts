import path from 'node:path'
import { realClock } from '../../std/clock.ts'
import type { Clock } from '../../std/clock.ts'
import { LevelRecords } from './level-records.ts'
import { RecordLogStore } from './record-log-store.ts'
import { DiskSlotFile } from './slot-file.ts'

/** The log store of a data directory: LevelDB in `raft/`, and the vote file next to it. */
export class LevelLogStore extends RecordLogStore {
  /** `firstGeneration` applies to a new data directory: see RecordLogStoreOptions. */
  constructor(dataDir: string, { clock = realClock, firstGeneration = 1 }: LevelLogStoreOptions = {}) {
    super({
      where: path.join(dataDir, 'raft'),
      records: new LevelRecords(dataDir),
      voteFile: new DiskSlotFile(path.join(dataDir, 'vote')),
      clock,
      firstGeneration,
    })
  }
}

/** The current time in seconds, so that a new data directory's generation exceeds the node's earlier ones. */
export function firstGenerationNow(clock: Clock): number {
  return Math.floor(clock.now() / 1000)
}

type LevelLogStoreOptions = { readonly clock?: Clock; readonly firstGeneration?: number }
