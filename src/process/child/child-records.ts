import { mkdirSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { Clock } from '../../std/clock.ts'
import type { Log } from '../../std/log/log.ts'
import { isObject } from '../../std/is-object.ts'
import { readStat } from '../../std/os/process-tree.ts'
import type { ChildLimits } from './limits.ts'
import { endGroup, isGroupAlive, startTimeOf } from './process-group.ts'

/**
 * Each running child has a small file in `<dataDir>/children/`, so that the next start can terminate the orphans of a
 * killed node. The file is written before the child receives any input and removed once its whole group has exited. It
 * omits the arguments and the environment, which may hold secrets.
 */
export type ChildRecord = {
  /** The pid of the group leader, which is also the process group id. */
  readonly group: number
  /** The leader's start time, or null if it exited before that could be read. */
  readonly startTime: string | null
  /** The machine's boot id, if it has one. Pids and start times are meaningless after a reboot. */
  readonly bootId: string | null
  /** The pid of the node. Null in a record of release 0.8.0 or earlier. */
  readonly parent: number | null
  readonly server: string
  readonly command: string
}

export class ChildRecords {
  readonly dataDir: string | null
  readonly #folder: string | null
  /** The server of each running process group. */
  readonly #running = new Map<number, string>()
  #leftovers: ChildRecord[] = []

  /** Without a directory, the records are kept only in memory. */
  constructor(dataDir: string | null) {
    this.dataDir = dataDir
    this.#folder = dataDir === null ? null : path.join(dataDir, 'children')
  }

  /** Synchronous, so that nothing runs between the spawn and its record. */
  add(child: { readonly group: number; readonly server: string; readonly command: string }): void {
    const { group, server, command } = child
    if (this.#folder === null) return void this.#running.set(group, server)
    const record: ChildRecord = {
      group,
      startTime: startTimeOf(group),
      bootId: bootId(),
      parent: process.pid,
      server,
      command,
    }
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 })
    const file = fileOf(this.#folder, group)
    writeFileSync(`${file}.new`, JSON.stringify(record), { mode: 0o600 })
    renameSync(`${file}.new`, file)
    this.#running.set(group, server)
  }

  get running(): ReadonlyMap<number, string> {
    return this.#running
  }

  /** Whether an orphan that `reap` could not end is still there. */
  hasLeftovers(): boolean {
    if (this.#leftovers.length > 0) this.#leftovers = this.#leftovers.filter(isLeftover)
    return this.#leftovers.length > 0
  }

  groupsOf(server: string): number[] {
    return [...this.#running].flatMap(([group, owner]) => (owner === server ? [group] : []))
  }

  remove(group: number): void {
    this.#running.delete(group)
    if (this.#folder !== null) rmSync(fileOf(this.#folder, group), { force: true })
  }

  /** Terminates the orphans of an earlier run of this node. A group that survives keeps its record. */
  async reap(options: { readonly log: Log; readonly clock: Clock; readonly limits: ChildLimits }): Promise<void> {
    const { log, clock, limits } = options
    await Promise.all(
      this.#files().map(async (file) => {
        const record = readRecord(file)
        if (record !== undefined && isLeftover(record)) {
          const { group, server, command } = record
          log.warn('upstream-leftover', { server, group, command })
          const isGone = await endGroup({ group, clock, limits, graceMs: 0 })
          if (!isGone) {
            log.error('upstream-leftover-stays', { server, group, command })
            this.#leftovers.push(record)
            return
          }
        }
        rmSync(file, { force: true })
      }),
    )
  }

  #files(): string[] {
    const folder = this.#folder
    try {
      return folder === null ? [] : readdirSync(folder).map((name) => path.join(folder, name))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
      throw error
    }
  }
}

function fileOf(folder: string, group: number): string {
  return path.join(folder, `${group}.json`)
}

/**
 * A group is ours if its leader is the recorded process, or if it has outlived its leader: the kernel does not reuse a
 * pid while a group with that id has members. A leader with a different start time is an unrelated process.
 */
function isLeftover(record: ChildRecord): boolean {
  if (record.bootId !== bootId()) return false
  const startTime = startTimeOf(record.group)
  if (startTime !== null && startTime !== record.startTime) return false
  // A copy of a running node's data directory has the records of that node's children.
  const hasOtherNode = record.parent !== process.pid && readStat(record.group)?.parent === record.parent
  return !hasOtherNode && isGroupAlive(record.group)
}

function readRecord(file: string): ChildRecord | undefined {
  let value: unknown
  try {
    value = JSON.parse(readFileSync(file, 'utf8'))
  } catch {
    return undefined
  }
  if (!isObject(value)) return undefined
  const { group, startTime, bootId, server, command } = value
  // Signalling a group of 1 or less would reach unrelated processes.
  if (typeof group !== 'number' || !Number.isSafeInteger(group) || group <= 1) return undefined
  if (typeof server !== 'string' || typeof command !== 'string') return undefined
  const parent = typeof value['parent'] === 'number' ? value['parent'] : null
  return { group, startTime: textOrNull(startTime), bootId: textOrNull(bootId), parent, server, command }
}

function textOrNull(value: unknown): string | null {
  return typeof value === 'string' ? value : null
}

function bootId(): string | null {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  } catch {
    return null
  }
}
