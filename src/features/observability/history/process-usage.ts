import type { Clock } from '../../../std/clock.ts'
import type { Programs } from '../../../mcp/upstream/programs.ts'
import type { Gauge } from './recorder.ts'
import type { Load } from '../../../std/os/load.ts'

/** The CPU and resident memory of the node's process and, on Linux, of each stdio server with its descendants. */
export class ProcessUsage {
  readonly #programs: Pick<Programs, 'resources'>
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #load: Load
  #own: Usage = { cores: 0, bytes: 0 }
  #ownCpu: CpuReading
  #servers = new Map<string, Usage>()

  constructor(programs: Pick<Programs, 'resources'>, clock: Pick<Clock, 'monotonic'>, load: Load) {
    this.#programs = programs
    this.#clock = clock
    this.#load = load
    this.#ownCpu = { cpuMs: load.cpuMs(), atMs: clock.monotonic() }
  }

  /** As of the latest sample. */
  get total(): Usage {
    return [...this.#servers.values()].reduce(sum, this.#own)
  }

  /** Idle servers are measured less often, so their values repeat. */
  sample(): Gauge[] {
    const cpu = { cpuMs: this.#load.cpuMs(), atMs: this.#clock.monotonic() }
    this.#own = { cores: coresBetween(this.#ownCpu, cpu), bytes: this.#load.residentBytes() ?? this.#own.bytes }
    this.#ownCpu = cpu
    this.#servers = this.#sumServers()
    return [['', this.#own] as const, ...this.#servers].flatMap(([label, { cores, bytes }]): Gauge[] => [
      ['cpu', label, cores],
      ['memory', label, bytes],
    ])
  }

  #sumServers(): Map<string, Usage> {
    const servers = new Map<string, Usage>()
    for (const { server, cores, reading } of this.#programs.resources.trees.values()) {
      const bytes = reading.residentBytes
      if (bytes > 0) servers.set(server, sum(servers.get(server) ?? { cores: 0, bytes: 0 }, { cores, bytes }))
    }
    return servers
  }
}

export type Usage = { readonly cores: number; readonly bytes: number }
type CpuReading = { readonly cpuMs: number; readonly atMs: number }

const sum = (left: Usage, right: Usage): Usage => ({ cores: left.cores + right.cores, bytes: left.bytes + right.bytes })

const coresBetween = (before: CpuReading, after: CpuReading): number =>
  Math.max(0, after.cpuMs - before.cpuMs) / Math.max(1, after.atMs - before.atMs)
