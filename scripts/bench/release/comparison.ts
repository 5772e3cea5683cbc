/** The builds take turns within one run, so that a slow minute of the machine affects them all. */
import { median } from '../../lib/table.ts'

/** One measurement of each of a benchmark's figures. */
export type Sample = Readonly<Record<string, number>>

export type Benchmark = {
  readonly figures: readonly Figure[]
  readonly rounds: number
  /** Prepares one build, given its main.js. All builds are prepared at the same time, and that time is not measured. */
  prepare(cli: string, settings: Settings): Promise<Subject>
}

export type Figure = { readonly key: string; readonly label: string }

export type Settings = {
  /** Multiplies the number of operations in each warm-up and round. */
  readonly scale: number
  readonly servers: number
  /** The folder for CPU profiles, if they are wanted. */
  readonly profiles: string | undefined
  /** Registers what to end after the benchmark, even if it fails. The last one ends first. */
  readonly defer: (stop: () => unknown) => void
}

export type Subject = {
  sample(): Promise<Sample>
  /** One client's operation, which returns how many it counts for. Its median time is the figure `lone.us`. */
  lone?(): Promise<number>
}

/**
 * `builds` holds the main.js of this build, then optionally that of the baseline and that of the control. Returns a row
 * for each figure: its label, the medians of the baseline and of this build, their ratio, the range of the rounds'
 * ratios, and the control's ratio.
 */
export async function compare(
  benchmark: Benchmark,
  builds: readonly string[],
  options: Omit<Settings, 'defer'> & { readonly rounds: number | undefined },
): Promise<string[][]> {
  const stops: (() => unknown)[] = []
  const settings = { ...options, defer: (stop: () => unknown) => void stops.unshift(stop) }
  try {
    const prepared = builds.map((cli) => benchmark.prepare(cli, settings))
    await Promise.allSettled(prepared)
    const sides = (await Promise.all(prepared)).map((subject) => ({ subject, samples: [] as Sample[] }))
    for (let round = 0; round < (options.rounds ?? benchmark.rounds); round += 1) {
      const order = rotated(sides, round)
      const samples: Sample[] = []
      for (const { subject } of order) samples.push(await subject.sample())
      const lone = await timeLone(
        order.map(({ subject }) => subject),
        options.scale,
      )
      order.forEach((side, at) => side.samples.push({ ...samples[at], ...lone[at] }))
    }
    return benchmark.figures.map(({ key, label }) => {
      const [current = [], baseline, control] = sides.map(({ samples }) =>
        samples.map((each) => each[key] ?? Number.NaN),
      )
      if (baseline === undefined) return [label, '-', format(median(current))]
      const ratios = current.map((value, round) => value / (baseline[round] ?? Number.NaN))
      const range = ratios.length > 1 ? `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}` : ''
      const ratio = (values?: number[]): string => (values ? (median(values) / median(baseline)).toFixed(2) : '-')
      return [label, format(median(baseline)), format(median(current)), ratio(current), range, ratio(control)]
    })
  } finally {
    for (const stop of stops) await stop()
  }
}

/** No side always runs first. */
function rotated<Side>(sides: readonly Side[], turn: number): Side[] {
  return [...sides.slice(turn % sides.length), ...sides.slice(0, turn % sides.length)]
}

/** A machine's latency drifts within a second by more than two builds differ, so they alternate in short turns. */
async function timeLone(subjects: readonly Subject[], scale: number): Promise<Sample[]> {
  const sides = subjects.map((subject) => ({ subject, times: [] as number[] }))
  for (let turn = 0; turn < loneTurns * scale; turn += 1)
    for (const { subject, times } of rotated(sides, turn))
      for (const until = performance.now() + loneTurnMs; subject.lone && performance.now() < until;) {
        const began = performance.now()
        const count = await subject.lone()
        times.push(((performance.now() - began) * 1000) / count)
      }
  return sides.map(({ times }): Sample => (times.length === 0 ? {} : { 'lone.us': median(times) }))
}

const loneTurns = 14
const loneTurnMs = 100

function format(value: number): string {
  return value.toFixed(value < 100 ? 1 : 0)
}
