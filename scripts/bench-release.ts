/**
 * Compares this build with the last release, side by side, in the figures that a release must not worsen. Needs Linux.
 *
 * `--only steps,writes` selects benchmarks. `--against` names another commit, or the directory of a built checkout.
 * `--rounds` and `--scale` change the number and the size of the rounds, and `--servers` the number of servers to register.
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { builtCli } from './lib/node-process.ts'
import { lastRelease, releasedBuild } from './lib/released-build.ts'
import { printTable } from './lib/table.ts'
import { compare, type Benchmark } from './release-bench/comparison.ts'
import { memory, register, start, status } from './release-bench/footprint.ts'
import { calls, steps, writes } from './release-bench/rates.ts'

const benchmarks: Record<string, Benchmark> = { steps, writes, calls, start, memory, register, status }

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: Object.keys(benchmarks).join() },
    against: { type: 'string', default: lastRelease.commit },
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
  scale: positive('scale', flags.scale),
  servers: positive('servers', flags.servers),
}
const checkout = path.resolve(flags.against, 'dist/cli/main.js')
const baseline = existsSync(checkout) ? checkout : (await releasedBuild({ commit: flags.against })).cli

const rows: string[][] = []
for (const { name, benchmark } of chosen) {
  const startedAt = performance.now()
  rows.push(...(await compare(benchmark, { baseline, current: builtCli }, options)))
  console.error(`${name} took ${Math.round((performance.now() - startedAt) / 1000)} s`)
}
printTable(['', path.basename(flags.against), 'this build', 'ratio', 'in the rounds', 'target'], rows)
