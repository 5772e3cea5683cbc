/**
 * A node's resident memory when it is idle, during light work, and after many writes. Needs Linux.
 *
 * The nodes run on the Node.js that runs this script. They get the variables that
 * the archive, the systemd unit and the image set, and their compiled code is stored, as after `quorate install`.
 */
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { forkServer } from '../lib/child-script.ts'
import { commandLine, positiveNumber } from '../lib/command-line.ts'
import { freePorts } from '../lib/free-ports.ts'
import { startLocalCluster, type LocalCluster, type LocalClusterOptions } from '../lib/local-cluster.ts'
import { builtCli } from '../lib/node-process.ts'
import { residentBytes } from '../lib/processes.ts'
import { releasedBuild } from '../lib/released-build.ts'
import { printTable } from '../lib/table.ts'
import { api } from '../lib/workflow-api.ts'
import { drive } from './release/loads.ts'
import { writers } from './release/rates.ts'
import { cpuUsOf } from './release/threads.ts'

const flags = commandLine('bench -- memory', "Measure a node's memory under three workloads.")
  .option('--only <names>', 'the workloads: servers, writes or both', 'servers,writes')
  .option('--seconds <n>', 'the duration of the idle time, and of the gathers', positiveNumber, 60)
  .option('--writes <n>', 'the number of writes', positiveNumber, 150_000)
  .option('--release <commit>', 'measure that commit instead of this build')
  .parse()
  .opts<{ only: string; seconds: number; writes: number; release?: string }>()

type Row = [workload: string, mib: string, cpu: string]

const cli = flags.release === undefined ? builtCli : (await releasedBuild({ commit: flags.release })).cli
// With this variable, Node.js loads its root certificates at the start, which takes about 3 MiB.
delete process.env['NODE_EXTRA_CA_CERTS']

const largestMiB = ({ nodes }: LocalCluster): number =>
  Math.max(...nodes.map(({ pid }) => (residentBytes(pid) ?? Number.NaN) / 2 ** 20))
const cpuUs = ({ nodes }: LocalCluster): number => cpuUsOf(nodes.map(({ pid }) => pid))

async function withCluster(options: LocalClusterOptions, work: (cluster: LocalCluster) => Promise<Row[]>) {
  const cluster = await startLocalCluster({ ...options, cli })
  try {
    return await work(cluster)
  } finally {
    await cluster.stop()
  }
}

/** One node with ten SSE servers. The idle figure is that at the end; the other is the peak of the second half. */
async function servers(): Promise<Row[]> {
  const [port = 0] = await freePorts(1)
  const upstream = await forkServer('bench/sse-servers', String(port))
  const entries = Array.from({ length: 10 }, (_, at) => [`s${at}`, { url: `http://127.0.0.1:${port}/s${at}/sse` }])
  return withCluster({ nodes: 1, servers: Object.fromEntries(entries) }, async (cluster): Promise<Row[]> => {
    await sleep(flags.seconds * 1000)
    const idle = largestMiB(cluster)
    const sizes: number[] = []
    const before = cpuUs(cluster)
    for (let second = 0; second < flags.seconds; second += 1) {
      await Promise.all([gather(cluster), sleep(1000)])
      sizes.push(largestMiB(cluster))
    }
    const cpuMs = (cpuUs(cluster) - before) / 1000 / flags.seconds
    return [
      ['Idle, with ten servers', idle.toFixed(0), ''],
      ['One gather a second', Math.max(...sizes.slice(sizes.length / 2)).toFixed(0), `${cpuMs.toFixed(0)} ms a second`],
    ]
  }).finally(() => upstream.disconnect())
}

async function gather(cluster: LocalCluster): Promise<void> {
  const result = await api<{ servers: { resources: unknown[] }[] }>(cluster.node('n1'), 'POST /v1/resources/gather', {})
  const count = result.servers.flatMap(({ resources }) => resources).length
  if (count !== 50) throw new Error(`a gather read ${count} resources, not 50`)
}

/** The largest of three nodes, right after the last write of 64 clients. */
function writes(): Promise<Row[]> {
  return withCluster({ nodes: 3 }, async (cluster) => {
    const stops: (() => unknown)[] = []
    const settings = { defer: (stop: () => unknown) => void stops.push(stop) }
    await cluster.leader()
    const clients = await Promise.all(cluster.nodes.map((node, at) => writers(node, at === 0 ? 22 : 21, settings)))
    const before = cpuUs(cluster)
    await drive({ clients: clients.flat() }, flags.writes)
    const cpu = `${((cpuUs(cluster) - before) / flags.writes).toFixed(0)} µs a write`
    const row: Row = [`After ${flags.writes.toLocaleString('en')} writes`, largestMiB(cluster).toFixed(0), cpu]
    for (const stop of stops) stop()
    return [row]
  })
}

const workloads: Record<string, () => Promise<Row[]>> = { servers, writes }
execFileSync(process.execPath, [cli, 'precompile'], { stdio: 'ignore' })
const rows: Row[] = []
for (const name of flags.only.split(',')) {
  const workload = workloads[name]
  if (workload === undefined) throw new Error(`--only takes servers and writes, not "${name}"`)
  rows.push(...(await workload()))
}
printTable([`Node.js ${process.versions.node}`, 'resident MiB', 'CPU'], rows)
