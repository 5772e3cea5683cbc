/**
 * Compares this build with the last release, side by side, in the figures that a release must not worsen. Needs Linux.
 *
 * The release runs twice. Its second copy is the control, whose ratio shows how much identical systems differ in this
 * run.
 *
 * - `--only steps,writes` selects benchmarks, and `--no-control` omits the control.
 * - `--against` names another commit, or the directory of a built checkout.
 * - `--cpu-only` measures only the CPU time of loads, which other work on the machine disturbs least.
 * - `--rounds` changes the number of rounds, `--scale` the size of the warm-ups, and `--servers` the number of servers
 *   to register.
 * - `--profile DIR` runs this build alone, and writes V8 CPU profiles of its nodes and bridges to DIR/BENCHMARK.
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { builtCli } from '../lib/node-process.ts'
import { lastRelease, releasedBuild } from '../lib/released-build.ts'
import { printTable } from '../lib/table.ts'
import { bridge, freeze } from './release/bridge.ts'
import { compare, type Benchmark } from './release/comparison.ts'
import { firstCall, memory, register, start, status } from './release/footprint.ts'
import { audited, calls, firstWrites, list, remote, steps, sustained, writes } from './release/rates.ts'
import { stateless } from './release/stateless.ts'
import { team } from './release/team.ts'

const benchmarks: Record<string, Benchmark> = {
  steps,
  writes,
  firstWrites,
  sustained,
  calls,
  stateless,
  remote,
  audited,
  team,
  list,
  bridge,
  freeze,
  start,
  firstCall,
  memory,
  register,
  status,
}

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: Object.keys(benchmarks).join() },
    against: { type: 'string', default: lastRelease.commit },
    'no-control': { type: 'boolean', default: false },
    'cpu-only': { type: 'boolean', default: false },
    profile: { type: 'string' },
    rounds: { type: 'string' },
    scale: { type: 'string', default: '1' },
    servers: { type: 'string', default: '1000' },
  },
})

function positive(name: string, text: string): number {
  if (!(Number(text) > 0)) throw new Error(`--${name} must be a positive number`)
  return Number(text)
}

const chosen = flags.only.split(',').map((name) => {
  const benchmark = benchmarks[name]
  if (benchmark === undefined) throw new Error(`--only takes ${Object.keys(benchmarks).join(', ')}, not "${name}"`)
  return { name, benchmark }
})
const options = {
  rounds: flags.rounds === undefined ? undefined : positive('rounds', flags.rounds),
  isCpuOnly: flags['cpu-only'],
  scale: positive('scale', flags.scale),
  servers: positive('servers', flags.servers),
}
const checkout = path.resolve(flags.against, 'dist/cli/main.js')
const builds = [builtCli]
if (flags.profile === undefined) {
  const baseline = existsSync(checkout) ? checkout : (await releasedBuild({ commit: flags.against })).cli
  builds.push(baseline, ...(flags['no-control'] ? [] : [baseline]))
}

/** The other benchmarks still run, and their figures are printed. */
function failed(name: string, error: unknown): string[][] {
  console.error(error)
  process.exitCode = 1
  return [[`${name} failed`]]
}

const rows: string[][] = []
for (const { name, benchmark } of chosen) {
  const startedAt = performance.now()
  const profiles = flags.profile === undefined ? undefined : path.resolve(flags.profile, name)
  rows.push(
    ...(await compare(benchmark, builds, { ...options, profiles }).catch((error: unknown) => failed(name, error))),
  )
  console.error(`${name} took ${Math.round((performance.now() - startedAt) / 1000)} s`)
}
printTable(['', path.basename(flags.against), 'this build', 'ratio', 'half of the rounds', 'control'], rows)
console.log('The builds share the cores while the CPU time of a load is measured, so use only its ratio.')
