/** The CPU and memory that this process may use: its container's limits, or else the machine's. */
import { readFileSync } from 'node:fs'
import { availableParallelism, cpus, freemem, loadavg, totalmem } from 'node:os'

export type MachineUse = { readonly cores: number; readonly bytes: number }

export function machineLimits(): MachineUse {
  const quota = cpuQuota()
  return {
    // Node.js ignores a CPU quota before 22.12, and rounds a fractional one since.
    cores: quota < hostCores() ? quota : availableParallelism(),
    bytes: Math.min(totalmem(), process.constrainedMemory() || Infinity),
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
export function cpuQuota(read: (file: string) => string = readOrEmpty): number {
  const groups = read('/proc/self/cgroup')
  const legacy = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(groups)?.[1]
  const names = (legacy ?? /^0::(.*)$/m.exec(groups)?.[1] ?? '').split('/').filter((name) => name !== '')
  const quotas = Array.from({ length: names.length + 1 }, (_, depth) => {
    const folder = [legacy === undefined ? '/sys/fs/cgroup' : '/sys/fs/cgroup/cpu', ...names.slice(0, depth)].join('/')
    const values =
      legacy === undefined
        ? read(`${folder}/cpu.max`).split(' ')
        : [read(`${folder}/cpu.cfs_quota_us`), read(`${folder}/cpu.cfs_period_us`)]
    const cores = Number(values[0]) / Number(values[1])
    return cores > 0 ? cores : Infinity
  })
  return Math.min(...quotas)
}

let knownCores: number | undefined
const hostCores = (): number => (knownCores ??= cpus().length || availableParallelism())

function readOrEmpty(file: string): string {
  try {
    return readFileSync(file, 'utf8')
  } catch {
    return ''
  }
}
