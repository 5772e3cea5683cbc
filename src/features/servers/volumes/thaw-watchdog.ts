/**
 * A frozen process cannot notice that its node has died. One shell therefore serves all volumes: it keeps a list of the
 * processes that the node may freeze, waits for the end of its input, and then lets them continue.
 */
import type { ChildProcess } from 'node:child_process'
import { spawnIsolated } from '../../../process/child/spawn-isolated.ts'

const script = `list=' '
while read -r verb target; do
  if [ "$verb" = add ]; then list="$list$target "; else list="\${list%% $target *} \${list#* $target }"; fi
done
kill -s CONT -- $list`

/** A negative target is a process group. */
const targets = new Set<number>()
let shell: ChildProcess | null = null

/** Returns false if the shell cannot run, and then the targets must not be frozen. */
export function guard(added: readonly number[]): boolean {
  if (shell?.pid === undefined || shell.exitCode !== null || shell.signalCode !== null) {
    const options = { cwd: '/', env: {}, stdio: ['pipe', 'ignore', 'ignore'] } as const
    shell = spawnIsolated('/bin/sh', ['-c', script, 'quorate-thaw'], options)
    shell.on('error', () => undefined).stdin?.on('error', () => undefined)
    if (shell.pid === undefined) return false
    for (const target of targets) tell('add', target)
  }
  for (const target of added) {
    if (!targets.has(target)) tell('add', target)
    targets.add(target)
  }
  // A short write to a pipe with space is synchronous, so the shell has the line before anything stops.
  return shell.stdin?.writableLength === 0
}

/** The shell ends with its last target. */
export function unguard(removed: Iterable<number>): void {
  for (const target of removed) if (targets.delete(target)) tell('remove', target)
  if (targets.size > 0) return
  shell?.kill('SIGKILL')
  shell = null
}

function tell(verb: 'add' | 'remove', target: number): void {
  shell?.stdin?.write(`${verb} ${target}\n`)
}
