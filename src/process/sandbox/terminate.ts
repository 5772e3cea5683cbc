/**
 * A sandbox ends with its command. If that is a launcher, such as `npm start` or a shell, SIGTERM ends it at once, and
 * the kernel then kills the server in the middle of its cleanup. So a launcher gets the signal only after its child
 * has ended. A launcher is a process that has passed its input and output on to a child.
 */
import type { Clock } from '../../std/clock.ts'
import { descriptorTarget, processTree, readStat } from '../../std/os/process-tree.ts'

const pollMs = 50

/** Sends SIGTERM to each process of the tree, except for the first `monitors`. `close` ends the attempt. */
export function terminateTree(root: number, monitors: number, clock: Clock): { close(): void } {
  const pids = processTree(root).slice(monitors)
  const streamsOf = (pid: number): string => `${descriptorTarget(pid, 0)} ${descriptorTarget(pid, 1)}`
  const launches = pids.flatMap((child) => {
    const parent = readStat(child)?.parent ?? 0
    return descriptorTarget(child, 1) !== null && streamsOf(child) === streamsOf(parent) ? [{ parent, child }] : []
  })
  const isLauncher = (pid: number): boolean =>
    launches.some(({ parent, child }) => parent === pid && readStat(child)?.isZombie === false)
  let timer: ReturnType<Clock['after']> | null = null
  const signal = (remaining: readonly number[]): void => {
    const { due = [], later = [] } = Object.groupBy(remaining, (pid) => (isLauncher(pid) ? 'later' : 'due'))
    // The id of a process that has ended may belong to another by now.
    for (const pid of new Set(due).intersection(new Set(processTree(root))))
      try {
        process.kill(pid, 'SIGTERM')
      } catch {
        // The process has already ended.
      }
    if (later.length > 0) timer = clock.after(pollMs, () => signal(later))
  }
  signal(pids)
  return { close: () => timer?.cancel() }
}
