/** The CPU and memory that this process may use: its container's limits, or else the machine's. */
import { availableParallelism, cpus, freemem, loadavg, totalmem } from 'node:os'
import { cgroupsOf, readKernelFile, type ReadFile } from './kernel-files.ts'

export type MachineUse = { readonly cores: number; readonly bytes: number }

export function machineLimits(): MachineUse {
  const quota = cpuQuota()
  return {
    // Node.js rounds a fractional CPU quota.
    cores: quota < hostCores() ? quota : availableParallelism(),
    bytes: Math.min(totalmem(), process.constrainedMemory() || Infinity, ...memoryLimits().map(({ bytes }) => bytes)),
  }
}

/** How busy the whole machine is, as shares of its cores and its memory. */
export function hostPressure(): Pressure {
  // On macOS, free memory leaves out caches and is always near zero.
  const memory = process.platform === 'darwin' ? 0 : 1 - freemem() / totalmem()
  return { cpu: (loadavg()[0] ?? 0) / hostCores(), memory }
}

export type Pressure = { readonly cpu: number; readonly memory: number }

/** A node is short of a resource if it is near its own limit, or if the machine is. */
export function pressureOf(used: MachineUse, limits: MachineUse, host: Pressure): Pressure {
  return {
    cpu: Math.max(host.cpu, used.cores / limits.cores),
    memory: Math.max(host.memory, used.bytes / limits.bytes),
  }
}

/** The lowest quota, in cores, of the process's control group and its ancestors. Infinity without one. */
export function cpuQuota(read: ReadFile = readKernelFile): number {
  const { isLegacy, directories } = cgroupsOf('cpu', read)
  const quotas = directories.map((folder) => {
    const values = isLegacy
      ? [read(`${folder}/cpu.cfs_quota_us`), read(`${folder}/cpu.cfs_period_us`)]
      : read(`${folder}/cpu.max`).split(' ')
    const cores = Number(values[0]) / Number(values[1])
    return cores > 0 ? cores : Infinity
  })
  return Math.min(...quotas)
}

export type MemoryLimit = { readonly directory: string; readonly isLegacy: boolean; readonly bytes: number }

/** The memory limits of the process's control group and its ancestors. Node.js itself sees only the first. */
export function memoryLimits(read: ReadFile = readKernelFile): MemoryLimit[] {
  const { isLegacy, directories } = cgroupsOf('memory', read)
  return directories.flatMap((directory) => {
    // Above `memory.high`, the kernel stalls all processes of the group, including the node.
    const names = isLegacy ? ['limit_in_bytes'] : ['max', 'high']
    const bytes = Math.min(...names.map((name) => Number(read(`${directory}/memory.${name}`)) || Infinity))
    // Version 1 writes "no limit" as a number near 2 ** 63.
    return bytes > 0 && Number.isSafeInteger(bytes) ? [{ directory, isLegacy, bytes }] : []
  })
}

let knownCores: number | undefined
const hostCores = (): number => (knownCores ??= cpus().length || availableParallelism())
