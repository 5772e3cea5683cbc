/**
 * The port through which a node reaches its data directory. Most stores keep plain files. A store that needs more of
 * the machine has a port of its own, whose real implementation is loaded on first use.
 */
import type { OpenHistory } from '../features/observability/history/store.ts'
import type { PackageDisk } from '../features/servers/packages/package-disk.ts'
import type { receiveUpload } from '../features/servers/packages/upload/receive.ts'
import type { findStrayFiles } from '../features/servers/volumes/stray-files.ts'
import type { VolumeDisk } from '../features/servers/volumes/volume-disk.ts'
import { realFiles, type Files } from '../std/os/files.ts'

export type Disk = {
  readonly files: Files
  readonly openHistory: OpenHistory
  readonly volumes: () => Promise<VolumeDisk>
  readonly findStrayFiles: typeof findStrayFiles
  readonly packages: () => Promise<PackageDisk>
  readonly receiveUpload: typeof receiveUpload
}

export const realDisk: Disk = {
  files: realFiles,
  openHistory: async (folder) =>
    (await import('../features/observability/history/level-frames.ts')).openLevelFrames(folder),
  volumes: async () => (await import('../features/servers/volumes/volume-disk.ts')).realVolumeDisk,
  findStrayFiles: async (subject) =>
    (await import('../features/servers/volumes/stray-files.ts')).findStrayFiles(subject),
  packages: async () => (await import('../features/servers/packages/package-disk.ts')).realPackageDisk,
  receiveUpload: async (...upload) =>
    (await import('../features/servers/packages/upload/receive.ts')).receiveUpload(...upload),
}
