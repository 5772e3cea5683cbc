/**
 * Restart time and idle cost of this build and the last release. Each round restarts a killed cluster of each build and waits
 * for the first acknowledged write. Then both clusters idle side by side. Last, because it fills the logs, a follower restarts in
 * each round while 64 clients write through the other nodes.
 * `--baseline` names another build's main.js. CPU and RSS need Linux.
 */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { waitFor } from '../test/wait.ts'
import { forkScript } from './lib/child-script.ts'
import type { KvLoadPlan } from './lib/kv-load.ts'
import { startLocalCluster, type LocalCluster } from './lib/local-cluster.ts'
import { builtCli } from './lib/node-process.ts'
import { cpuMs, residentBytes } from './lib/processes.ts'
import { lastRelease, releasedBuild } from './lib/released-build.ts'
import { median, printTable } from './lib/table.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '7' },
    nodes: { type: 'string', default: '5' },
    /** Seconds between readiness and the idle measurement. V8 keeps compiling and shrinks its heaps in the first minutes. */
    settle: { type: 'string', default: '180' },
    seconds: { type: 'string', default: '30' },
    baseline: { type: 'string' },
  },
})
const [rounds = 0, nodes = 0, settle = 0, seconds = 0] = (['rounds', 'nodes', 'settle', 'seconds'] as const).map(
  (name) => {
    if (!/^[1-9]\d*$/.test(values[name])) throw new Error(`--${name} must be a positive integer`)
    return Number(values[name])
  },
)

const figures = [
  ['firstWriteMs', 'restart to first write, ms'],
  ['readyMs', 'restart to all nodes ready, ms'],
  ['startCpuMs', 'CPU per node until ready, ms'],
  ['readyMiB', 'RSS per node when ready, MiB'],
  ['loadedMs', 'one node restarted under load, to its first write, ms'],
  ['idleCpuPercent', 'idle CPU per node, % of a core'],
  ['idleMiB', 'idle RSS per node, MiB'],
] as const
type Sample = Partial<Record<(typeof figures)[number][0], number>>
const writeTimeoutMs = 60_000

function perNode(cluster: LocalCluster, read: (pid: number) => number | null): number {
  return cluster.nodes.reduce((sum, node) => sum + (read(node.pid) ?? Number.NaN), 0) / nodes
}

async function measureRestart(cluster: LocalCluster): Promise<Sample> {
  const startedAt = performance.now()
  const elapsed = (): number => performance.now() - startedAt
  const [readyMs, ...writesMs] = await Promise.all([
    Promise.all(cluster.nodes.map((node) => node.restart())).then(elapsed),
    ...cluster.nodes.map(({ url }) => waitFor(`a write at ${url}`, () => tryWrite(url), writeTimeoutMs).then(elapsed)),
  ])
  return {
    firstWriteMs: Math.min(...writesMs),
    readyMs,
    startCpuMs: perNode(cluster, cpuMs),
    readyMiB: perNode(cluster, residentBytes) / 2 ** 20,
  }
}

async function measureRestartUnderLoad(cluster: LocalCluster): Promise<Sample> {
  const leader = await cluster.leader()
  const follower = cluster.nodes.find(({ id }) => id !== leader) ?? cluster.node(leader)
  const targets = cluster.nodes.filter((node) => node !== follower).map(({ url }) => new URL(url).host)
  const sizes = { clients: 64, keys: 1000, bytes: 100, warmupMs: 2000, measureMs: writeTimeoutMs, callsMax: 1e9 }
  const load = forkScript('kv-load')
  try {
    load.send({ protocol: 'http', operation: 'put', targets, ...sizes } satisfies KvLoadPlan)
    await once(load, 'message')
    await follower.kill('SIGKILL')
    const startedAt = performance.now()
    const [, loadedMs] = await Promise.all([
      follower.restart(),
      waitFor('a write', () => tryWrite(follower.url), writeTimeoutMs).then(() => performance.now() - startedAt),
    ])
    return { loadedMs }
  } finally {
    load.kill()
  }
}

async function measureIdle(cluster: LocalCluster): Promise<Sample> {
  const before = { cpuMs: perNode(cluster, cpuMs), ms: performance.now() }
  await sleep(seconds * 1000)
  return {
    idleCpuPercent: (100 * (perNode(cluster, cpuMs) - before.cpuMs)) / (performance.now() - before.ms),
    idleMiB: perNode(cluster, residentBytes) / 2 ** 20,
  }
}

async function tryWrite(url: string): Promise<boolean> {
  try {
    const signal = AbortSignal.timeout(writeTimeoutMs)
    const response = await fetch(`${url}/v1/kv/lifecycle`, { method: 'PUT', body: '1', signal })
    await response.text()
    return response.ok
  } catch {
    // The node is not listening yet. Faster polling would take CPU from its start.
    await sleep(100)
    return false
  }
}

async function killAll(cluster: LocalCluster): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')))
}

const sides: { cluster: LocalCluster; samples: Sample[] }[] = []
try {
  for (const cli of [values.baseline ?? (await releasedBuild()).cli, builtCli]) {
    const cluster = await startLocalCluster({ nodes, cli })
    sides.push({ cluster, samples: [] })
    await killAll(cluster)
  }
  for (let round = 0; round < rounds; round += 1) {
    console.error(`round ${round + 1} of ${rounds}`)
    for (const { cluster, samples } of round % 2 === 0 ? sides : sides.toReversed()) {
      samples.push(await measureRestart(cluster))
      await killAll(cluster)
    }
  }
  console.error(`idling for ${settle + seconds} s`)
  for (const { cluster } of sides) await Promise.all(cluster.nodes.map((node) => node.restart()))
  await sleep(settle * 1000)
  await Promise.all(sides.map(async ({ cluster, samples }) => samples.push(await measureIdle(cluster))))
  for (let round = 0; round < (nodes > 1 ? rounds : 0); round += 1) {
    console.error(`round ${round + 1} of ${rounds} under load`)
    for (const { cluster, samples } of round % 2 === 0 ? sides : sides.toReversed())
      samples.push(await measureRestartUnderLoad(cluster))
  }
  printTable(
    [
      `${nodes} nodes, ${rounds} restarts`,
      values.baseline === undefined ? lastRelease.commit : 'baseline',
      'this build',
      'ratio',
    ],
    figures.map(([key, label]) => {
      const [baseline = 0, current = 0] = sides.map(({ samples }) =>
        median(samples.flatMap((sample) => sample[key] ?? [])),
      )
      const digits = key.endsWith('Ms') ? 0 : 1
      return [label, baseline.toFixed(digits), current.toFixed(digits), (current / baseline).toFixed(2)]
    }),
  )
} finally {
  await Promise.all(sides.map(({ cluster }) => cluster.stop()))
}
