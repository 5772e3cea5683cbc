/** Reads processes from Linux's /proc. */
import { readdirSync, readFileSync } from 'node:fs'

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

/** The kernel lists a child under the thread that started it. */
export function threadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`)
  } catch {
    return []
  }
}

/** The memory of a process and its descendants. Leaves out mapped program files, which are shared and reclaimable. */
export function treeBytes(root: number): number {
  const sizes = processTree(root).flatMap((pid) => [
    ...readProc(`${pid}/status`).matchAll(/^(?:RssAnon|RssShmem|VmSwap):\s*(\d+)/gm),
  ])
  return sizes.reduce((total, [, kibibytes]) => total + Number(kibibytes) * 1024, 0)
}

/** How long this thread has waited in the kernel's run queue. */
export function cpuWaitMs(): number {
  return Number(readProc('thread-self/schedstat').split(' ')[1] ?? 0) / 1e6
}

/** Linux reports CPU time at 100 ticks a second, whatever the kernel's own rate. */
const msPerTick = 10

/** CPU time and resident memory. Launchers such as npx run the real server as a descendant. */
export function treeUsage(root: number): { cpuMs: number; bytes: number } {
  const total = { cpuMs: 0, bytes: 0 }
  for (const pid of processTree(root)) {
    const stat = readProc(`${pid}/stat`)
    // utime, stime, cutime and cstime. The command name before them may contain spaces.
    const ticks = stat
      .slice(stat.lastIndexOf(')') + 2)
      .split(' ')
      .slice(11, 15)
    for (const count of ticks) total.cpuMs += Number(count) * msPerTick
    total.bytes += Number(/^VmRSS:\s*(\d+)/m.exec(readProc(`${pid}/status`))?.[1] ?? 0) * 1024
  }
  return total
}
