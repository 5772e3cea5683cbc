/**
 * Measures whether a script or its nodes were short of CPU, which explains missed deadlines. Linux reports how long a
 * process's main thread was ready to run and had to wait. That excludes a pause by SIGSTOP and a node's own slow code,
 * so neither is blamed on the machine. Other systems give only the script's event loop delay and the load average.
 */
import { readFileSync } from 'node:fs'
import { availableParallelism, loadavg } from 'node:os'
import { LoopDelay } from '../../src/std/os/loop-delay.ts'

export type MachineLoad = {
  readonly cores: number
  readonly loadAverage: number
  /** The longest delay of the script's event loop. */
  readonly stallMs: number
  /** For `script` and each node, the share of its worst interval that it spent waiting for a CPU. */
  readonly cpuWait: Readonly<Record<string, number>>
}

type Watched = { readonly id: string; readonly pid: number }

const intervalMs = 3000
const starvedShare = 0.5
/** Half an election timeout. */
const starvedStallMs = 500

export class StarvationWatch {
  readonly #watched: readonly Watched[]
  readonly #delay = new LoopDelay()
  readonly #timer = setInterval(() => this.#sample(), intervalMs).unref()
  readonly #lastByPid = new Map<number, { atMs: number; waitedMs: number }>()
  readonly #cpuWait: Record<string, number> = {}

  /** Reads each node's `pid` anew for every sample, to follow restarts. */
  constructor(nodes: readonly Watched[]) {
    this.#watched = [{ id: 'script', pid: process.pid }, ...nodes]
    this.#delay.start()
    this.#sample()
  }

  stop(): MachineLoad {
    clearInterval(this.#timer)
    this.#delay.stop()
    const [loadAverage = 0] = loadavg()
    return { cores: availableParallelism(), loadAverage, stallMs: this.#delay.take().maxMs, cpuWait: this.#cpuWait }
  }

  #sample(): void {
    for (const { id, pid } of this.#watched) {
      const waitedMs = waitedMsOf(pid)
      if (waitedMs === null) continue
      const atMs = performance.now()
      const last = this.#lastByPid.get(pid)
      this.#lastByPid.set(pid, { atMs, waitedMs })
      if (last === undefined) continue
      const share = Math.min(1, (waitedMs - last.waitedMs) / (atMs - last.atMs))
      this.#cpuWait[id] = Math.max(this.#cpuWait[id] ?? 0, share)
    }
  }
}

function waitedMsOf(pid: number): number | null {
  try {
    return Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[1]) / 1e6
  } catch {
    return null
  }
}

/** Says who was starved. Empty if nobody was. */
export function starvationLines({ cores, loadAverage, stallMs, cpuWait }: MachineLoad): string[] {
  const waiting = Object.entries(cpuWait)
    .filter(([, share]) => share >= starvedShare)
    .map(([id, share]) => `${id === 'script' ? 'this script' : id} ${Math.round(share * 100)}%`)
  const signs: string[] = []
  if (waiting.length > 0)
    signs.push(`  Time spent waiting for a CPU, in the worst ${intervalMs / 1000} s: ${waiting.join(', ')}.`)
  if (stallMs >= starvedStallMs)
    signs.push(`  This script, which runs the clients, stalled for up to ${(stallMs / 1000).toFixed(1)} s.`)
  if (signs.length === 0) return []
  return [
    `The run was starved of CPU (load average ${loadAverage.toFixed(1)} on ${cores} cores).`,
    ...signs,
    '  That can cause timeouts and elections, but excuses no lost write or repeated call. Try an idle or larger machine.',
  ]
}
