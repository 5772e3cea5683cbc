/** How much memory and how many processes are left, under the tightest limit of the machine, a cgroup or the user. */
import { cgroupsOf, fieldOf, type ReadFile } from '../../../std/os/kernel-files.ts'
import { memoryLimits, type MemoryLimit } from '../../../std/os/machine-limits.ts'
import type { Supply } from '../core/model.ts'

/** The limits change rarely, so they are read apart from the use. */
export type Limits = {
  readonly memory: readonly MemoryLimit[]
  readonly hasZfs: boolean
  readonly pids: readonly { readonly directory: string; readonly max: number }[]
  readonly machineThreads: number
  /** RLIMIT_NPROC. */
  readonly userThreads: number
}

const zfsStatistics = '/proc/spl/kstat/zfs/arcstats'

export function readLimits(read: ReadFile): Limits {
  const limitIn = (file: string): number => Number(read(file)) || Infinity
  const pids = cgroupsOf('pids', read).directories.map((directory) => ({
    directory,
    max: limitIn(`${directory}/pids.max`),
  }))
  return {
    memory: memoryLimits(read),
    hasZfs: read(zfsStatistics) !== '',
    pids: pids.filter(({ max }) => max < Infinity),
    machineThreads: Math.min(limitIn('/proc/sys/kernel/threads-max'), limitIn('/proc/sys/kernel/pid_max')),
    userThreads: fieldOf(read('/proc/self/limits'), 'Max processes') || Infinity,
  }
}

/** Reclaimable cache and usable swap count as free. */
export function memorySupply(limits: Limits, read: ReadFile): Supply | null {
  const info = read('/proc/meminfo')
  if (!info.includes('MemAvailable')) return null
  const swapFree = fieldOf(info, 'SwapFree') * 1024
  const available = fieldOf(info, 'MemAvailable') * 1024 + (limits.hasZfs ? zfsCacheBytes(read) : 0)
  const machine = { total: fieldOf(info, 'MemTotal') * 1024, free: available + swapFree }
  return tightest([machine, ...limits.memory.flatMap((limit) => cgroupMemory(limit, swapFree, read) ?? [])])
}

/** `MemAvailable` leaves out ZFS's cache, which shrinks to `c_min` on demand. A line has a name, a type and a value. */
function zfsCacheBytes(read: ReadFile): number {
  const values = read(zfsStatistics).replaceAll(/^(\w+) +\d+/gm, '$1')
  return Math.max(0, fieldOf(values, 'size') - fieldOf(values, 'c_min'))
}

function cgroupMemory({ directory, isLegacy, bytes }: MemoryLimit, swapFree: number, read: ReadFile): Supply | null {
  const numberIn = (name: string): number => Number.parseInt(read(`${directory}/memory.${name}`))
  const stat = read(`${directory}/memory.stat`)
  const unused = bytes - numberIn(isLegacy ? 'usage_in_bytes' : 'current')
  if (stat === '' || Number.isNaN(unused)) return null
  // Files in a tmpfs are in neither list of file pages. Version 1 does not say how much of the kernel's own memory is
  // cache, and after a search of many files nearly all of it is.
  const cache = isLegacy
    ? fieldOf(stat, 'total_active_file') + fieldOf(stat, 'total_inactive_file') + (numberIn('kmem.usage_in_bytes') || 0)
    : cacheBytesIn(stat)
  if (swapFree === 0) return { total: bytes, free: unused + cache }
  const swapAllowed = isLegacy
    ? numberIn('memsw.limit_in_bytes') - numberIn('memsw.usage_in_bytes') - unused
    : numberIn('swap.max') - numberIn('swap.current')
  const swap = Number.isNaN(swapAllowed) ? swapFree : Math.min(swapFree, swapAllowed)
  return { total: bytes, free: unused + cache + swap }
}

/** Takes the `memory.stat` of a cgroup v2. */
export function cacheBytesIn(stat: string): number {
  return fieldOf(stat, 'active_file') + fieldOf(stat, 'inactive_file') + fieldOf(stat, 'slab_reclaimable')
}

/**
 * `userThreadsAmong` is slow, and is called only if the machine has enough threads to bring the user near its limit.
 */
export function processSupply(
  limits: Limits,
  read: ReadFile,
  userThreadsAmong: (all: number) => number,
): Supply | null {
  const { pids, machineThreads, userThreads } = limits
  const all = Number(/\/(\d+)/.exec(read('/proc/loadavg'))?.[1] ?? 0)
  return tightest([
    { total: machineThreads, free: machineThreads - all },
    { total: userThreads, free: userThreads - (all > userThreads / 2 ? userThreadsAmong(all) : all) },
    ...pids.map(({ directory, max }) => ({ total: max, free: max - Number(read(`${directory}/pids.current`)) })),
  ])
}

/** How many processes the kernel has killed for memory in the node's cgroup, or else on the machine. */
export function oomKills(read: ReadFile): number {
  const { isLegacy, directories } = cgroupsOf('memory', read)
  const files = directories.toReversed().map((each) => `${each}/memory.${isLegacy ? 'oom_control' : 'events'}`)
  for (const file of [...files, '/proc/vmstat']) {
    const text = read(file)
    if (text.includes('oom_kill ')) return fieldOf(text, 'oom_kill')
  }
  return 0
}

function tightest(supplies: readonly Supply[]): Supply | null {
  return supplies.filter(({ total }) => total < Infinity).sort((a, b) => a.free - b.free)[0] ?? null
}
