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
