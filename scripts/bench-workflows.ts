/**
 * Measures workflows on three local nodes with synced writes, against the key writes of the same cluster.
 * `bench-workflows.ts [--seconds 5] [--concurrent 500] [--memory-runs 4000] [--only throughput,latency,...]`
 * `--released` measures the last release instead. `--file-mib 1024` measures only the nodes' memory while a file of that size passes.
 */
import { parseArgs } from 'node:util'
import type { ReportView, RunView } from '../src/features/workflows/schemas.ts'
import { waitFor } from '../test/wait.ts'
import { forkScript, scriptCommand } from './lib/child-script.ts'
import { measureFileMemory } from './lib/file-memory.ts'
import type { KvLoadMessage, KvLoadPlan, KvLoadResult } from './lib/kv-load.ts'
import { startLocalCluster, type LocalNode } from './lib/local-cluster.ts'
import { inspected, memoryOf } from './lib/node-memory.ts'
import { releasedBuild } from './lib/released-build.ts'
import { median, printTable } from './lib/table.ts'
import { api, chain, waitForRun } from './lib/workflow-api.ts'

const { values: flags } = parseArgs({
  options: {
    seconds: { type: 'string', default: '5' },
    concurrent: { type: 'string', default: '500' },
    'memory-runs': { type: 'string', default: '4000' },
    'file-mib': { type: 'string' },
    only: { type: 'string' },
    released: { type: 'boolean', default: false },
  },
})
if (flags['file-mib'] !== undefined) {
  printTable(['measure', 'result', 'target'], await measureFileMemory(Number(flags['file-mib'])))
  process.exit()
}
const measureMs = Number(flags.seconds) * 1000
/** Below the default, so that a short run reaches the steady state too. */
const retainedRunsMax = 500
const cluster = await startLocalCluster({
  nodes: 3,
  servers: { fx: scriptCommand('effects-server') },
  config: { workflows: { retainedRunsMax } },
  nodeArgs: inspected,
  ...(flags.released && { cli: (await releasedBuild()).cli }),
})

type Row = [measure: string, result: string, target?: string]

const nodeAt = (index: number): LocalNode => cluster.nodes[index % 3] as LocalNode
const times = <Item>(length: number, make: (index: number) => Item): Item[] =>
  Array.from({ length }, (_, index) => make(index))
const act = (args: object = {}): object => ({ tool: 'fx__act', arguments: args })
const apply = (name: string, steps: object): Promise<unknown> => api(nodeAt(0), `PUT /v1/workflows/${name}`, { steps })
const counting = (length: number): object =>
  chain(times(length, (at) => act({ n: at && `\${{ steps.s${at - 1}.output.n + 1 }}` })))

async function run(name: string, through = 0): Promise<RunView> {
  const ended = await api(nodeAt(through), `POST /v1/workflows/${name}/runs?wait=true`)
  if (ended.status !== 'succeeded') throw new Error(`a run did not succeed: ${JSON.stringify(ended)}`)
  return ended
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now()
  await work()
  return performance.now() - start
}

/** Keeps that many runs in flight, and returns the duration of each. */
async function load(name: string, clients: number, { ms = Infinity, runs = Infinity }): Promise<number[]> {
  const end = performance.now() + ms
  const durations: number[] = []
  let started = 0
  const client = async (): Promise<void> => {
    for (let at = started++; performance.now() < end && at < runs; at = started++)
      durations.push(await timed(() => run(name, at)))
  }
  await Promise.all(times(clients, client))
  return durations
}

function keyWrites(clients: number, nodes: readonly LocalNode[], ms: number): Promise<KvLoadResult> {
  const targets = nodes.map(({ url }) => new URL(url).host)
  const sizes = { keys: 1000, bytes: 100, warmupMs: ms, measureMs: ms, callsMax: 1e9 }
  const child = forkScript('kv-load')
  child.send({ protocol: 'http', operation: 'put', targets, clients, ...sizes } satisfies KvLoadPlan)
  return new Promise((resolve, reject) =>
    child.on('message', (message: KvLoadMessage) => {
      if (message.kind === 'measured' && message.result.failed === 0) resolve(message.result)
      else if (message.kind !== 'measuring') reject(new Error(`key writes failed: ${JSON.stringify(message)}`))
    }),
  )
}

const measurements: Record<string, () => Promise<Row[]>> = {
  async throughput() {
    const { calls, seconds } = await keyWrites(64, cluster.nodes, measureMs)
    // A step passes through much more code than a key write, so the JIT needs longer.
    await load('ten', 50, { ms: 2 * measureMs })
    const start = performance.now()
    const runs = await load('ten', 50, { ms: measureMs })
    const stepsPerSecond = (runs.length * 10 * 1000) / (performance.now() - start)
    return [
      ['key writes/s, 64 clients', (calls / seconds).toFixed(0)],
      ['steps/s, 50 ten-step runs', stepsPerSecond.toFixed(0)],
      ['steps per key write', ((stepsPerSecond * seconds) / calls).toFixed(2), 'at least 0.4'],
    ]
  },
  async latency() {
    // Runs start through each node in turn, so the key writes go through each node too.
    let writeMs = 0
    for (const node of cluster.nodes) {
      const { seconds, calls } = await keyWrites(1, [node], measureMs / 5)
      writeMs += (seconds * 1000) / calls / 3
    }
    await apply('hundred', counting(100))
    const stepMs = median(await load('hundred', 1, { ms: measureMs / 2 })) / 100
    await apply('one', counting(1))
    const runMs = median(await load('one', 1, { ms: measureMs / 2 }))
    return [
      ['lone key write, ms', writeMs.toFixed(2)],
      ['lone step, ms', stepMs.toFixed(2)],
      ['lone step, in key writes', (stepMs / writeMs).toFixed(2), 'at most 1.5'],
      ['one-step run, ms', runMs.toFixed(2)],
      ['one-step run, in key writes', (runMs / writeMs).toFixed(2), 'at most 5'],
    ]
  },
  async efficiency() {
    await apply(
      'wide',
      Object.fromEntries(
        times(20, (at) => [`s${at}`, { ...act({ sleepMs: 2000 }), dependsOn: at < 10 ? [] : [`s${at - 10}`] }]),
      ),
    )
    const start = performance.now()
    const { id } = await run('wide')
    const efficiency = 4000 / (performance.now() - start)
    const report = await api<ReportView>(nodeAt(0), `GET /v1/runs/${id}/report`)
    return [
      ['parallel efficiency, 10 x 2 steps of 2 s, %', (efficiency * 100).toFixed(1), 'at least 95'],
      ['the same by run report, %', (report.parallelEfficiency * 100).toFixed(1)],
    ]
  },
  async plan() {
    const ms = await timed(() =>
      apply('thousand', counting(1000)).then(() => api(nodeAt(1), 'GET /v1/workflows/thousand/plan')),
    )
    return [['apply and plan 1,000 steps, ms', ms.toFixed(0), 'under 1000']]
  },
  async concurrency() {
    await apply('slow', chain([act({ sleepMs: 2000 }), act()]))
    const ms = await timed(() => Promise.all(times(Number(flags.concurrent), (at) => run('slow', at))))
    return [[`${flags.concurrent} concurrent runs of 2 s, ms`, ms.toFixed(0), 'all succeed']]
  },
  async memory() {
    await apply('two', counting(2))
    const runs = Number(flags['memory-runs']) / 4
    const rows: Row[] = []
    for (let quarter = 1; quarter <= 4; quarter++) {
      const ms = await timed(() => load('two', 50, { runs }))
      console.error(`  ${runs * quarter} runs, ${Math.round((runs * 1000) / ms)} per second`)
      await waitFor('retention', async () => (await countRuns()) <= retainedRunsMax)
      const heaps = await Promise.all(cluster.nodes.map(memoryOf))
      rows.push([
        `largest heap after ${runs * quarter} runs, MiB`,
        (Math.max(...heaps.map(({ heapUsed }) => heapUsed)) / 2 ** 20).toFixed(1),
        'flat',
      ])
    }
    return rows
  },
  async failover() {
    await apply('steady', chain(times(20, () => ({ ...act({ sleepMs: 100 }), idempotent: true }))))
    const leader = cluster.node(await cluster.leader())
    const survivor = nodeAt(cluster.nodes.indexOf(leader) + 1)
    const started = await Promise.all(times(30, () => api(survivor, 'POST /v1/workflows/steady/runs')))
    await waitForRun(survivor, started[0]?.id ?? '', ({ steps }) => steps.s2?.finishedAt)
    await leader.kill('SIGKILL')
    let longestMs = 0
    for (const { id } of started) {
      const { steps, createdAt } = await waitForRun(survivor, id, 'succeeded')
      const ends = Object.values(steps).map(({ finishedAt = 0 }) => finishedAt)
      longestMs = Math.max(longestMs, ...ends.map((end, at) => end - (ends[at - 1] ?? createdAt)))
    }
    return [['longest stall of 30 runs, leader killed, ms', String(longestMs), 'under 5000']]
  },
}

async function countRuns(after = ''): Promise<number> {
  const { runs, next } = await api<{ runs: unknown[]; next?: string }>(nodeAt(0), `GET /v1/runs?limit=1000${after}`)
  return runs.length + (next === undefined ? 0 : await countRuns(`&after=${next}`))
}

try {
  await apply('ten', counting(10))
  await load('ten', 3, { runs: 9 })
  const rows: Row[] = []
  for (const [name, measure] of Object.entries(measurements)) {
    if (flags.only?.split(',').includes(name) === false) continue
    console.error(`measuring ${name}`)
    rows.push(...(await measure()))
  }
  printTable(
    ['measure', 'result', 'target'],
    rows.map(([measure, result, target = '']) => [measure, result, target]),
  )
} finally {
  await cluster.stop()
}
