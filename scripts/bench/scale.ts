/**
 * Measures large clusters. `--parts real,simulated` selects the parts, and `--json` prints one line per part.
 * `real`: `--processes 15` nodes on loopback, with each load running for `--seconds 5`.
 * `simulated`: gossip and the placement planner for `--nodes 100,1000`.
 * Exits with 1 if a request fails under load, a write is lost, a replica is misplaced or the cluster does not converge.
 */
import { availableParallelism, loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { printTable } from '../lib/table.ts'
import { measureReal } from './scale/real.ts'
import { measureSimulated } from './scale/simulated.ts'

type Figures = Record<string, number>

const { values } = parseArgs({
  options: {
    parts: { type: 'string', default: 'real,simulated' },
    processes: { type: 'string', default: '15' },
    nodes: { type: 'string', default: '100,1000' },
    seconds: { type: 'string', default: '5' },
    json: { type: 'boolean', default: false },
  },
})
const parts = values.parts.split(',')
if (parts.some((part) => part !== 'real' && part !== 'simulated'))
  refuse(`--parts takes real,simulated, not "${values.parts}"`)
const processes = values.processes.split(',').map((text) => between('processes', text, [3, 100]))
const nodes = values.nodes.split(',').map((text) => between('nodes', text, [6, 1024]))
const seconds = between('seconds', values.seconds, [1, 60])

if (parts.includes('real')) await report('real nodes', processes, (size) => measureReal(size, seconds))
if (parts.includes('simulated')) await report('simulated nodes', nodes, measureSimulated)

async function report(
  what: string,
  sizes: readonly number[],
  measure: (size: number) => Figures | Promise<Figures>,
): Promise<void> {
  const machine = { cores: availableParallelism(), loadBefore: loadavg()[0] ?? 0 }
  const results: { nodes: number; figures: Figures }[] = []
  for (const size of sizes) {
    console.error(`measuring ${size} ${what}`)
    results.push({ nodes: size, figures: await measure(size) })
  }
  if (values.json) return console.log(JSON.stringify({ what, ...machine, results }))
  const rows = Object.keys(results[0]?.figures ?? {}).map((name) => [
    name,
    ...results.map(({ figures }) => String(Number(figures[name]?.toFixed(1)))),
  ])
  printTable([what, ...sizes.map(String)], rows)
  console.log(`${machine.cores} cores, load average ${machine.loadBefore.toFixed(1)} before\n`)
}

function between(name: string, text: string, [least, most]: [number, number]): number {
  const value = Number(text)
  if (Number.isInteger(value) && value >= least && value <= most) return value
  return refuse(`--${name} takes whole numbers from ${least} to ${most}, not "${text}"`)
}

function refuse(why: string): never {
  console.error(why)
  process.exit(2)
}
