/** What packages need of the machine: its installers, its runtimes, and the directories of unpacked copies. */
import { findOnPath } from '../../../process/sandbox/support.ts'
import { Copies, type CopyPorts } from './copies.ts'
import { partsToSeed, unstoredCode, unstoredFiles } from './copy-layout.ts'
import type { InstallOrder, InstallPorts } from './install/install.ts'
import { prepareLaunch } from './launch.ts'
import { pythonVersions, runtimeOf } from './runtime.ts'
import { filesLostBy, leftCopies, storesAllFiles, unseenFiles } from './stored-files.ts'
import type { Outcome } from '../registry/state/packages.ts'

export type PackageDisk = {
  readonly openCopies: (dataDir: string, ports: CopyPorts) => Pick<Copies, keyof Copies>
  readonly hasProgram: (name: string, searchPath: string | undefined) => boolean
  readonly runtimeOf: typeof runtimeOf
  readonly pythonVersions: typeof pythonVersions
  readonly install: (order: InstallOrder, ports: InstallPorts) => Promise<Outcome>
  readonly prepareLaunch: typeof prepareLaunch
  readonly unseenFiles: typeof unseenFiles
  readonly unstoredFiles: typeof unstoredFiles
  readonly unstoredCode: typeof unstoredCode
  readonly partsToSeed: typeof partsToSeed
  readonly leftCopies: typeof leftCopies
  readonly filesLostBy: typeof filesLostBy
  readonly storesAllFiles: typeof storesAllFiles
}

export const realPackageDisk: PackageDisk = {
  openCopies: (dataDir, ports) => new Copies(dataDir, ports),
  hasProgram: (name, searchPath) => findOnPath(name, searchPath ?? process.env['PATH'] ?? '', '/') !== null,
  runtimeOf,
  pythonVersions,
  install: async (order, ports) => (await import('./install/install.ts')).install(order, ports),
  prepareLaunch,
  unseenFiles,
  unstoredFiles,
  unstoredCode,
  partsToSeed,
  leftCopies,
  filesLostBy,
  storesAllFiles,
}
