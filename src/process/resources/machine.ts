/** The port through which the resource watch measures and controls processes. `system/machine.ts` implements it. */
import type { Standing } from '../child/spawn-isolated.ts'
import type { Resource, Scheduler, Supply } from './core/model.ts'

export type Machine = {
  scheduler(): Scheduler
  /** Null if the resource cannot be measured here. */
  supplyOf(resource: Resource): Supply | null
  /** Prepares for a tree that is about to be spawned. With `yields`, the kernel is told to prefer the node to it. */
  prepare(options: {
    readonly memoryMax: number | null
    readonly isSandboxed: boolean
    readonly yields: boolean
  }): TreeControl
  /** Looks among all processes for those that have lost their parent in a tree. */
  findOrphans(): void
  /** The disk space below a directory. It never rejects. */
  sizeOf(directory: string): Promise<number>
  /** The disk space of each server in the data directory, as last measured. Asking renews it in the background. */
  storedBytes(): ReadonlyMap<string, number>
}

export type TreeControl = {
  readonly standing: Standing
  attach(pid: number): void
  /** Unless `isThorough`, a tree whose known processes have not stirred is not searched for new ones. */
  read(isThorough: boolean): Reading
  /** The next thorough reading measures which pages the processes share, however long that takes. */
  forgetEstimates(): void
  setNice(nice: number): void
  /** Has the kernel limit the tree to its present use and `amount`. Does nothing without a cgroup. */
  allowMore(resource: 'memory' | 'processes', amount: number): void
  kill(): void
  /** After the exit: whether the kernel has killed it for the tree's `memoryMax`, or for a shortage. */
  killedFor(wasKilled: boolean): 'limit' | 'shortage' | null
  close(): void
}

/** All are 0 where processes cannot be measured. */
export type Reading = {
  readonly cpuMs: number
  readonly runnable: number
  readonly threads: number
  /** Anonymous and shared memory, and swap. Mapped files are left out, because the kernel can reclaim them. */
  readonly processBytes: number
  /** The same with a sandbox's /tmp and /dev/shm. */
  readonly memoryBytes: number
  readonly residentBytes: number
  /** All that it has written, to any file or pipe. */
  readonly writtenBytes: number
}

export const emptyReading: Reading = {
  cpuMs: 0,
  runnable: 0,
  threads: 0,
  processBytes: 0,
  memoryBytes: 0,
  residentBytes: 0,
  writtenBytes: 0,
}
