/**
 * Measures workflows on three local nodes with synced writes, against the key writes of the same cluster. `npm run
 * bench -- workflows [--seconds 3] [--rounds 3] [--concurrent 500] [--memory-runs 4000] [--only
 * throughput,latency,...]`
 *
 * Throughput and latency are medians over the rounds. With `--released`, a cluster of the last release takes turns in
 * each round.
 */
import { parseArgs } from 'node:util'
import type { ReportView } from '../../src/features/workflows/api/schemas.ts'
import { waitFor } from '../../test/wait.ts'
import { memoryOf } from '../lib/node-memory.ts'
import { builtCli } from '../lib/node-process.ts'
import { lastRelease, releasedBuild } from '../lib/released-build.ts'
import { median, printTable } from '../lib/table.ts'
import { api, chain, waitForRun } from '../lib/workflow-api.ts'
import { act, counting, keyWrites, retainedRunsMax, timed, times, WorkflowBed } from './lib/workflow-bed.ts'

const { values: flags } = parseArgs({
  options: {
    seconds: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '3' },
    concurrent: { type: 'string', default: '500' },
    'memory-runs': { type: 'string', default: '4000' },
    only: { type: 'string' },
    released: { type: 'boolean', default: false },
  },
})
const measureMs = Number(flags.seconds) * 1000

type Row = [measure: string, result: number, target?: string]
type Measurement = (bed: WorkflowBed) => Promise<Row[]>

/** Repeated in rounds, after one round that warms up the JIT compiler. */
const compared: Record<string, Measurement> = {
  async throughput(bed) {
    const { calls, seconds } = await keyWrites(64, bed.cluster.nodes, measureMs / 2)
    await bed.apply('ten', counting(10))
    // A step passes through much more code than a key write, so the JIT needs longer.
    await bed.load('ten', 50, { ms: measureMs })
    const start = performance.now()
    const runs = await bed.load('ten', 50, { ms: measureMs })
    const stepsPerSecond = (runs.length * 10 * 1000) / (performance.now() - start)
    return [
      ['key writes/s, 64 clients', calls / seconds],
      ['steps/s, 50 ten-step runs', stepsPerSecond],
      ['steps per key write', (stepsPerSecond * seconds) / calls, 'at least 0.4'],
    ]
  },
  async latency(bed) {
    // Runs start through each node in turn, so the key writes go through each node too.
    let writeMs = 0
    for (const node of bed.cluster.nodes) {
      const { seconds, calls } = await keyWrites(1, [node], measureMs / 5)
      writeMs += (seconds * 1000) / calls / 3
    }
    await bed.apply('hundred', counting(100))
    const stepMs = median(await bed.load('hundred', 1, { ms: measureMs / 2 })) / 100
    await bed.apply('one', counting(1))
    const runMs = median(await bed.load('one', 1, { ms: measureMs / 2 }))
    return [
      ['lone key write, ms', writeMs],
      ['lone step, ms', stepMs],
      ['lone step, in key writes', stepMs / writeMs, 'at most 1.5'],
      ['one-step run, ms', runMs],
      ['one-step run, in key writes', runMs / writeMs, 'at most 5'],
    ]
  },
}

/** Run once, on this build. `failover` is last, because it kills a node. */
const single: Record<string, Measurement> = {
  async efficiency(bed) {
    await bed.apply(
      'wide',
      Object.fromEntries(
        times(20, (at) => [`s${at}`, { ...act({ sleepMs: 2000 }), dependsOn: at < 10 ? [] : [`s${at - 10}`] }]),
      ),
    )
    const start = performance.now()
    const { id } = await bed.run('wide')
    const efficiency = 4000 / (performance.now() - start)
    const report = await api<ReportView>(bed.nodeAt(0), `GET /v1/runs/${id}/report`)
    return [
      ['parallel efficiency, 10 x 2 steps of 2 s, %', efficiency * 100, 'at least 95'],
      ['the same by run report, %', report.parallelEfficiency * 100],
    ]
  },
  async plan(bed) {
    const ms = await timed(() =>
      bed.apply('thousand', counting(1000)).then(() => api(bed.nodeAt(1), 'GET /v1/workflows/thousand/plan')),
    )
    return [['apply and plan 1,000 steps, ms', ms, 'under 1000']]
  },
  async poll(bed) {
    const list = act({ ids: times(1000, (at) => `item-${at}`) })
    await bed.apply('list', { list })
    await bed.apply('poll', { list, post: { ...act(), forEach: 'steps.list.output.ids', once: 'item' } })
    const firstMs = await timed(() => bed.run('poll'))
    return [
      ['a poll of 1,000 new keys, ms', firstMs],
      ['a poll of 1,000 known keys, ms', median(await bed.load('poll', 1, { runs: 30 }))],
      ['its listing step as a run alone, ms', median(await bed.load('list', 1, { runs: 30 }))],
    ]
  },
  async concurrency(bed) {
    await bed.apply('slow', chain([act({ sleepMs: 2000 }), act()]))
    const ms = await timed(() => Promise.all(times(Number(flags.concurrent), (at) => bed.run('slow', at))))
    return [[`${flags.concurrent} concurrent runs of 2 s, ms`, ms, 'all succeed']]
  },
  async memory(bed) {
    await bed.apply('two', counting(2))
    const runs = Number(flags['memory-runs']) / 4
    const rows: Row[] = []
    for (let quarter = 1; quarter <= 4; quarter++) {
      const ms = await timed(() => bed.load('two', 50, { runs }))
      console.error(`  ${runs * quarter} runs, ${Math.round((runs * 1000) / ms)} per second`)
      await waitFor('retention', async () => (await bed.countRuns()) <= retainedRunsMax)
      const heaps = await Promise.all(bed.cluster.nodes.map(memoryOf))
      const largest = Math.max(...heaps.map(({ heapUsed }) => heapUsed))
      rows.push([`largest heap after ${runs * quarter} runs, MiB`, largest / 2 ** 20, 'flat'])
    }
    return rows
  },
  async failover(bed) {
    const { cluster } = bed
    await bed.apply('steady', chain(times(20, () => ({ ...act({ sleepMs: 100 }), idempotent: true }))))
    const leader = cluster.node(await cluster.leader())
    const survivor = bed.nodeAt(cluster.nodes.indexOf(leader) + 1)
    const started = await Promise.all(times(30, () => api(survivor, 'POST /v1/workflows/steady/runs')))
    await waitForRun(survivor, started[0]?.id ?? '', ({ steps }) => steps.s2?.finishedAt)
    await leader.kill('SIGKILL')
    let longestMs = 0
    for (const { id } of started) {
      const { steps, createdAt } = await waitForRun(survivor, id, 'succeeded')
      const ends = Object.values(steps).map(({ finishedAt = 0 }) => finishedAt)
      longestMs = Math.max(longestMs, ...ends.map((end, at) => end - (ends[at - 1] ?? createdAt)))
    }
    return [['longest stall of 30 runs, leader killed, ms', longestMs, 'under 5000']]
  },
}

function chosen(measurements: Record<string, Measurement>): Measurement[] {
  const names = flags.only?.split(',') ?? Object.keys(measurements)
  return Object.entries(measurements).flatMap(([name, measure]) => (names.includes(name) ? [measure] : []))
}

const format = (value: number): string => value.toFixed(value < 100 ? 2 : 0)

/** The beds take turns. The first is this build's. */
async function compare(measure: Measurement, beds: readonly WorkflowBed[]): Promise<string[][]> {
  const sides = beds.map((bed) => ({ bed, rounds: [] as Row[][] }))
  for (let round = 0; round <= Number(flags.rounds); round += 1) {
    console.error(`${measure.name}: ${round === 0 ? 'warm-up' : `round ${round}`}`)
    for (const { bed, rounds } of round % 2 === 0 ? sides : sides.toReversed()) rounds.push(await measure(bed))
  }
  return (sides[0]?.rounds[0] ?? []).map(([name, , target = ''], at) => {
    const [own = 0, released] = sides.map(({ rounds }) =>
      median(rounds.slice(1).flatMap((rows) => rows[at]?.[1] ?? [])),
    )
    return [name, format(own), target, ...(released === undefined ? [] : [format(released), format(own / released)])]
  })
}

const own = await WorkflowBed.start(builtCli)
const beds = [own]
try {
  if (flags.released) beds.push(await WorkflowBed.start((await releasedBuild()).cli))
  const rows: string[][] = []
  for (const measure of chosen(compared)) rows.push(...(await compare(measure, beds)))
  for (const measure of chosen(single)) {
    console.error(measure.name)
    for (const [name, result, target = ''] of await measure(own)) rows.push([name, format(result), target])
  }
  printTable(['measure', 'result', 'target', ...(flags.released ? [lastRelease.version, 'ratio'] : [])], rows)
} finally {
  await Promise.all(beds.map(({ cluster }) => cluster.stop()))
}
