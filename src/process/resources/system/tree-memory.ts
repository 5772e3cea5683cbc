/**
 * Sums the memory of a tree's processes, and counts each page once. A process's `status` is cheap to read, but includes
 * the pages that it shares with others:
 * - A child of `vfork` or `posix_spawn` runs in its parent's memory until it starts its program, and reports all of it.
 * - A fork shares its parent's pages until one of them writes.
 * - Several processes may map the same shared memory.
 *
 * `smaps_rollup` shows the last two, but takes time in proportion to a process's size. So it is read only for large
 * processes, at a bounded rate, and the overlap is remembered in between.
 */
import { fieldOf, readKernelFile, type ReadFile } from '../../../std/os/kernel-files.ts'
import type { ProcessStat } from '../../../std/os/process-tree.ts'

export type ProcessMemory = { readonly stat: ProcessStat; readonly status: string }

/** In bytes. */
type Use = Record<(typeof kinds)[number], number>

const kinds = ['anonymous', 'shared', 'swap'] as const
const nothing: Readonly<Use> = { anonymous: 0, shared: 0, swap: 0 }
/** A child that only prepares to start a program touches fewer pages than this. */
const spawnFaultsMax = 64
const overlapBytesMin = 4 * 2 ** 20
const measuredBytesPerMs = 2 ** 20

export class TreeMemory {
  readonly #read: ReadFile
  /** By pid, what is counted for other processes. */
  #overlaps = new Map<number, Use>()
  #dueAt = 0

  constructor(read: ReadFile = readKernelFile) {
    this.#read = read
  }

  /** The next sum measures all overlaps. */
  forgetEstimates(): void {
    this.#dueAt = 0
  }

  /** Takes the processes by pid. */
  sum(processes: ReadonlyMap<number, ProcessMemory>, nowMs: number): Use {
    const isDue = nowMs >= this.#dueAt
    const remembered = this.#overlaps
    this.#overlaps = new Map()
    const total = { ...nothing }
    for (const [pid, { stat, status }] of processes) {
      const use = useIn(status)
      const parent = processes.get(stat.parent)
      const sharableBytes = use.shared + (stat.isFork ? use.anonymous + use.swap : 0)
      let overlap = nothing
      if (stat.isFork && parent !== undefined && stat.faults < spawnFaultsMax) overlap = useIn(parent.status)
      else if (processes.size > 1 && sharableBytes >= overlapBytesMin) {
        if (isDue) this.#dueAt = Math.max(this.#dueAt, nowMs) + (use.anonymous + use.shared) / measuredBytesPerMs
        overlap = isDue ? this.#measure(pid, use) : (remembered.get(pid) ?? (stat.isFork ? use : nothing))
        if (!stat.isFork) overlap = { ...nothing, shared: overlap.shared }
        this.#overlaps.set(pid, overlap)
      }
      for (const kind of kinds) total[kind] += Math.max(0, use[kind] - overlap[kind])
    }
    return total
  }

  #measure(pid: number, before: Use): Use {
    const rollup = this.#read(`/proc/${pid}/smaps_rollup`)
    const bytesOf = (name: string): number => fieldOf(rollup, name) * 1024
    // The process may have exited or started its program since `before`.
    const now = useIn(this.#read(`/proc/${pid}/status`))
    const shared = rollup.includes('Pss_Shmem') ? bytesOf('Pss_Shmem') : now.shared
    // `Shared_Dirty` also includes the shared memory that others map, which is at least the part counted for them.
    const inherited = Math.max(0, bytesOf('Shared_Dirty') - Math.max(0, now.shared - shared))
    return {
      anonymous: inherited + Math.max(0, before.anonymous - now.anonymous),
      shared: Math.max(0, before.shared - shared),
      swap: bytesOf('Swap') - bytesOf('SwapPss'),
    }
  }
}

function useIn(status: string): Use {
  const bytesOf = (name: string): number => fieldOf(status, name) * 1024
  return { anonymous: bytesOf('RssAnon'), shared: bytesOf('RssShmem'), swap: bytesOf('VmSwap') }
}
