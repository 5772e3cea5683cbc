/**
 * The processes of one running server, as a checkpoint needs them: it freezes them, and asks which files they hold.
 *
 * A frozen process cannot notice that its node has died. Before the first freeze, the node therefore starts a shell that waits for
 * the end of its input and then lets the processes continue. If that shell cannot run, nothing is frozen.
 */
import type { ChildProcess } from 'node:child_process'
import fs from 'node:fs'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { spawnIsolated } from '../../../process/child/spawn-isolated.ts'
import { processTree, readProc, threadsOf } from '../../../std/process-tree.ts'

export type Processes = Pick<ServerProcesses, keyof ServerProcesses>

const watchdogScript = 'while read -r line; do targets=$line; done; kill -s CONT -- $targets'
/** A thread stops when its system call ends, which a slow disk delays. */
const stopWaitMs = 1000
/** These programs have another process run the server. */
const launchesElsewhere = /^(?:docker|podman|nerdctl|ctr|systemd-run)/

export class ServerProcesses {
  /** The leader of the server's process group. */
  readonly #root: number
  #watchdog: ChildProcess | null = null
  /** What the watchdog would continue. A negative number is a process group. */
  #guarded = ''
  #stopped: number[] = []
  #isReleased = false

  constructor(root: number) {
    this.#root = root
  }

  /** Resolves once no thread is running or inside a write, or after `stopWaitMs`. */
  async freeze(): Promise<void> {
    if (this.#stopped.length > 0 || !this.#stop([-this.#root])) return
    const deadline = performance.now() + stopWaitMs
    for (let round = 0; this.#stopped.length > 0 && performance.now() < deadline; round++) {
      const running = processTree(this.#root).filter((pid) => !isStopped(pid))
      if (running.length === 0) return
      // A descendant may have left the group, as the server in a sandbox can.
      const strays = running.filter((pid) => groupOf(pid) !== this.#root && !this.#stopped.includes(pid))
      if (strays.length > 0 && !this.#stop(strays)) return
      await (round === 0 ? nextTurn() : sleep(round))
    }
  }

  thaw(): void {
    for (const target of this.#stopped.splice(0).toReversed()) signal(target, 'SIGCONT')
  }

  /** Thaws the processes for good, so that they can end. */
  release(): void {
    this.#isReleased = true
    this.thaw()
    this.#watchdog?.kill('SIGKILL')
  }

  /** The inodes of files that are mapped so that a write to memory changes them. Other file systems may share a number. */
  mappedInodes(): Set<bigint> {
    return new Set(processTree(this.#root).flatMap((pid) => mappedIn(readProc(`${pid}/maps`))))
  }

  /** The inodes of everything that is open or mapped. Null if they cannot all be known. */
  heldInodes(): Set<bigint> | null {
    const pids = processTree(this.#root)
    if (this.#isReleased || !fs.existsSync(`/proc/${this.#root}/task/${this.#root}/children`)) return null
    const inodes = new Set<bigint>()
    try {
      for (const pid of pids) {
        if (launchesElsewhere.test(readProc(`${pid}/comm`))) return null
        for (const descriptor of fs.readdirSync(`/proc/${pid}/fd`)) {
          const stats = fs.statSync(`/proc/${pid}/fd/${descriptor}`, { bigint: true, throwIfNoEntry: false })
          if (stats?.isFile()) inodes.add(stats.ino)
        }
        for (const inode of mappedIn(fs.readFileSync(`/proc/${pid}/maps`, 'latin1'), true)) inodes.add(inode)
      }
    } catch {
      return null
    }
    return inodes
  }

  #stop(targets: readonly number[]): boolean {
    if (this.#isReleased) return false
    const watchdog = (this.#watchdog ??= startWatchdog())
    if (watchdog.pid === undefined || watchdog.exitCode !== null || watchdog.signalCode !== null) return false
    this.#stopped.push(...targets)
    const guarded = this.#stopped.join(' ')
    // A short write to a pipe with room is synchronous, so the watchdog has the line before anything stops.
    if (!`${this.#guarded} `.startsWith(`${guarded} `)) watchdog.stdin?.write(`${(this.#guarded = guarded)}\n`)
    for (const target of targets) signal(target, 'SIGSTOP')
    return true
  }
}

function startWatchdog(): ChildProcess {
  const options = { cwd: '/', env: {}, stdio: ['pipe', 'ignore', 'ignore'] } as const
  const watchdog = spawnIsolated('/bin/sh', ['-c', watchdogScript, 'quorate-thaw'], options)
  watchdog.on('error', () => undefined).stdin?.on('error', () => undefined)
  return watchdog
}

/** With `orReadable`, also shared mappings that are read-only now, since they may have been writable a moment ago. */
function mappedIn(maps: string, orReadable = false): bigint[] {
  const lines = maps.matchAll(orReadable ? / ...s \S+ \S+ (\d+)/g : / .w.s \S+ \S+ (\d+)/g)
  return Array.from(lines, ([, inode = '0']) => BigInt(inode))
}

/** The fields after the command, which may contain anything. */
const fieldsOf = (stat: string): string[] => stat.slice(stat.lastIndexOf(')') + 2).split(' ', 3)

const groupOf = (pid: number): number => Number(fieldsOf(readProc(`${pid}/stat`))[2])

const isStopped = (pid: number): boolean =>
  threadsOf(pid).every((thread) => 'TtZX'.includes(fieldsOf(readProc(`${pid}/task/${thread}/stat`))[0] ?? ''))

function signal(target: number, name: NodeJS.Signals): void {
  try {
    process.kill(target, name)
  } catch {
    // It has ended or belongs to another user. A capture notices whatever still writes.
  }
}
