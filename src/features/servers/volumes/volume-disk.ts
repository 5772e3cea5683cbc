/** What volumes need of the machine beyond plain files. */
import { VolumeDirectory } from './directory.ts'
import { ServerFiles, type OpenFiles } from './open-files.ts'
import { ServerProcesses, type Processes } from './server-processes.ts'
import type { Directory } from './survey.ts'

export type VolumeDisk = {
  readonly directoryAt: (root: string) => Directory
  /** `pid` leads the process group of a server. */
  readonly processesOf: (pid: number) => Processes
  readonly openFilesOf: (pid: number) => OpenFiles
}

export const realVolumeDisk: VolumeDisk = {
  directoryAt: (root) => new VolumeDirectory(root),
  processesOf: (pid) => new ServerProcesses(pid),
  openFilesOf: (pid) => new ServerFiles(pid),
}
