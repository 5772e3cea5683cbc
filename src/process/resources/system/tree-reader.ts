/** Measures one tree through /proc. A process that was once seen in the tree stays in it when its parent exits. */
import { statfsSync, statSync } from 'node:fs'
import { fixedVolumePath } from '../../../model/server/volume.ts'
import { fieldOf, readKernelFile } from '../../../std/os/kernel-files.ts'
import { readStat, threadsOf, type ProcessStat } from '../../../std/os/process-tree.ts'
import { emptyReading, type Reading } from '../machine.ts'
import { TreeMemory, type ProcessMemory } from './tree-memory.ts'

export type Member = {
  /** As of the last thorough reading. */
  stat: ProcessStat
}

/** A health check stays below these. Starting a child or allocating does not. */
const restingCpuMs = 20
const restingPages = 64
/** After this many quick readings, the next one is thorough. */
const quickReadingsMax = 15
const tmpfsType = 0x01021994

export class TreeReader {
  /** By pid, parents first. */
  readonly members = new Map<number, Member>()
  readonly memory = new TreeMemory()
  readonly #isSandboxed: boolean
  #last: Reading = emptyReading
  #quickReadingsLeft = 0

  constructor(isSandboxed: boolean) {
    this.#isSandboxed = isSandboxed
  }

  adopt(pid: number): void {
    const stat = this.members.has(pid) ? undefined : readStat(pid)
    if (stat === undefined) return
    this.members.set(pid, { stat })
    this.#quickReadingsLeft = 0
  }

  read(isThorough: boolean): Reading {
    this.#quickReadingsLeft -= 1
    if (!isThorough && this.#quickReadingsLeft >= 0 && this.#isResting()) return this.#last
    this.#last = this.#readAll()
    this.#quickReadingsLeft = quickReadingsMax
    return this.#last
  }

  #isResting(): boolean {
    for (const [pid, { stat: before }] of this.members) {
      const now = readStat(pid)
      if (now === undefined || now.isRunnable || now.threads !== before.threads) return false
      const pages = now.faults - before.faults + Math.abs(now.residentPages - before.residentPages)
      if (now.cpuMs - before.cpuMs > restingCpuMs || pages > restingPages) return false
    }
    return this.#last.runnable === 0
  }

  #readAll(): Reading {
    const sums = { ...emptyReading }
    const processes = new Map<number, ProcessMemory>()
    // The loop also visits the children that it adopts.
    for (const [pid, member] of this.members) {
      const stat = readStat(pid)
      if (stat?.startTime !== member.stat.startTime) {
        if (stat !== undefined || !exists(pid)) this.members.delete(pid)
        continue
      }
      const threads = stat.threads > 1 ? threadsOf(pid) : [String(pid)]
      for (const thread of threads)
        for (const child of readKernelFile(`/proc/${pid}/task/${thread}/children`).match(/\d+/g) ?? [])
          this.adopt(Number(child))
      const mayThreadsRun = stat.threads > 1 && (stat.cpuMs > member.stat.cpuMs || this.#last.runnable > 0)
      sums.runnable += mayThreadsRun
        ? threads.filter((thread) => readStat(`${pid}/task/${thread}`)?.isRunnable).length
        : Number(stat.isRunnable)
      member.stat = stat
      const status = readKernelFile(`/proc/${pid}/status`)
      processes.set(pid, { stat, status })
      sums.cpuMs += stat.cpuMs
      sums.threads += stat.threads
      sums.residentBytes += fieldOf(status, 'VmRSS') * 1024
      sums.writtenBytes += fieldOf(readKernelFile(`/proc/${pid}/io`), 'wchar')
    }
    const { anonymous, shared, swap } = this.memory.sum(processes, performance.now())
    sums.processBytes = anonymous + swap + shared
    // A mapped file in /dev/shm appears in both figures.
    sums.memoryBytes = anonymous + swap + Math.max(shared, this.#temporaryBytes())
    return sums
  }

  /** The first few processes are bubblewrap's own, and see the node's directories. */
  #temporaryBytes(): number {
    if (!this.#isSandboxed) return 0
    for (const pid of [...this.members.keys()].slice(1, 5).toReversed()) {
      const sizes = ['/tmp', '/dev/shm'].flatMap((directory) => privateTmpfsBytes(pid, directory) ?? [])
      if (sizes.length > 0) return sizes.reduce((total, bytes) => total + bytes)
    }
    return 0
  }
}

function privateTmpfsBytes(pid: number, directory: string): number | null {
  const inside = `/proc/${pid}/root${directory}`
  try {
    // It may be the node's own directory, or a folder of the server's volume.
    const others = [directory, `/proc/${pid}/root${fixedVolumePath}`].map(
      (each) => statSync(each, { throwIfNoEntry: false })?.dev,
    )
    if (others.includes(statSync(inside).dev)) return null
    const { type, blocks, bfree, bsize } = statfsSync(inside)
    return type === tmpfsType ? (blocks - bfree) * bsize : null
  } catch {
    return null
  }
}

/** Needs no file descriptor, of which the node may have none left. */
function exists(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}
