/** The processes of one running server, as a checkpoint needs them: it freezes them, and asks which files they hold. */
import fs from 'node:fs'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { processTree, readProc, threadsOf } from '../../../std/os/process-tree.ts'
import { guard, unguard } from './thaw-watchdog.ts'

export type Processes = Pick<ServerProcesses, keyof ServerProcesses>

/** A thread stops when its system call ends, which a slow disk delays. */
const stopWaitMs = 1000
/** These programs have another process run the server. */
const launchesElsewhere = /^(?:docker|podman|nerdctl|ctr|systemd-run)/

export class ServerProcesses {
  /** The leader of the server's process group. */
  readonly #root: number
  /** What the watchdog would continue. A negative number is a process group. */
  readonly #guarded = new Set<number>()
  #stopped: number[] = []
  /** The tree while all of it is frozen, and so cannot change. */
  #frozenTree: number[] | null = null
  #isReleased = false

  constructor(root: number) {
    this.#root = root
  }

  /** Resolves once no thread is running or inside a write, or after `stopWaitMs`. */
  async freeze(): Promise<void> {
    if (this.#stopped.length > 0 || !this.#stop([-this.#root])) return
    const deadline = performance.now() + stopWaitMs
    for (let round = 0; this.#stopped.length > 0 && performance.now() < deadline; round++) {
      const tree = processTree(this.#root)
      const running = tree.filter((pid) => !isStopped(pid))
      if (running.length === 0) {
        this.#frozenTree = tree
        return
      }
      // A descendant may have left the group, as the server in a sandbox can.
      const strays = running.filter((pid) => groupOf(pid) !== this.#root && !this.#stopped.includes(pid))
      if (strays.length > 0 && !this.#stop(strays)) return
      await (round === 0 ? nextTurn() : sleep(round))
    }
  }

  /** `except` is a process of the tree that stays frozen. */
  thaw(except?: number): void {
    const stopped = this.#stopped.splice(0)
    this.#frozenTree = null
    const targets = except === undefined ? stopped : processTree(this.#root).filter((pid) => pid !== except)
    for (const target of targets.toReversed()) signal(target, 'SIGCONT')
    // A descendant that this freeze did not meet has probably ended.
    if (stopped.length > 0) this.#unguard([...this.#guarded].filter((target) => !stopped.includes(target)))
  }

  /** Thaws the processes for good, so that they can end. */
  release(except?: number): void {
    this.#isReleased = true
    this.thaw(except)
    this.#unguard([...this.#guarded])
  }

  /**
   * The inodes of files that are mapped so that a write to memory changes them. Other file systems may share a number.
   */
  mappedInodes(): Set<bigint> {
    return new Set((this.#frozenTree ?? processTree(this.#root)).flatMap((pid) => mappedIn(readProc(`${pid}/maps`))))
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

  #unguard(targets: readonly number[]): void {
    for (const target of targets) this.#guarded.delete(target)
    unguard(targets)
  }

  #stop(targets: readonly number[]): boolean {
    if (this.#isReleased) return false
    for (const target of targets) this.#guarded.add(target)
    if (!guard(targets)) return false
    this.#stopped.push(...targets)
    for (const target of targets) signal(target, 'SIGSTOP')
    return true
  }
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
