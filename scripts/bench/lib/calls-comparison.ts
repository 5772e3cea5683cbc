/** Compares call paths within one run. The paths take turns, so that a slow minute of the machine affects them all. */
import { measure, type CallPath, type LoadOptions, type Measurement } from './calls-bed.ts'
import { median } from '../../lib/table.ts'

export type PathSummary = {
  path: string
  sessions: number
  callsPerSecond: number
  p50Ms: number
  p99Ms: number
  /** CPU time per call of each process between client and server. */
  cpuUs: Record<string, number>
  failed: number
}

/** Returns the medians over the rounds, in the order of `paths`. */
export async function comparePaths(
  paths: readonly CallPath[],
  rounds: number,
  loadOf: (path: CallPath) => LoadOptions,
): Promise<PathSummary[]> {
  const sides = paths.map((path) => ({ path, load: loadOf(path), results: [] as Measurement[] }))
  for (let round = 0; round < rounds; round += 1) {
    const first = round % sides.length
    for (const { path, load, results } of [...sides.slice(first), ...sides.slice(0, first)]) {
      console.error(`${load.sessions} sessions, round ${round + 1} of ${rounds}: ${path.name}`)
      results.push(await measure(path, load))
    }
  }
  return sides.map(({ path, load, results }) => summarize(path, load.sessions, results))
}

function summarize(path: CallPath, sessions: number, results: readonly Measurement[]): PathSummary {
  const of = (value: (result: Measurement) => number): number => median(results.map(value))
  const failure = results.find((result) => result.failure !== '')?.failure
  if (failure !== undefined) console.error(`${path.name}: ${failure}`)
  return {
    path: path.name,
    sessions,
    callsPerSecond: of((result) => result.calls / result.seconds),
    p50Ms: of((result) => result.p50Ms),
    p99Ms: of((result) => result.p99Ms),
    cpuUs: Object.fromEntries(path.between.map(({ name }) => [name, of((result) => result.cpuUs[name] ?? 0)])),
    failed: results.reduce((sum, result) => sum + result.failed, 0),
  }
}
