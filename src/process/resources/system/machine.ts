/** The real machine. Nothing here needs a privilege. Without /proc, only the disk is measured. */
import { readdirSync, statfsSync } from 'node:fs'
import { fieldOf, readKernelFile } from '../../../std/os/kernel-files.ts'
import { machineLimits } from '../../../std/os/machine-limits.ts'
import { readStat } from '../../../std/os/process-tree.ts'
import { signalGroup } from '../../child/process-group.ts'
import type { Resource, Scheduler, Supply } from '../core/model.ts'
import type { Machine, TreeControl } from '../machine.ts'
import { isSurelyDelegated, ownCgroup, takeDelegation, TreeCgroup, type Delegation } from './cgroup.ts'
import { Autogroups, hasAutogroups, lowerThreads } from './priority.ts'
import { DirectorySizes, StoredBytes } from './stored-bytes.ts'
import { memorySupply, oomKills, processSupply, readLimits, type Limits } from './supplies.ts'
import { TreeReader } from './tree-reader.ts'

const limitsKeptMs = 2000
/** How long after a kill by the kernel the exit of a tree is put down to it. */
const oomKillKeptMs = 5000
/** The pause after a scan of all processes, for each of them. */
const scanPauseMsPerProcess = 0.5

export class SystemMachine implements Machine {
  readonly #dataDir: string | null
  readonly #stored: StoredBytes | null
  readonly #autogroups = new Autogroups()
  /** By the pid of the first process, which is also the id of its session. */
  readonly #trees = new Map<number, { readonly reader: TreeReader; readonly cgroup: TreeCgroup | null }>()
  #delegation: Delegation | null = null
  #scheduler: Scheduler | undefined
  #limits: { readonly value: Limits; readonly at: number } | undefined
  #oomKills: { readonly total: number; readonly at: number; unexplained: number } | undefined
  #foreignThreads = { count: 0, dueAt: 0 }
  #orphansDueAt = 0

  constructor(dataDir: string | null) {
    this.#dataDir = dataDir
    this.#stored = dataDir === null ? null : new StoredBytes(dataDir)
  }

  scheduler(): Scheduler {
    this.#scheduler ??= {
      cores: machineLimits().cores,
      weighs: this.#delegates('cpu') || hasAutogroups() ? 'tree' : 'thread',
    }
    return this.#scheduler
  }

  supplyOf(resource: Resource): Supply | null {
    if (resource === 'disk') return this.#diskSupply()
    if (process.platform !== 'linux') return null
    if (this.#limits === undefined || performance.now() - this.#limits.at > limitsKeptMs) {
      this.#limits = { value: readLimits(readKernelFile), at: performance.now() }
      this.#countOomKills()
    }
    const limits = this.#limits.value
    if (resource === 'memory') return memorySupply(limits, readKernelFile)
    return processSupply(limits, readKernelFile, (all) => this.#userThreadsAmong(all, limits))
  }

  prepare({ memoryMax, isSandboxed, yields }: Parameters<Machine['prepare']>[0]): TreeControl {
    const cgroup = yields ? this.#createCgroup(memoryMax) : null
    const reader = new TreeReader(isSandboxed)
    const autogroup = { nice: 0, isRunning: true }
    let root: number | undefined
    return {
      standing: { cgroup: cgroup?.directory ?? null, isKilledFirst: yields },
      attach: (pid) => {
        root = pid
        reader.adopt(pid)
        this.#trees.set(pid, { reader, cgroup })
      },
      read: (isThorough) => {
        const reading = reader.read(isThorough)
        autogroup.isRunning = reading.runnable > 0
        this.#autogroups.set(reader, autogroup)
        return reading
      },
      forgetEstimates: () => reader.memory.forgetEstimates(),
      setNice: (nice) => {
        if (this.#delegates('cpu')) return cgroup?.setNice(nice)
        if (this.scheduler().weighs === 'thread') {
          reader.read(true)
          return lowerThreads(root === undefined ? [] : [root, ...reader.members.keys()], nice)
        }
        autogroup.nice = nice
        return this.#autogroups.set(reader, autogroup)
      },
      allowMore: (resource, amount) => cgroup?.allowMore(resource, amount),
      kill: () => {
        cgroup?.kill()
        if (root !== undefined) killTree(root, reader)
      },
      killedFor: (wasKilled) => {
        if (cgroup !== null && this.#delegates('memory')) return cgroup.killedFor
        return wasKilled && this.#takeOomKill() ? 'shortage' : null
      },
      close: () => {
        if (root !== undefined) this.#trees.delete(root)
        this.#autogroups.forget(reader)
        cgroup?.remove()
      },
    }
  }

  findOrphans(): void {
    if (performance.now() < this.#orphansDueAt) return
    const trees = [...this.#trees.values()]
    for (const { reader, cgroup } of trees) for (const pid of cgroup?.members ?? []) reader.adopt(pid)
    const known = new Set(trees.flatMap(({ reader }) => [...reader.members.keys()]))
    const strangers = this.#delegation === null ? allPids().filter((pid) => !known.has(pid)) : []
    for (const pid of strangers) this.#trees.get(readStat(pid)?.session ?? 0)?.reader.adopt(pid)
    this.#orphansDueAt = performance.now() + strangers.length * scanPauseMsPerProcess
  }

  /** Whether so many running trees wait for their lower priority that they could take all cores. */
  isBehindWithPriorities(): boolean {
    return this.#autogroups.backlog >= (this.#scheduler?.cores ?? Infinity)
  }

  sizeOf(directory: string): Promise<number> {
    return new DirectorySizes(1).of(directory)
  }

  storedBytes(): ReadonlyMap<string, number> {
    return this.#stored?.latest() ?? new Map()
  }

  #delegates(controller: string): boolean {
    return this.#delegation?.controllers.includes(controller) === true
  }

  /** A cgroup that may not be meant for the node is used only for a limit that the user has asked for. */
  #createCgroup(memoryMax: number | null): TreeCgroup | null {
    const own = this.#delegation === null ? ownCgroup() : null
    if (own !== null && this.#trees.size === 0 && isSurelyDelegated(own)) {
      this.#delegation = takeDelegation(own, ['cpu', 'memory', 'pids'])
      this.#scheduler = undefined
    } else if (own !== null && memoryMax !== null) this.#delegation = takeDelegation(own, ['memory'])
    try {
      return this.#delegation && new TreeCgroup(this.#delegation.directory, memoryMax)
    } catch {
      return null
    }
  }

  #diskSupply(): Supply | null {
    if (this.#dataDir === null) return null
    try {
      const { blocks, bavail, bsize } = statfsSync(this.#dataDir)
      return blocks === 0 ? null : { total: blocks * bsize, free: bavail * bsize }
    } catch {
      return null
    }
  }

  /** Between scans, every new thread on the machine counts as the user's. Near the limit, scans are frequent. */
  #userThreadsAmong(all: number, { userThreads }: Limits): number {
    const uid = process.getuid?.()
    // The limit does not bind root.
    if (uid === 0) return 0
    const { count, dueAt } = this.#foreignThreads
    const isNear = all - count > userThreads * 0.75
    if (performance.now() < dueAt + (isNear ? 0 : limitsKeptMs)) return Math.max(0, all - count)
    const statuses = allPids().map((pid) => readKernelFile(`/proc/${pid}/status`))
    const own = statuses.reduce((sum, each) => sum + (fieldOf(each, 'Uid') === uid ? fieldOf(each, 'Threads') : 0), 0)
    this.#foreignThreads = { count: all - own, dueAt: performance.now() + 4 * statuses.length * scanPauseMsPerProcess }
    return own
  }

  #countOomKills(): { unexplained: number } {
    const total = oomKills(readKernelFile)
    const at = performance.now()
    const before = (this.#oomKills ??= { total, at, unexplained: 0 })
    if (at - before.at > oomKillKeptMs) before.unexplained = 0
    if (total > before.total) this.#oomKills = { total, at, unexplained: before.unexplained + total - before.total }
    return this.#oomKills
  }

  /** The kernel only counts its kills, and each explains one exit. */
  #takeOomKill(): boolean {
    const kills = this.#countOomKills()
    if (kills.unexplained === 0) return false
    kills.unexplained -= 1
    return true
  }
}

/** The group is stopped first, so that children who have left it can still be found through their parents. */
function killTree(root: number, reader: TreeReader): void {
  signalGroup(root, 'SIGSTOP')
  reader.read(true)
  const groups = new Set(Array.from(reader.members.values(), ({ stat }) => stat.group))
  for (const group of groups.add(root)) if (group > 1) signalGroup(group, 'SIGKILL')
}

function allPids(): number[] {
  try {
    return readdirSync('/proc')
      .map(Number)
      .filter((pid) => pid > 0)
  } catch {
    return []
  }
}
