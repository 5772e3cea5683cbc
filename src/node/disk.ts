/**
 * The port through which a node reaches its data directory. Most stores keep plain files. A store that needs more of the machine
 * has a port of its own, whose real implementation is loaded on first use.
 */
import type { OpenHistory } from '../features/observability/history/store.ts'
import { realFiles, type Files } from '../std/files.ts'

export type Disk = {
  readonly files: Files
  readonly openHistory: OpenHistory
}

export const realDisk: Disk = {
  files: realFiles,
  async openHistory(folder) {
    return (await import('../features/observability/history/level-frames.ts')).openLevelFrames(folder)
  },
}
