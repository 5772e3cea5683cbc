/** Runs a benchmark on all builds in rounds, and compares their means. `loads.ts` explains the method. */
import { quantile } from '../../lib/table.ts'
import { drive, measureCpu, measureLatency, measureRate, rotated, type Load, type Lone, type Sample } from './loads.ts'

export type Benchmark = {
  readonly figures: readonly Figure[]
  readonly rounds: number
  /** Prepares one build, given its main.js. All builds are prepared at the same time, and that time is not measured. */
  prepare(cli: string, settings: Settings): Promise<Subject>
}

export type Figure = { readonly key: string; readonly label: string }

export type Settings = {
  /** Multiplies the number of operations in a warm-up or a sample. */
  readonly scale: number
  readonly servers: number
  /** The folder for CPU profiles, if they are wanted. */
  readonly profiles: string | undefined
  /** Registers what to end after the benchmark, even if it fails. The last one ends first. */
  readonly defer: (stop: () => unknown) => void
}

export type Subject = {
  /** Called for one build at a time. */
  readonly sample?: () => Promise<Sample>
  /** Each gives the figures `NAME.rate`, `NAME.cpuUs` and `NAME.ownUs`. */
  readonly loads?: Readonly<Record<string, Load>>
  /** Gives the figure `lone.us`. */
  readonly lone?: Lone
}

type Options = Omit<Settings, 'defer'> & { readonly rounds: number | undefined; readonly isCpuOnly: boolean }
type Side = { readonly subject: Subject; readonly values: Map<string, number[]> }

/**
 * `builds` holds the main.js of this build, then optionally that of the baseline and that of the control. Returns a row
 * for each figure: its label, the means of the baseline and of this build, their ratio, the quartiles of the rounds'
 * ratios, and the control's ratio.
 */
export async function compare(benchmark: Benchmark, builds: readonly string[], options: Options): Promise<string[][]> {
  const stops: (() => unknown)[] = []
  const settings = { ...options, defer: (stop: () => unknown) => void stops.unshift(stop) }
  try {
    const prepared = builds.map(async (cli): Promise<Side> => {
      const subject = await benchmark.prepare(cli, settings)
      for (const load of Object.values(subject.loads ?? {})) await drive(load, load.warmUp * options.scale)
      return { subject, values: new Map() }
    })
    await Promise.allSettled(prepared)
    const sides = await Promise.all(prepared)
    for (let round = 0; round < (options.rounds ?? benchmark.rounds); round += 1)
      await playRound(rotated(sides, round), options)
    return benchmark.figures.flatMap(({ key, label }) => {
      const [current, baseline, control] = sides.map(({ values }) => values.get(key))
      const average = key.endsWith('.rate') ? overallRate : mean
      return current === undefined ? [] : [[label, ...cellsOf(average, current, baseline, control)]]
    })
  } finally {
    for (const stop of stops) await stop()
  }
}

async function playRound(sides: readonly Side[], { isCpuOnly }: Options): Promise<void> {
  const record = (prefix: string, samples: readonly Sample[]): void => {
    for (const [at, { values }] of sides.entries())
      for (const [key, value] of Object.entries(samples[at] ?? {}))
        values.set(prefix + key, [...(values.get(prefix + key) ?? []), value])
  }
  const subjects = sides.map(({ subject }) => subject)
  for (const name of Object.keys(subjects[0]?.loads ?? {})) {
    const loads = subjects.flatMap((subject) => subject.loads?.[name] ?? [])
    record(`${name}.`, await measureCpu(loads))
    if (!isCpuOnly) record(`${name}.`, await measureRate(loads))
  }
  if (isCpuOnly) return
  const samples: Sample[] = []
  for (const { sample } of subjects) samples.push((await sample?.()) ?? {})
  record('', samples)
  record('lone.', await measureLatency(subjects.flatMap(({ lone }) => lone ?? [])))
}

function cellsOf(average: typeof mean, current: number[], baseline?: number[], control?: number[]): string[] {
  if (baseline === undefined) return ['-', format(average(current))]
  const ratios = current.map((value, round) => value / (baseline[round] ?? Number.NaN))
  const range = ratios.length > 1 ? [0.25, 0.75].map((share) => quantile(ratios, share).toFixed(2)).join(' to ') : ''
  const ratio = (values?: number[]): string => (values ? (average(values) / average(baseline)).toFixed(2) : '-')
  return [format(average(baseline)), format(average(current)), ratio(current), range, ratio(control)]
}

/** A median would omit the work that only some rounds contain, such as snapshots and full collections. */
function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length
}

/** The rounds have equal counts, so this is all operations divided by all time. */
function overallRate(rates: readonly number[]): number {
  return 1 / mean(rates.map((rate) => 1 / rate))
}

function format(value: number): string {
  return value.toFixed(value < 100 ? 1 : 0)
}
