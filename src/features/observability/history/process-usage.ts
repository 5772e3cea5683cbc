import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Clock } from '../../../std/clock.ts'
import type { Programs } from '../../../mcp/upstream/programs.ts'
import type { Gauge } from './recorder.ts'
import type { Load } from '../../../std/load.ts'

/** The CPU and resident memory of the node's process and, on Linux, of each stdio server with its descendants. */
export class ProcessUsage {
  readonly #programs: Pick<Programs, 'records' | 'usageOf'>
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #load: Load
  #own: Usage = { cores: 0, bytes: 0 }
  #ownCpu: CpuReading
  #servers = new Map<string, Usage>()
  #childCpu = new Map<number, CpuReading>()
  #nextScanMs = 0

  constructor(programs: Pick<Programs, 'records' | 'usageOf'>, clock: Pick<Clock, 'monotonic'>, load: Load) {
    this.#programs = programs
    this.#clock = clock
    this.#load = load
    this.#ownCpu = { cpuMs: load.cpuMs(), atMs: clock.monotonic() }
  }

  /** As of the latest sample. */
  get total(): Usage {
    return [...this.#servers.values()].reduce(sum, this.#own)
  }

  /** Servers are scanned less often and in the background, so their values repeat between scans. */
  sample(): Gauge[] {
    const cpu = { cpuMs: this.#load.cpuMs(), atMs: this.#clock.monotonic() }
    this.#own = { cores: coresBetween(this.#ownCpu, cpu), bytes: this.#load.residentBytes() ?? this.#own.bytes }
    this.#ownCpu = cpu
    if (cpu.atMs >= this.#nextScanMs) void this.#scan()
    return [['', this.#own] as const, ...this.#servers].flatMap(([label, { cores, bytes }]): Gauge[] => [
      ['cpu', label, cores],
      ['memory', label, bytes],
    ])
  }

  async #scan(): Promise<void> {
    this.#nextScanMs = Infinity
    const servers = new Map<string, Usage>()
    const readings = new Map<number, CpuReading>()
    for (const [pid, server] of Array.from(this.#programs.records.running)) {
      const { cpuMs, bytes } = this.#programs.usageOf(pid)
      if (bytes === 0) continue
      const cpu = { cpuMs, atMs: this.#clock.monotonic() }
      const cores = coresBetween(this.#childCpu.get(pid) ?? cpu, cpu)
      servers.set(server, sum(servers.get(server) ?? { cores: 0, bytes: 0 }, { cores, bytes }))
      readings.set(pid, cpu)
      await nextTurn()
    }
    this.#servers = servers
    this.#childCpu = readings
    this.#nextScanMs = readings.size === 0 ? 0 : this.#clock.monotonic() + scanPauseMs
  }
}

export type Usage = { readonly cores: number; readonly bytes: number }
type CpuReading = { readonly cpuMs: number; readonly atMs: number }

const scanPauseMs = 9000

const sum = (left: Usage, right: Usage): Usage => ({ cores: left.cores + right.cores, bytes: left.bytes + right.bytes })

const coresBetween = (before: CpuReading, after: CpuReading): number =>
  Math.max(0, after.cpuMs - before.cpuMs) / Math.max(1, after.atMs - before.atMs)
