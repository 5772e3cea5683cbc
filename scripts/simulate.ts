/**
 * Runs simulated clusters from seeds: real cores and drivers on a simulated clock, network, disk and process.
 *
 *   simulate --seeds 200 --from 1    runs many seeds, up to the first violation (--keep-going: all)
 *   simulate --seed 17               runs one seed and prints its trace
 *   simulate --plan file.json        runs a printed plan
 *   simulate --shrink 17             minimizes the plan of a failing seed, and prints it
 *   simulate --cluster ...           runs whole nodes with servers and users; --lines all prints every call
 *   simulate --cluster --with a,b    skips the seeds that lack one of these options or events
 *   simulate --cluster --calm        makes every seed quiet: one planned change or a pair, and no fault
 *   simulate --cluster --minutes 25  plays seeds for that long, instead of a number of them
 *     --safety-and-status            prints other kinds of failure too, but exits with 0 unless most seeds fail
 *   simulate --joins ...             uses plans in which nodes join and autopilot chooses the voters
 *   simulate --json                  ends with a line of JSON
 *   simulate --report                also reports the speed and statistics of the runs
 *
 * Exits with 1 if an invariant was violated, and with 2 for a mistaken option.
 */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { describeError } from '../src/model/operating-error.ts'
import { drawJoiningPlan } from '../test/consensus-simulation/autopilot-plan.ts'
import { drawPlan as drawChangingPlan } from '../test/consensus-simulation/plan.ts'
import type { Plan } from '../test/consensus-simulation/plan.ts'
import { shrink } from '../test/consensus-simulation/shrink.ts'
import { simulate } from '../test/consensus-simulation/simulation.ts'
import type { Outcome } from '../test/consensus-simulation/simulation.ts'
import { bundleSimulator, simulatorArguments } from './lib/bundle-simulator.ts'

const options = {
  seeds: { type: 'string', default: '200' },
  from: { type: 'string', default: '1' },
  seed: { type: 'string' },
  plan: { type: 'string' },
  shrink: { type: 'string' },
  report: { type: 'boolean', default: false },
  lines: { type: 'string', default: '150' },
  'keep-going': { type: 'boolean', default: false },
  cluster: { type: 'boolean', default: false },
  with: { type: 'string' },
  minutes: { type: 'string' },
  'safety-and-status': { type: 'boolean' },
  calm: { type: 'boolean', default: false },
  joins: { type: 'boolean', default: false },
  json: { type: 'boolean', default: false },
} as const

/** Exits on a mistake, because a count that is no number would play no seed and pass. */
function readOptions(): ReturnType<typeof parseArgs<{ options: typeof options }>>['values'] {
  try {
    const { values: given } = parseArgs({ options })
    for (const [name, min] of [
      ['seeds', 1],
      ['minutes', 1],
      ['from', 0],
      ['seed', 0],
      ['shrink', 0],
    ] as const) {
      const text = given[name]
      if (text !== undefined && !(/^\d+$/.test(text) && Number(text) >= min))
        throw new Error(`--${name} takes a whole number from ${min}`)
    }
    for (const name of ['with', 'minutes', 'safety-and-status'] as const)
      if (given[name] !== undefined && !given.cluster) throw new Error(`--${name} needs --cluster`)
    if (given.plan !== undefined) checkPlan(given.plan)
    return given
  } catch (error) {
    console.error(`error: ${describeError(error)}`)
    return process.exit(2)
  }
}

function checkPlan(file: string): void {
  try {
    JSON.parse(readFileSync(file, 'utf8'))
  } catch (cause) {
    throw new Error(`--plan: cannot read a plan from ${file}; save only the plan's JSON there`, { cause })
  }
}

const values = readOptions()
const drawPlan = values.joins ? drawJoiningPlan : drawChangingPlan

/** Replays the plan with tracing, and prints the end of the trace. */
async function replay(plan: Plan): Promise<boolean> {
  const outcome = await simulate(plan, { traced: true })
  const { faults, ...rest } = plan
  console.log(`${JSON.stringify(rest)}, ${faults.length} faults`)
  const lines = Number(values.lines)
  if (outcome.trace.length > lines) console.log(`... ${outcome.trace.length - lines} lines before (--lines)`)
  for (const line of outcome.trace.slice(-lines)) console.log(line)
  console.log(describe(plan.seed, outcome))
  return tell(1, outcome.violation === null ? [] : [{ seed: plan.seed, claim: outcome.violation.claim }])
}

async function playMany(from: number, count: number): Promise<boolean> {
  const started = performance.now()
  const total = new Map<string, number>()
  const add = (name: string, value: number): void => void total.set(name, (total.get(name) ?? 0) + value)
  let played = 0
  const failed: { seed: number; claim: string }[] = []
  for (let seed = from; seed < from + count; seed += 1) {
    const outcome = await simulate(drawPlan(seed))
    played += 1
    add('events', outcome.events)
    add('simulated s', outcome.virtualMs / 1000)
    for (const [name, value] of Object.entries(outcome.counts)) add(name, value)
    if (outcome.violation === null) continue
    failed.push({ seed, claim: outcome.violation.claim })
    console.log(describe(seed, outcome))
    const again = await simulate(drawPlan(seed))
    console.log(
      again.hash === outcome.hash
        ? `  the same when played again; simulate --shrink ${seed}`
        : `  NOT the same when played again: ${again.hash}`,
    )
    if (!values['keep-going']) break
  }
  const seconds = (performance.now() - started) / 1000
  console.log(`${played} seeds, ${failed.length} failed, ${seconds.toFixed(1)} s`)
  if (values.report) report(total, played, seconds)
  return tell(played, failed)
}

function tell(played: number, failed: readonly { seed: number; claim: string }[]): boolean {
  if (values.json) console.log(JSON.stringify({ played, failed }))
  return failed.length === 0
}

function report(total: ReadonlyMap<string, number>, played: number, seconds: number): void {
  const rate = (name: string): string => Math.round((total.get(name) ?? 0) / seconds).toString()
  console.log(
    `${(played / seconds).toFixed(1)} seeds/s, ${rate('events')} events/s, ${rate('simulated s')} simulated s/s`,
  )
  const means = [...total].map(([name, value]) => `${(value / played).toFixed(1)} ${name}`)
  console.log(`a seed on average: ${means.join(', ')}`)
}

async function printShrunk(seed: number): Promise<boolean> {
  const shrunk = await shrink(drawPlan(seed), (line) => console.error(line))
  if (shrunk === null) {
    console.log(`seed ${seed} breaks no claim`)
    return true
  }
  const { faults, ...rest } = shrunk.plan
  console.log(`${JSON.stringify(rest).slice(0, -1)},"faults":[`)
  console.log(`${faults.map((fault) => `  ${JSON.stringify(fault)}`).join(',\n')}\n]}`)
  console.log(describe(seed, shrunk.outcome))
  return false
}

function describe(seed: number, outcome: Outcome): string {
  const { violation, hash, events } = outcome
  if (violation === null) return `seed ${seed}: clean, ${events} events, hash ${hash}`
  const at = `${(violation.atUs / 1000).toFixed(1)} ms, event ${violation.event}, hash ${hash}`
  return `seed ${seed}: ${violation.claim}: ${violation.detail} (${at})`
}

/** In a process of its own, because the loader of this one would compile the bundle again. */
async function simulateCluster(): Promise<boolean> {
  const args = simulatorArguments(await bundleSimulator('main.ts'), values)
  return spawnSync(process.execPath, args, { stdio: 'inherit' }).status === 0
}

async function main(): Promise<boolean> {
  if (values.cluster) return simulateCluster()
  if (values.shrink !== undefined) return printShrunk(Number(values.shrink))
  if (values.plan !== undefined) return replay(JSON.parse(readFileSync(values.plan, 'utf8')) as Plan)
  if (values.seed !== undefined) return replay(drawPlan(Number(values.seed)))
  return playMany(Number(values.from), Number(values.seeds))
}

process.exitCode = (await main()) ? 0 : 1
