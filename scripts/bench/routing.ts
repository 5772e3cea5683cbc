/**
 * Measures routing against its targets: `npm run bench -- routing [balance] [failover] [kill] [update] [volume]
 * [writes] [choice] [sleep]`. Options: --servers N, --calls N, --seconds N (load after the kill) and --stdio (a process
 * for each replica in `kill`, instead of a connection to one HTTP server). For the cost per call, run
 * `bench -- calls --released`. Exits with 1 if an unmarked call ran twice.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { balancingStrategies } from '../../src/model/server/configured-server.ts'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster, type LocalCluster, type LocalClusterOptions } from '../lib/local-cluster.ts'
import { openAlerts, register, untilServers } from './lib/many-servers.ts'
import { descendantsOf } from '../lib/processes.ts'
import { choiceTimer } from './lib/routing-cost.ts'
import { median, printTable, quantile } from '../lib/table.ts'
import { callTool, replicasOf, UnreliableServers, untilHealthy } from '../lib/unreliable-servers.ts'
import { updatesUnderLoad } from './lib/update-under-load.ts'
import { volumeCost, writeCost } from './lib/volume-cost.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    servers: { type: 'string', default: '150' },
    calls: { type: 'string', default: '1800' },
    seconds: { type: 'string', default: '12' },
    stdio: { type: 'boolean', default: false },
  },
})
type Row = [measure: string, result: string, target: string]
const clients = 16
const parts: Record<string, () => Row[] | Promise<Row[]>> = {
  balance,
  failover,
  kill,
  update,
  volume: volumeCost,
  writes: writeCost,
  choice,
  sleep: sleeping,
}
const unknown = positionals.find((name) => !(name in parts))
if (unknown !== undefined) throw new Error(`unknown part "${unknown}": expected ${Object.keys(parts).join(', ')}`)
const fixtures = new UnreliableServers()
try {
  const rows: Row[] = []
  for (const [name, run] of Object.entries(parts))
    if (positionals.length === 0 || positionals.includes(name)) rows.push(...(await run()))
  printTable(['measure', 'result', 'target'], rows)
} finally {
  fixtures.stop()
}

async function withCluster<T>(options: LocalClusterOptions, run: (cluster: LocalCluster) => Promise<T>): Promise<T> {
  const cluster = await startLocalCluster(options)
  try {
    return await run(cluster)
  } finally {
    await cluster.stop()
  }
}

async function load(goesOn: (index: number) => boolean, call: (index: number) => Promise<void>): Promise<void> {
  let next = 0
  const client = async (): Promise<void> => {
    while (goesOn(next)) await call(next++)
  }
  await Promise.all(Array.from({ length: clients }, client))
}

function balance(): Promise<Row[]> {
  const calls = Number(values.calls)
  const servers = Object.fromEntries(
    balancingStrategies.map((strategy) => [strategy, { ...fixtures.stdio(), loadBalancing: { strategy } }]),
  )
  return withCluster({ nodes: 3, servers }, async (cluster) => {
    const rows: Row[] = []
    for (const strategy of balancingStrategies) {
      for (const node of cluster.nodes) await untilHealthy(node, strategy, 3)
      const counts = new Map(cluster.nodes.map(({ pid }) => [pid, 0]))
      await load(
        (index) => index < calls,
        async (index) => {
          const { parent = 0 } = await callTool(cluster.node(`n${1 + (index % 3)}`), `${strategy}__read`, { ms: 10 })
          counts.set(parent, (counts.get(parent) ?? 0) + 1)
        },
      )
      const deviation = Math.max(...[...counts.values()].map((count) => Math.abs(count / (calls / 3) - 1)))
      rows.push([`${strategy}: largest deviation from even`, `${(100 * deviation).toFixed(1)} %`, '<= 5 %'])
    }
    return rows
  })
}

function failover(): Promise<Row[]> {
  return withCluster(
    { nodes: 3, servers: { only: { ...fixtures.stdio(), placement: { replicas: 1 } } } },
    async (cluster) => {
      for (const node of cluster.nodes) await untilHealthy(node, 'only', 1)
      const { node: host } = await waitFor('a healthy replica', async () =>
        (await replicasOf(cluster.node('n1'), 'only')).find(({ health }) => health === 'healthy'),
      )
      const entry = cluster.node(host === 'n1' ? 'n2' : 'n1')
      const role = host === (await cluster.leader()) ? 'leader' : 'follower'
      const killedAt = performance.now()
      await cluster.node(host).kill('SIGKILL')
      await waitFor('the replacement', async () => (await callTool(entry, 'only__write')).status === 200, 60_000)
      return [
        [
          `only replica serves again (${role} killed)`,
          `${Math.round(performance.now() - killedAt)} ms`,
          '<= 5000 ms + start',
        ],
      ]
    },
  )
}

async function kill(): Promise<Row[]> {
  const link = values.stdio ? fixtures.stdio() : { url: (await fixtures.http()).url }
  const names = Array.from({ length: Number(values.servers) }, (_, at) => `s${at}`)
  const definition = { ...link, placement: { replicas: 2 }, tools: { read: { readOnly: true } } }
  return withCluster(
    { nodes: 5, servers: Object.fromEntries(names.map((name) => [name, definition])) },
    async (cluster) => {
      const leader = await cluster.leader()
      for (const name of names) await untilHealthy(cluster.node(leader), name, 2)
      const [follower = '', ...survivors] = cluster.nodes.map(({ id }) => id).filter((id) => id !== leader)
      const tally = { read: { made: 0, succeeded: 0 }, write: { made: 0, succeeded: 0 } }
      const durations: number[] = []
      let endAt = Infinity
      const running = load(
        () => performance.now() < endAt,
        async (index) => {
          const tool = index % 7 < 2 ? 'write' : 'read'
          const entry = cluster.node(survivors[(index % 11) % survivors.length] ?? '')
          const startedAt = performance.now()
          const { status } = await callTool(entry, `s${index % names.length}__${tool}`, {
            id: `${tool}-${index}`,
            ms: 5,
          })
          durations.push(performance.now() - startedAt)
          tally[tool].made += 1
          if (status === 200) tally[tool].succeeded += 1
        },
      )
      await sleep(3000)
      await Promise.all([leader, follower].map((id) => cluster.node(id).kill('SIGKILL')))
      endAt = performance.now() + 1000 * Number(values.seconds)
      await running
      const executions = fixtures.executions('write-')
      const duplicates = executions.length - new Set(executions).size
      if (duplicates > 0) process.exitCode = 1
      const share = ({ made, succeeded }: typeof tally.read): string =>
        `${((100 * succeeded) / made).toFixed(3)} % of ${made}`
      return [
        [`${names.length} servers, 2 of 5 nodes killed: read-only calls succeeded`, share(tally.read), '>= 99.9 %'],
        ['  unmarked calls succeeded', share(tally.write), ''],
        ['  unmarked calls run twice', String(duplicates), '0'],
        ['  slowest call', `${Math.round(quantile(durations, 1))} ms`, ''],
      ]
    },
  )
}

function update(): Promise<Row[]> {
  const options = { nodes: 3, config: { registry: { allowCommands: true } } }
  return withCluster(options, (cluster) => updatesUnderLoad(cluster, fixtures, load))
}

function choice(): Row[] {
  const [small, large] = [choiceTimer(1000), choiceTimer(10_000)]
  const rounds = Array.from({ length: 15 }, () => [small(50_000), large(50_000)] as const)
  const [few, many] = [median(rounds.map((round) => round[0])), median(rounds.map((round) => round[1]))]
  return [
    [
      'choosing at 10,000 tools / at 1,000',
      `${Math.round(many)} / ${Math.round(few)} ns = ${(many / few).toFixed(2)}x`,
      '1x',
    ],
  ]
}

function sleeping(): Promise<Row[]> {
  const count = 100
  const entry = { ...fixtures.stdio(), placement: { replicas: 1, idleMs: 2000 } }
  return withCluster({ nodes: 3, config: { registry: { allowCommands: true } } }, async (cluster) => {
    const node = cluster.node('n1')
    const processes = (): number => cluster.nodes.flatMap(({ pid }) => descendantsOf(pid)).length
    await register(node, { entry, count, clients: 1 })
    await untilServers(node, count, ({ status, tools }) => status === 'sleeping' && tools > 0)
    await sleep(3000)
    const rows: Row[] = [
      [`processes of ${count} sleeping stdio servers`, String(processes()), '0'],
      ['  open alerts', String(await openAlerts(node)), '0'],
    ]
    const durations: number[] = []
    for (let at = 0; at < 20; at += 1) {
      const startedAt = performance.now()
      const { status } = await callTool(node, `s${at}__read`)
      if (status !== 200) throw new Error(`a call to a sleeping server got status ${status}`)
      durations.push(performance.now() - startedAt)
    }
    return [...rows, ['  call that wakes one, median', `${Math.round(median(durations))} ms`, '']]
  })
}
