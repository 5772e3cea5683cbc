/**
 * A sandbox ends with its command. If that is a launcher, such as `npm start` or a shell, SIGTERM ends it at once, and
 * the kernel would then kill the server in the middle of its cleanup. So the bubblewrap process that waits for the
 * command is frozen until every process inside has ended.
 */
import type { Clock, Timer } from '../../std/clock.ts'
import { processTree, readStat } from '../../std/os/process-tree.ts'

export type Termination = { readonly frozen: number; close(): void }

const pollMs = 10

/** Sends SIGTERM to each process of the tree after its first `monitors`. Null if there is none yet. */
export function terminateTree(root: number, monitors: number, clock: Clock): Termination | null {
  const [monitor, init, ...others] = processTree(root).slice(monitors - 1)
  if (monitor === undefined || init === undefined) return null
  signal(monitor, 'SIGSTOP')
  for (const pid of [init, ...others]) signal(pid, 'SIGTERM')
  let timer: Timer
  // The init process of a sandbox ends last. It stays a zombie while its parent is frozen, so no id can be reused.
  const poll = (): void => {
    const stat = readStat(init)
    if (stat?.parent !== monitor) return
    if (stat.isZombie) signal(monitor, 'SIGCONT')
    else timer = clock.after(pollMs, poll)
  }
  timer = clock.after(pollMs, poll)
  return { frozen: monitor, close: () => timer.cancel() }
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name)
  } catch {
    // The process has already ended.
  }
}
