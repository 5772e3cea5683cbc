/**
 * Measures one load on all builds. The machine's speed drifts within a second by more than two builds differ.
 *
 * - For CPU time, all builds work at the same time, so the drift affects them alike. Sharing the cores raises the cost
 *   of each, so only the ratio is of use.
 * - For a rate or a latency, a build needs the cores for itself, so the builds alternate in short rounds.
 */
import { median } from '../../lib/table.ts'
import { cpuTimeOf } from './threads.ts'

/** One measurement of each of a benchmark's figures. */
export type Sample = Readonly<Record<string, number>>

/** Makes one request, and throws if it fails. */
export type Client = () => Promise<unknown>

export type Load = {
  /** Each keeps one request in flight. */
  readonly clients: readonly Client[]
  /** The processes whose CPU time counts. */
  readonly pids: readonly number[]
  /** The requests of the warm-up. It goes by count, because V8 optimizes by count. */
  readonly warmUp: number
  /** The requests of a round, which should take about a second. */
  readonly turn: number
  /** The operations that a request counts for; one by default. */
  readonly weight?: number
}

export async function drive({ clients }: Pick<Load, 'clients'>, requests: number): Promise<void> {
  let started = 0
  await Promise.all(
    clients.map(async (client) => {
      while (started < requests) {
        started += 1
        await client()
      }
    }),
  )
}

/** Every build's time is read when the last has finished, so that all include the same span of background work. */
export async function measureCpu(loads: readonly Load[]): Promise<Sample[]> {
  const sides = loads.map((load) => ({ load, before: cpuTimeOf(load.pids) }))
  await Promise.all(loads.map((load) => drive(load, load.turn)))
  return sides.map(({ load: { pids, turn, weight = 1 }, before }) => {
    const after = cpuTimeOf(pids)
    const ownUs = (after.ownUs - before.ownUs) / turn / weight
    return { ownUs, cpuUs: ownUs + (after.v8Us - before.v8Us) / turn / weight }
  })
}

export async function measureRate(loads: readonly Load[]): Promise<Sample[]> {
  const samples: Sample[] = []
  for (const load of loads) {
    const began = performance.now()
    await drive(load, load.turn)
    samples.push({ rate: (load.turn * (load.weight ?? 1) * 1000) / (performance.now() - began) })
  }
  return samples
}

/** One client's operation, which returns how many it counts for. */
export type Lone = () => Promise<number>

export async function measureLatency(operations: readonly Lone[]): Promise<Sample[]> {
  const sides = operations.map((operate) => ({ operate, times: [] as number[] }))
  for (let turn = 0; turn < sides.length; turn += 1)
    for (const { operate, times } of rotated(sides, turn))
      for (const until = performance.now() + loneTurnMs; performance.now() < until;) {
        const began = performance.now()
        const count = await operate()
        times.push(((performance.now() - began) * 1000) / count)
      }
  return sides.map(({ times }) => ({ us: median(times) }))
}

const loneTurnMs = 100

/** No side always runs first. */
export function rotated<Side>(sides: readonly Side[], turn: number): Side[] {
  return [...sides.slice(turn % sides.length), ...sides.slice(0, turn % sides.length)]
}
