/** Reads processes from Linux's /proc. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { readKernelFile } from './kernel-files.ts'

const treeSizeMax = 1024

/** The process and its descendants, parents first. */
export function processTree(root: number): number[] {
  const pids = [root]
  for (const pid of pids)
    for (const thread of threadsOf(pid)) {
      const children = readProc(`${pid}/task/${thread}/children`).match(/\d+/g) ?? []
      pids.push(...children.slice(0, treeSizeMax - pids.length).map(Number))
    }
  return pids
}

/** Empty if the process has ended or the system has no /proc. */
export function readProc(file: string): string {
  try {
    return readFileSync(`/proc/${file}`, 'utf8')
  } catch {
    return ''
  }
}

/** What a descriptor refers to. Null if it is closed, or if the process has ended or hides its descriptors. */
export function descriptorTarget(pid: number, descriptor: number): string | null {
  try {
    return readlinkSync(`/proc/${pid}/fd/${descriptor}`)
  } catch {
    return null
  }
}

/** The kernel lists a child under the thread that started it. */
export function threadsOf(pid: number): string[] {
  return namesIn(`${pid}/task`)
}

export function namesIn(folder: string): string[] {
  try {
    return readdirSync(`/proc/${folder}`)
  } catch {
    return []
  }
}

/** How long this thread has waited in the kernel's run queue. */
export function cpuWaitMs(): number {
  return Number(readProc('thread-self/schedstat').split(' ')[1] ?? 0) / 1e6
}

/** Linux reports CPU time at 100 ticks a second, whatever the kernel's own rate. */
const msPerTick = 10

/** PF_FORKNOEXEC among a process's flags. */
const forkFlag = 0x40

export type ProcessStat = {
  readonly parent: number
  readonly group: number
  readonly session: number
  /** Distinguishes reuses of a pid. */
  readonly startTime: string
  readonly isZombie: boolean
  readonly isRunnable: boolean
  /** It still runs its parent's program. */
  readonly isFork: boolean
  /** With the children that it has waited for. */
  readonly cpuMs: number
  readonly faults: number
  readonly threads: number
  readonly residentPages: number
}

/** Takes a pid, or `PID/task/THREAD`. */
export function readStat(task: number | string): ProcessStat | undefined {
  const text = readKernelFile(`/proc/${task}/stat`)
  // The second field is the command in parentheses and may contain anything, so split after the last parenthesis.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ', 22)
  const state = fields[0]
  const startTime = fields[19]
  if (startTime === undefined) return undefined
  /** By its number in proc_pid_stat(5). */
  const field = (number: number): number => Number(fields[number - 3])
  return {
    parent: field(4),
    group: field(5),
    session: field(6),
    startTime,
    isZombie: state === 'Z' || state === 'X',
    isRunnable: state === 'R',
    isFork: (field(9) & forkFlag) !== 0,
    cpuMs: (field(14) + field(15) + field(16) + field(17)) * msPerTick,
    faults: field(10),
    threads: field(20),
    residentPages: field(24),
  }
}
