/**
 * Ends a starting sandbox when its node dies.
 *
 * Bubblewrap's `--die-with-parent` takes effect late: in its first process after that has cloned the second, and in the
 * second after that has mounted the files. If the node dies earlier, the second process runs on, or waits for the first
 * one forever. So a shell in the sandbox's process group starts before bubblewrap, and reads a pipe from the node. A
 * line releases it. If the pipe ends without one, it kills the group, which includes the init process of the sandbox,
 * and therefore all others.
 */
import type { ChildProcess } from 'node:child_process'
import type { Writable } from 'node:stream'

export const guardDescriptor = 4

/** The second subshell keeps the guard out of the command's process tree. */
const script = `( (read -r _ <&${guardDescriptor} || kill -s KILL 0) >/dev/null 2>&1 3>&- & ) && exec "$@" ${guardDescriptor}<&-`

/** The command must lead a process group of its own. */
export function withStartGuard(command: readonly string[]): string[] {
  return ['/bin/sh', '-c', script, 'guard', ...command]
}

/** The first output comes from inside the finished sandbox, so the guard is no longer needed. */
export function releaseOnOutput(child: ChildProcess): void {
  // A spawn that ran out of descriptors has no streams.
  const pipe = (child.stdio as ChildProcess['stdio'] | undefined)?.[guardDescriptor] as Writable | undefined
  pipe?.on('error', () => undefined)
  child.stdout?.once('data', () => pipe?.end('\n'))
  child.once('exit', () => pipe?.destroy())
}
