/**
 * What a node measures about its own process and its machine. Placement, alerts and history read it through this port.
 */
import { getHeapStatistics } from 'node:v8'
import { LoopDelay } from './loop-delay.ts'
import { hostPressure, machineLimits, type MachineUse, type Pressure } from './machine-limits.ts'

export type Load = {
  /** The CPU time that the process has used so far. */
  cpuMs(): number
  /** Null while the process has no file descriptor left to read it with. */
  residentBytes(): number | null
  heap(): { readonly used: number; readonly limit: number }
  limits(): MachineUse
  hostPressure(): Pressure
  /** A new meter of the event loop's delay. */
  loopDelay(): Pick<LoopDelay, 'start' | 'stop' | 'take'>
}

export const realLoad: Load = {
  cpuMs() {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  },
  residentBytes() {
    try {
      return process.memoryUsage.rss()
    } catch {
      return null
    }
  },
  heap() {
    const { used_heap_size: used, heap_size_limit: limit } = getHeapStatistics()
    return { used, limit }
  },
  limits: machineLimits,
  hostPressure,
  loopDelay: () => new LoopDelay(),
}
