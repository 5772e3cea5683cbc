/** Workflow steps, writes, calls and lists. */
import type { Dispatcher } from 'undici'
import { scriptCommand } from '../../lib/child-script.ts'
import type { LocalCluster, LocalNode } from '../../lib/local-cluster.ts'
import { callTool, createAgent, openSession, post, type RawSession } from '../../lib/raw-mcp.ts'
import { encodeRequests, openConnection } from '../lib/kv-wire.ts'
import { counting, times, WorkflowBed } from '../lib/workflow-bed.ts'
import type { Benchmark, Figure, Settings } from './comparison.ts'
import type { Client, Load, Sample } from './loads.ts'
import { residentMiB, startCluster, startRawServer } from './systems.ts'

const rounds = 15

export const steps: Benchmark = {
  figures: [...rateFigures('steps', 'Workflow steps a second, 50 runs'), loneFigure('step')],
  rounds,
  async prepare(cli, settings) {
    const bed = new WorkflowBed(await startCluster(cli, settings, { servers: { fx: scriptCommand('effects-server') } }))
    await bed.apply('ten', counting(10))
    // A lone run calls other nodes' replicas, which runs under load do not.
    await bed.load('ten', 1, { runs: 60 * settings.scale })
    let runs = 0
    const run: Client = () => bed.run('ten', (runs += 1))
    const clients = times(50, () => run)
    return {
      loads: { steps: { clients, pids: pidsOf(bed.cluster), warmUp: 1000, turn: 100, weight: 10 } },
      lone: () => run().then(() => 10),
    }
  },
}

export const writes: Benchmark = {
  figures: [...rateFigures('writes', 'Synced writes a second, 64 clients'), loneFigure('write')],
  rounds,
  async prepare(cli, settings) {
    const cluster = await startCluster(cli, settings)
    const leader = await cluster.leader()
    const follower = cluster.node(leader === 'n1' ? 'n2' : 'n1')
    const byNode = await Promise.all(cluster.nodes.map((node) => writers(node, node.id === leader ? 22 : 21, settings)))
    const lone = byNode[cluster.nodes.indexOf(follower)]?.[0] as Client
    return {
      loads: { writes: { clients: byNode.flat(), pids: pidsOf(cluster), warmUp: 25_000, turn: 2000 } },
      lone: () => lone().then(() => 1),
    }
  },
}

/** The rate and the memory of a node both grow under load, so these two measure them on new clusters. */
export const firstWrites = writesAfter(0, 'in the first 5 s', 6)
export const sustained = writesAfter(60, 'after a minute of load', 1)

function writesAfter(loadSeconds: number, when: string, count: number): Benchmark {
  async function measure(cli: string, settings: Settings, seconds: number): Promise<Sample> {
    const cluster = await startCluster(cli, settings)
    const byNode = await Promise.all(cluster.nodes.map((node, at) => writers(node, at === 0 ? 22 : 21, settings)))
    await rateOf(byNode.flat(), seconds * 1000 * settings.scale)
    const sample = { 'writes.rate': await rateOf(byNode.flat(), 5000 * settings.scale), mib: residentMiB(cluster) }
    await cluster.stop()
    return sample
  }
  return {
    figures: [
      { key: 'writes.rate', label: `Synced writes a second ${when}` },
      { key: 'mib', label: '  RSS of a node then, MiB' },
    ],
    rounds: count,
    async prepare(cli, settings) {
      // This warms up the client, which would otherwise slow down the first build alone.
      await measure(cli, settings, 0)
      return { sample: () => measure(cli, settings, loadSeconds) }
    },
  }
}

async function rateOf(clients: readonly Client[], ms: number): Promise<number> {
  const started = performance.now()
  let count = 0
  await Promise.all(
    clients.map(async (client) => {
      for (; performance.now() - started < ms; count += 1) await client()
    }),
  )
  return (count * 1000) / (performance.now() - started)
}

/** Clients that write 256 bytes to each of 1,000 keys in turn. */
export function writers(node: LocalNode, count: number, { defer }: Pick<Settings, 'defer'>): Promise<Client[]> {
  const { host, hostname, port } = new URL(node.url)
  const requests = encodeRequests({ protocol: 'http', operation: 'put', authority: host, keys: 1000, bytes: 256 })
  let sent = Number(port)
  const open = async (): Promise<Client> => {
    const connection = await openConnection('http', hostname, Number(port))
    defer(() => connection.close())
    return async () => {
      const request = requests[(sent += 1) % requests.length] as Buffer
      const failure = await new Promise<string | null>((resolve) => connection.send(request, resolve))
      if (failure !== null) throw new Error(`a write failed: ${failure}`)
    }
  }
  return Promise.all(times(count, open))
}

export const calls: Benchmark = {
  figures: [
    ...rateFigures('local', 'Calls a second, 64 clients'),
    ...rateFigures('forwarded', 'Forwarded calls a second, 64 clients'),
    loneFigure('call'),
  ],
  rounds,
  async prepare(cli, settings) {
    const http = { url: await startRawServer(settings), placement: { where: { node: 'n1' } } }
    const cluster = await startCluster(cli, settings, { servers: { http } })
    const local = await callsThrough(cluster, 'n1', settings)
    const lone = local.clients[0] as Client
    return {
      loads: { local, forwarded: await callsThrough(cluster, 'n3', settings) },
      lone: () => lone().then(() => 1),
    }
  },
}

/** A URL server with the default placement. Its name must not look like loopback, so the nodes resolve it themselves. */
export const remote: Benchmark = {
  figures: [...rateFigures('remote', 'Calls a second to a URL on another host, 16 clients'), loneFigure('call')],
  rounds,
  async prepare(cli, settings) {
    const http = { url: (await startRawServer(settings)).replace('127.0.0.1', 'upstream.test') }
    const nodeArgs = ['--import', `data:text/javascript,${encodeURIComponent(resolveUpstream)}`]
    const cluster = await startCluster(cli, settings, { servers: { http }, nodeArgs })
    const load = await callsThrough(cluster, 'n1', settings, 16)
    const lone = load.clients[0] as Client
    return { loads: { remote: load }, lone: () => lone().then(() => 1) }
  },
}

const resolveUpstream = `
  import dns from 'node:dns'
  import { syncBuiltinESMExports } from 'node:module'
  for (const owner of [dns, dns.promises]) {
    const { lookup } = owner
    owner.lookup = (host, ...rest) => lookup(host === 'upstream.test' ? '127.0.0.1' : host, ...rest)
  }
  syncBuiltinESMExports()
`

export const audited: Benchmark = {
  figures: rateFigures('audited', 'Calls a second with the audit log, one node'),
  rounds,
  async prepare(cli, settings) {
    const servers = { http: { url: await startRawServer(settings) } }
    const cluster = await startCluster(cli, settings, { nodes: 1, servers, config: { audit: { enabled: true } } })
    return { loads: { audited: await callsThrough(cluster, 'n1', settings) } }
  },
}

async function callsThrough(cluster: LocalCluster, node: string, settings: Settings, sessions = 64): Promise<Load> {
  const clients = await callers(cluster.node(node), { tool: 'http__echo', sessions }, settings)
  return { clients, pids: pidsOf(cluster), warmUp: 15_000, turn: 1500 }
}

/** Clients that send 100 bytes to a tool, each in a session of its own. */
export function callers(
  { mcpUrl }: LocalNode,
  {
    tool,
    sessions,
    capabilities,
  }: { readonly tool: string; readonly sessions: number; readonly capabilities?: object },
  { defer }: Settings,
): Promise<Client[]> {
  const agent = createAgent(sessions)
  defer(() => agent.destroy())
  const input = { text: 'x'.repeat(100) }
  const open = async (): Promise<Client> => {
    const session = await openSession(mcpUrl, agent, undefined, capabilities)
    let id = 0
    return async () => {
      const failure = await callTool(session, { id: (id += 1), name: tool, arguments: input })
      if (failure !== null) throw new Error(`a call failed: ${failure}`)
    }
  }
  return Promise.all(times(sessions, open))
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
    let asked = 0
    const client: Client = async () => {
      let bytes = 0
      for await (const chunk of (await ask((asked += 1))).body as AsyncIterable<Buffer>) bytes += chunk.length
      if (bytes < whole.length * 0.99) throw new Error(`a list has only ${bytes} of ${whole.length} bytes`)
    }
    return { loads: { list: { clients: [client], pids: pidsOf(cluster), warmUp: 200, turn: 100 } } }
  },
}

export function rateFigures(key: string, label: string): Figure[] {
  return [
    { key: `${key}.rate`, label },
    { key: `${key}.cpuUs`, label: `  CPU of all nodes for each (${key}), µs` },
    { key: `${key}.ownUs`, label: "  without V8's threads, µs" },
  ]
}

export function loneFigure(operation: string): Figure {
  return { key: 'lone.us', label: `  A lone ${operation}, µs` }
}

function pidsOf({ nodes }: LocalCluster): number[] {
  return nodes.map(({ pid }) => pid)
}
