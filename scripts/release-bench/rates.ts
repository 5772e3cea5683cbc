/** Workflow steps, writes and calls on three nodes. Each warms up by count, because V8 optimizes by count. */
import { request } from 'undici'
import { forkScript, forkServer, scriptCommand } from '../lib/child-script.ts'
import { freePorts } from '../lib/free-ports.ts'
import type { KvLoadMessage, KvLoadPlan } from '../lib/kv-load.ts'
import type { LoadMessage, LoadPlan } from '../lib/load.ts'
import { startLocalCluster, type LocalCluster, type LocalClusterOptions } from '../lib/local-cluster.ts'
import { untilServers } from '../lib/many-servers.ts'
import { callTool, createAgent, openSession } from '../lib/raw-mcp.ts'
import { counting, timed, WorkflowBed } from '../lib/workflow-bed.ts'
import type { Benchmark, Figure, Sample, Settings } from './comparison.ts'
import { cpuTimeOf } from './threads.ts'

/** Runs that many operations, and calls `begin` just before the first. Returns the seconds that they took. */
type Load = (count: number, begin: () => void) => Promise<number>

const byCount = { warmupMs: 0, measureMs: 600_000 }

export const steps: Benchmark = {
  figures: [...rateFigures('steps', 'Workflow steps a second, 50 runs', '1.7'), loneFigure('step')],
  rounds: 5,
  async prepare(cli, settings) {
    const bed = new WorkflowBed(await startCluster(cli, settings, { fx: scriptCommand('effects-server') }))
    await bed.apply('ten', counting(10))
    const runs =
      (clients: number): Load =>
      async (count, begin) => {
        begin()
        return (await timed(() => bed.load('ten', clients, { runs: count / 10 }))) / 1000
      }
    const run = meter(bed.cluster, settings)
    await run('', runs(50), 12_000)
    // A lone run calls other nodes' replicas, which runs under load do not.
    await run('', runs(1), 1200)
    return {
      sample: () => run('steps', runs(50), 3000),
      lone: () => bed.load('ten', 1, { runs: 3 }).then(() => 30),
    }
  },
}

export const writes: Benchmark = {
  figures: [...rateFigures('writes', 'Synced writes a second, 64 clients', '1.4'), loneFigure('write')],
  rounds: 5,
  async prepare(cli, settings) {
    const cluster = await startCluster(cli, settings)
    const hosts = cluster.nodes.map(({ url }) => new URL(url).host)
    const puts: Load = (callsMax, begin) => {
      const plan = { protocol: 'http', operation: 'put', targets: hosts, clients: 64, keys: 1000, bytes: 256 } as const
      return runLoad('kv-load', { ...plan, ...byCount, callsMax }, begin)
    }
    const run = meter(cluster, settings)
    await run('', puts, 40_000)
    const agent = createAgent(1)
    settings.defer(() => agent.destroy())
    const body = JSON.stringify('x'.repeat(254))
    let follower = ''
    return {
      async sample() {
        const sample = await run('writes', puts, 10_000)
        const leader = await cluster.leader()
        follower = cluster.nodes.find(({ id }) => id !== leader)?.url ?? ''
        return sample
      },
      async lone() {
        const answer = await request(`${follower}/v1/kv/lone`, { method: 'PUT', body, dispatcher: agent })
        const text = await answer.body.text()
        if (answer.statusCode >= 300) throw new Error(`a write failed: ${text}`)
        return 1
      },
    }
  },
}

export const calls: Benchmark = {
  figures: [
    ...rateFigures('local', 'Calls a second, 64 clients', '1.25'),
    ...rateFigures('forwarded', 'Forwarded calls a second, 64 clients', '1.25'),
    loneFigure('call'),
  ],
  rounds: 5,
  async prepare(cli, settings) {
    const http = { url: await startRawServer(settings), placement: { where: { node: 'n1' } } }
    const cluster = await startCluster(cli, settings, { http })
    const through =
      (node: string): Load =>
      (callsMax, begin) => {
        const plan = { target: cluster.node(node).mcpUrl, tool: 'http__echo', bytes: 100, sessions: 64 }
        return runLoad('load', { ...plan, ...byCount, callsMax }, begin)
      }
    const run = meter(cluster, settings)
    for (const node of ['n1', 'n3']) await run('', through(node), 20_000)
    const agent = createAgent(1)
    settings.defer(() => agent.destroy())
    const session = await openSession(cluster.node('n1').mcpUrl, agent)
    const input = { text: 'x'.repeat(100) }
    let id = 0
    return {
      sample: async () => ({
        ...(await run('local', through('n1'), 8000)),
        ...(await run('forwarded', through('n3'), 8000)),
      }),
      async lone() {
        const failure = await callTool(session, { id: (id += 1), name: 'http__echo', arguments: input })
        if (failure !== null) throw new Error(`a call failed: ${failure}`)
        return 1
      },
    }
  },
}

/** Starts three nodes, and waits until each lists the servers' tools. */
export async function startCluster(
  cli: string,
  { defer }: Settings,
  servers: NonNullable<LocalClusterOptions['servers']> = {},
): Promise<LocalCluster> {
  const cluster = await startLocalCluster({ nodes: 3, cli, servers })
  defer(() => cluster.stop())
  const count = Object.keys(servers).length
  if (count > 0) for (const node of cluster.nodes) await untilServers(node, count, ({ tools }) => tools > 0)
  return cluster
}

/** Returns the URL of a server that does almost no work. */
export async function startRawServer({ defer }: Settings): Promise<string> {
  const [port = 0] = await freePorts(1)
  const child = await forkServer('raw-server', 'http', String(port))
  defer(() => child.disconnect())
  return `http://127.0.0.1:${port}/mcp`
}

/** Runs a load generator in a process of its own. */
export function runLoad(script: 'load' | 'kv-load', plan: LoadPlan | KvLoadPlan, begin: () => void): Promise<number> {
  const child = forkScript(script)
  child.send(plan)
  return new Promise((resolve, reject) => {
    child.once('close', () => reject(new Error(`${script} ended without a result`)))
    child.on('message', (message: LoadMessage | KvLoadMessage) => {
      if (message.kind === 'measuring') begin()
      else if (message.kind === 'measured' && message.result.failed === 0) resolve(message.result.seconds)
      else reject(new Error(`the load failed: ${JSON.stringify(message)}`))
    })
  })
}

function rateFigures(key: string, label: string, target: string): Figure[] {
  return [
    { key: `${key}.rate`, label, target },
    { key: `${key}.ownUs`, label: '  CPU of all nodes for each, µs' },
    { key: `${key}.v8Us`, label: "  and of V8's threads, µs" },
  ]
}

function loneFigure(operation: string): Figure {
  return { key: 'lone.us', label: `  A lone ${operation}, µs` }
}

function meter(
  cluster: LocalCluster,
  { scale }: Settings,
): (key: string, load: Load, count: number) => Promise<Sample> {
  const pids = cluster.nodes.map(({ pid }) => pid)
  return async (key, load, unscaled) => {
    const count = Math.ceil((unscaled * scale) / 10) * 10
    let before = cpuTimeOf(pids)
    const seconds = await load(count, () => (before = cpuTimeOf(pids)))
    const after = cpuTimeOf(pids)
    return {
      [`${key}.rate`]: count / seconds,
      [`${key}.ownUs`]: (after.ownUs - before.ownUs) / count,
      [`${key}.v8Us`]: (after.v8Us - before.v8Us) / count,
    }
  }
}
