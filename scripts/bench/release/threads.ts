/**
 * The CPU time of Node.js processes, with V8's background threads apart. They compile and collect, most of all early
 * on.
 */
import { readdirSync, readFileSync } from 'node:fs'

export type CpuTime = { readonly ownUs: number; readonly v8Us: number }

/** Node.js creates these right after its main thread: one scheduler and four workers. */
const v8Threads = 5

/** The sum over the processes' live threads. Needs Linux. */
export function cpuTimeOf(pids: readonly number[]): CpuTime {
  let [ownUs, v8Us] = [0, 0]
  for (const pid of pids) {
    const others = readdirSync(`/proc/${pid}/task`).filter((id) => Number(id) !== pid)
    ownUs += runUs(pid, String(pid))
    for (const [at, id] of others.entries()) {
      if (at < v8Threads) v8Us += runUs(pid, id)
      else ownUs += runUs(pid, id)
    }
  }
  return { ownUs, v8Us }
}

function runUs(pid: number, thread: string): number {
  try {
    return Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10) / 1000
  } catch {
    // The thread has just ended.
    return 0
  }
}

/** The same, with V8's threads included. */
export function cpuUsOf(pids: readonly number[]): number {
  const { ownUs, v8Us } = cpuTimeOf(pids)
  return ownUs + v8Us
}
