/** Workflow steps, writes, calls and lists. Each warms up by count, because V8 optimizes by count. */
import { request, type Dispatcher } from 'undici'
import { forkScript, scriptCommand } from '../../lib/child-script.ts'
import type { KvLoadMessage, KvLoadPlan } from '../lib/kv-load.ts'
import type { LoadMessage, LoadPlan } from '../../lib/load.ts'
import type { LocalCluster } from '../../lib/local-cluster.ts'
import { callTool, createAgent, openSession, post, type RawSession } from '../../lib/raw-mcp.ts'
import { counting, timed, times, WorkflowBed } from '../lib/workflow-bed.ts'
import type { Benchmark, Figure, Sample, Settings } from './comparison.ts'
import { startCluster, startRawServer } from './systems.ts'
import { cpuTimeOf } from './threads.ts'

/** Runs that many operations, and calls `begin` just before the first. Returns the seconds that they took. */
type Load = (count: number, begin: () => void) => Promise<number>

const byCount = { warmupMs: 0, measureMs: 600_000 }

export const steps: Benchmark = {
  figures: [...rateFigures('steps', 'Workflow steps a second, 50 runs'), loneFigure('step')],
  rounds: 5,
  async prepare(cli, settings) {
    const bed = new WorkflowBed(await startCluster(cli, settings, { servers: { fx: scriptCommand('effects-server') } }))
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
  figures: [...rateFigures('writes', 'Synced writes a second, 64 clients'), loneFigure('write')],
  rounds: 5,
  async prepare(cli, settings) {
    const cluster = await startCluster(cli, settings)
    const hosts = cluster.nodes.map(({ url }) => new URL(url).host)
    const puts: Load = (callsMax, begin) => {
      const plan = { protocol: 'http', operation: 'put', targets: hosts, clients: 64, keys: 1000, bytes: 256 } as const
      return runLoad('bench/kv-load', { ...plan, ...byCount, callsMax }, begin)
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
    ...rateFigures('local', 'Calls a second, 64 clients'),
    ...rateFigures('forwarded', 'Forwarded calls a second, 64 clients'),
    loneFigure('call'),
  ],
  rounds: 5,
  async prepare(cli, settings) {
    const http = { url: await startRawServer(settings), placement: { where: { node: 'n1' } } }
    const cluster = await startCluster(cli, settings, { servers: { http } })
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

/**
 * Four sessions with the same view ask one node in turn. The client counts the bytes of a list, and does not decode
 * them.
 */
export const list: Benchmark = {
  figures: [
    { key: 'list.cpuUs', label: 'CPU for an unchanged list of 5,000 tools, µs' },
    { key: 'list.rate', label: '  Lists a second, one client' },
  ],
  rounds: 5,
  async prepare(cli, settings) {
    const url = `${await startRawServer(settings)}?tools=1000`
    const servers = Object.fromEntries(times(5, (at) => [`s${at}`, { url }]))
    const cluster = await startCluster(cli, settings, { nodes: 1, servers })
    const agent = createAgent(1)
    settings.defer(() => agent.destroy())
    const sessions = await Promise.all(times(4, () => openSession(cluster.node('n1').mcpUrl, agent)))
    const ask = (at: number): Promise<Dispatcher.ResponseData> =>
      post(sessions[at % sessions.length] as RawSession, { jsonrpc: '2.0', id: 1, method: 'tools/list' })
    const whole = await (await ask(0)).body.text()
    const listed = whole.match(/"name":"s\d__/g)?.length
    if (listed !== 5000) throw new Error(`the list has ${listed} tools: ${whole.slice(0, 300)}`)
    const lists: Load = async (count, begin) => {
      begin()
      const startedAt = performance.now()
      for (let at = 0; at < count; at += 1) {
        let bytes = 0
        for await (const chunk of (await ask(at)).body as AsyncIterable<Buffer>) bytes += chunk.length
        if (bytes < whole.length * 0.99) throw new Error(`a list has only ${bytes} of ${whole.length} bytes`)
      }
      return (performance.now() - startedAt) / 1000
    }
    const run = meter(cluster, settings)
    await run('', lists, 200)
    return { sample: () => run('list', lists, 100) }
  },
}

/** Runs a load generator in a process of its own. */
export function runLoad(
  script: 'load' | 'bench/kv-load',
  plan: LoadPlan | KvLoadPlan,
  begin: () => void,
): Promise<number> {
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

function rateFigures(key: string, label: string): Figure[] {
  return [
    { key: `${key}.rate`, label },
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
      [`${key}.cpuUs`]: (after.ownUs + after.v8Us - before.ownUs - before.v8Us) / count,
      [`${key}.ownUs`]: (after.ownUs - before.ownUs) / count,
      [`${key}.v8Us`]: (after.v8Us - before.v8Us) / count,
    }
  }
}
