/**
 * What a node does for others while one key offers more than it can serve, and what the sharing costs a call without
 * contention. `team` measures one user's event among `--users`, on `--nodes`. `--rows` chooses the tables, and
 * `--times` the multiples of the capacity that are offered. `--cli` measures another build, and `--baseline` is the
 * build that `cost` compares with.
 */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { pathNamed, startBed, type CallsBed } from './lib/calls-bed.ts'
import { comparePaths } from './lib/calls-comparison.ts'
import { forkScript } from '../lib/child-script.ts'
import type { OpenLoadPlan, OpenLoadResult } from './lib/open-load.ts'
import { releasedBuild } from '../lib/released-build.ts'
import { printTable } from '../lib/table.ts'
import { measureTeam } from './lib/team-events.ts'

const { values } = parseArgs({
  options: {
    rows: { type: 'string', default: 'overload,cost,team' },
    users: { type: 'string', default: '50,500' },
    nodes: { type: 'string', default: '1' },
    seconds: { type: 'string', default: '10' },
    times: { type: 'string', default: '2,5' },
    rounds: { type: 'string', default: '5' },
    bytes: { type: 'string', default: '100' },
    connections: { type: 'string', default: '10000' },
    cli: { type: 'string' },
    baseline: { type: 'string' },
  },
})
const [seconds = 0, rounds = 0, bytes = 0, connections = 0, nodes = 0] = (
  ['seconds', 'rounds', 'bytes', 'connections', 'nodes'] as const
).map((name) => {
  if (!/^[1-9]\d*$/.test(values[name])) throw new Error(`--${name} must be a positive integer`)
  return Number(values[name])
})
const keyOf = (name: string): string => `key-of-${name}-0123456789`
process.env['BENCH_API_KEY'] = keyOf('greedy')
const apiKeys = ['greedy', 'modest'].map((name) => ({ name, key: keyOf(name), roles: ['client'] }))
const beds: CallsBed[] = []

async function start(cli = values.cli): Promise<CallsBed> {
  const nodeArgs = ['--max-old-space-size=384']
  const bed = await startBed({ nodes: 1, config: { auth: { apiKeys } }, nodeArgs, ...(cli !== undefined && { cli }) })
  beds.push(bed)
  return bed
}

async function load(plan: OpenLoadPlan): Promise<OpenLoadResult> {
  const child = forkScript('bench/open-load')
  child.send(plan)
  const failed = once(child, 'close').then(() => Promise.reject(new Error('the load ended without a result')))
  const [result] = (await Promise.race([once(child, 'message'), failed])) as [OpenLoadResult]
  return result
}

const sentOf = ({ served, refused, failed, unanswered }: OpenLoadResult): number =>
  served + refused + failed + unanswered
const percent = (part: number, whole: number): string => `${((100 * part) / whole).toFixed(1)} %`

/** The modest key opens a connection for each call, so it also needs the node to accept connections. */
async function overload(): Promise<void> {
  const node = (await start()).cluster.node('n1')
  const greedy = { url: node.url, key: keyOf('greedy'), tool: 'stdio__echo', bytes, connections, seconds }
  const modest = { ...greedy, key: keyOf('modest'), tool: 'http__echo', bytes: 100, rate: 5, reconnects: true }
  const closedLoop = { ...greedy, rate: null, connections: 64, seconds: 3 }
  await load({ ...closedLoop, seconds: 6 })
  const rows: string[][] = []
  for (const times of values.times.split(',').map(Number)) {
    const capacity = (await load(closedLoop)).served / closedLoop.seconds
    const connected = load({ ...modest, reconnects: false, seconds: seconds + 1 })
    await sleep(1000)
    const [heavy, light] = await Promise.all([load({ ...greedy, rate: times * capacity }), load(modest)])
    if (!node.isRunning) throw new Error('the node has stopped')
    rows.push([
      `${times} × ${capacity.toFixed(0)}/s`,
      `${(sentOf(heavy) / seconds).toFixed(0)}/s`,
      percent(heavy.served / seconds, capacity),
      ...[heavy.refused, heavy.failed, heavy.unanswered].map((count) => percent(count, sentOf(heavy))),
      percent(light.served, sentOf(light)),
      `${light.slowestMs.toFixed(0)} ms`,
      await connected.then((result) => percent(result.served, sentOf(result))),
    ])
  }
  printTable(
    [
      'offered',
      'sent',
      'useful capacity',
      'refused',
      'failed',
      'no answer in 5 s',
      'modest key served',
      'its slowest',
      'on an open connection',
    ],
    rows,
  )
}

async function cost(): Promise<void> {
  const sides = [await start(values.baseline ?? (await releasedBuild()).cli), await start()]
  const paths = sides.map((bed) => pathNamed(bed, 'one node to raw stdio'))
  const rows: string[][] = []
  for (const sessions of [1, 64]) {
    const plan = { bytes, sessions, warmupMs: 1000, measureMs: 2000, callsMax: 1_000_000 }
    const summaries = await comparePaths(paths, rounds, () => plan)
    if (summaries.some(({ failed }) => failed > 0)) throw new Error('calls failed without contention')
    const [before = 0, now = 0] = summaries.map(({ cpuUs }) => cpuUs['n1'] ?? 0)
    rows.push([String(sessions), before.toFixed(1), now.toFixed(1), (now / before).toFixed(2)])
  }
  printTable(['sessions', 'baseline, µs of CPU per call', 'this build', 'ratio'], rows)
}

async function team(): Promise<void> {
  const rows: string[][] = []
  for (const users of values.users.split(',').map(Number)) {
    const figures = await measureTeam({ users, nodes, ...(values.cli !== undefined && { cli: values.cli }) })
    const { connectCpuMs, keyCpuMs, stallMs, failedCalls } = figures
    rows.push([users, 2 * users, connectCpuMs, keyCpuMs, stallMs, failedCalls].map((each) => each.toFixed(0)))
  }
  printTable(
    ['users', 'streams', 'account, ms of CPU', 'key, ms of CPU', 'changed tool, stall in ms', 'failed calls'],
    rows,
  )
}

const tables: Readonly<Record<string, () => Promise<void>>> = { overload, cost, team }
for (const name of values.rows.split(',')) {
  const measure = tables[name]
  if (measure === undefined) throw new Error(`--rows takes ${Object.keys(tables).join(', ')}`)
  try {
    await measure()
  } finally {
    await Promise.all(beds.splice(0).map((bed) => bed.stop()))
  }
}
