/**
 * Many users of stdio servers on three real nodes. Each server is added as `server add` would without a flag.
 *
 * - `one`: 500 users call one server.
 * - `ten`: 2,000 users have each called one of ten servers, and a tenth of them keep calling all ten.
 * - `changes`: 200 users keep calling through an update, a bad update, a rollback, a reload, and a drain during an
 *   update. With `--published`, they call the published memory server. `--only drain` runs one step.
 * - `volumes`: 500 users have called a server, and a tenth of them call again. Then the idle nodes' CPU is measured,
 *   once without and once with a volume for each user.
 * - `failover`: the nodes' CPU for a call that writes nothing, and the time until the users of a killed node, a third of
 *   390, are served again. Once without a volume, and once with the default.
 *
 * `--users N` sets the scale, and `--idle SECONDS` how long the idle nodes are measured.
 *
 * Every answer of the small server is checked: it must come from the caller's own process, and continue its count
 * unless it says that the state was lost. The exit code is 1 if a call failed or an answer was wrong.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import pLimit from 'p-limit'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../lib/local-cluster.ts'
import { inspected, memoryOf } from '../lib/node-memory.ts'
import { repositoryRoot } from '../lib/node-process.ts'
import { cpuMs } from '../lib/processes.ts'
import { printTable, quantile } from '../lib/table.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    users: { type: 'string' },
    only: { type: 'string' },
    idle: { type: 'string', default: '60' },
    published: { type: 'boolean', default: false },
  },
})
for (const option of ['users', 'idle'] as const)
  if (!/^[1-9]\d*$/.test(values[option] ?? '1')) throw new Error(`--${option} must be a positive integer`)

const small = { command: 'sh', args: [path.join(import.meta.dirname, '../lib/small-server.sh')] }
const published = {
  command: process.execPath,
  args: [path.join(repositoryRoot, 'node_modules/@modelcontextprotocol/server-memory/dist/index.js')],
}
const callsAtOnce = 32
const rounds = 8
const settleMs = 10_000
const stepMs = 600_000
const keyOf = (name: string): string => `key-of-${name}-0123456789`

type View = {
  replicas: { isServing: boolean }[]
  updating: boolean
  rollout: { status: string }
  processes: { running: number; evictions: number }
}
type Result = { content: { text: string }[]; isError?: boolean; _meta?: Record<string, unknown> }

class Tally {
  readonly durations: number[] = []
  failed = 0
  wrong = 0
  notices = 0

  get cells(): string[] {
    const { durations, failed, wrong, notices } = this
    return [durations.length, failed, wrong, notices, quantile(durations, 0.99), Math.max(...durations)].map((each) =>
      each.toFixed(0),
    )
  }
}
const tallyHead = ['calls', 'failed', 'wrong', 'notices', 'p99 ms', 'slowest ms']

class Bed {
  tally = new Tally()
  readonly cluster: LocalCluster
  readonly users: readonly string[]
  readonly #counts = new Map<string, number>()
  #turn = 0

  constructor(cluster: LocalCluster, users: readonly string[]) {
    this.cluster = cluster
    this.users = users
  }

  /** n3 takes no requests of clients, so that it can be drained. */
  async send<Body>(who: string, route: string, body?: object, node?: LocalNode): Promise<Body> {
    const [method = '', resource] = route.split(' ')
    const { url } = node ?? this.cluster.node(`n${1 + ((this.#turn += 1) % 2)}`)
    const headers = { 'content-type': 'application/json', authorization: `Bearer ${keyOf(who)}` }
    const response = await fetch(`${url}/v1${resource}`, {
      method,
      headers,
      ...(body && { body: JSON.stringify(body) }),
    })
    if (!response.ok) throw new Error(`${route}: ${response.status} ${await response.text()}`)
    return (await response.json()) as Body
  }

  async add(name: string, entry: object): Promise<void> {
    await this.send('admin', 'POST /servers', { name, ...entry, state: 'unknown' })
    await this.until(name, ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
  }

  async until(name: string, condition: (view: View) => boolean): Promise<void> {
    const probe = async (): Promise<boolean> => {
      await sleep(250)
      return condition(await this.send<View>('admin', `GET /servers/${name}`))
    }
    await waitFor(String(condition), probe, stepMs)
  }

  async call(user: string, server: string, tool = 'count'): Promise<void> {
    const [{ tally }, key, startedAt] = [this, `${server}/${user}`, performance.now()]
    try {
      const input = { arguments: tool === 'count' ? { user } : {} }
      const { result } = await this.send<{ result: Result }>(user, `POST /tools/${server}__${tool}/call`, input)
      if (result.isError) throw new Error(JSON.stringify(result))
      const hasNotice = result._meta?.['quorate/stateLost'] === true
      const [owner, count] = result.content[0]?.text.split(' ') ?? []
      const continues = Number(count) === (this.#counts.get(key) ?? 0) + 1
      if (hasNotice) tally.notices += 1
      if (tool === 'count' && (owner !== user || !(continues || hasNotice))) tally.wrong += 1
      this.#counts.set(key, Number(count))
    } catch (error) {
      if ((tally.failed += 1) <= 3) console.error(String(error))
    }
    tally.durations.push(performance.now() - startedAt)
    if (tally.failed + tally.wrong > 0) process.exitCode = 1
  }

  /** Of all nodes together, after a full garbage collection. */
  async memory(): Promise<{ heap: number; resident: number }> {
    const all = await Promise.all(this.cluster.nodes.map(memoryOf))
    return {
      heap: sum(all.map(({ heapUsed, external }) => heapUsed + external)),
      resident: sum(all.map(({ rss }) => rss)),
    }
  }
}

const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0)

async function withBed(count: number, work: (bed: Bed) => Promise<void>): Promise<void> {
  const users = Array.from({ length: Number(values.users ?? count) }, (_, index) => `user${index}`)
  const apiKeys = ['admin', ...users].map((name) => ({
    name,
    key: keyOf(name),
    roles: [name === 'admin' ? 'admin' : 'client'],
  }))
  const config = { auth: { apiKeys }, registry: { allowCommands: true } }
  const cluster = await startLocalCluster({ nodes: 3, config, nodeArgs: inspected })
  try {
    const bed = new Bed(cluster, users)
    const isReady = async ({ url }: LocalNode): Promise<boolean> => (await fetch(`${url}/readyz`)).ok
    for (const node of cluster.nodes) await waitFor(`${node.id} to be ready`, () => isReady(node), stepMs)
    await work(bed)
  } finally {
    await cluster.stop()
  }
}

/** Every user calls one server. Then the active ones call every server three times. */
async function hold(bed: Bed, { servers, activeShare }: { servers: number; activeShare: number }): Promise<void> {
  const names = Array.from({ length: servers }, (_, index) => `small${index}`)
  for (const name of names) await bed.add(name, small)
  const limit = pLimit(callsAtOnce)
  const { users } = bed
  // One user's calls compile the code that all of them run.
  for (let count = 0; count < 300; count += 1) await bed.call('user0', 'small0')
  bed.tally = new Tally()
  const before = await bed.memory()
  await limit.map(users, (user, index) => bed.call(user, names[index % servers] ?? ''))
  const active = users.slice(0, Math.ceil(users.length * activeShare))
  for (const name of [...names, ...names, ...names]) await limit.map(active, (user) => bed.call(user, name))
  const views = await Promise.all(names.map((name) => bed.send<View>('admin', `GET /servers/${name}`)))
  const running = sum(views.map(({ processes }) => processes.running))
  const evictions = sum(views.map(({ processes }) => processes.evictions))
  const after = await bed.memory()
  const perProcess = (['heap', 'resident'] as const).map((kind) =>
    ((after[kind] - before[kind]) / running / 1000).toFixed(0),
  )
  printTable(
    ['users', 'servers', 'processes', 'evictions', ...tallyHead, 'heap kB/process', 'resident kB/process'],
    [[...[users.length, servers, running, evictions].map(String), ...bed.tally.cells, ...perProcess]],
  )
}

async function changes(bed: Bed): Promise<void> {
  const { cluster, users } = bed
  const tool = values.published ? 'read_graph' : 'count'
  await bed.add('s', values.published ? published : { ...small, env: { START_SECONDS: '0.5' } })
  await pLimit(8).map(users, (user) => bed.call(user, 's', tool))
  const stop = new AbortController()
  const calling = users.map(async (user, index) => {
    await sleep((index / users.length) * 2000)
    while (!stop.signal.aborted) await Promise.all([bed.call(user, 's', tool), sleep(2000)])
  })
  const roll = async (route: string, body: object, status: string): Promise<void> => {
    await bed.send('admin', route, body)
    await bed.until('s', ({ rollout, updating }) => rollout.status === status && !updating)
  }
  const broken = values.published ? { NODE_OPTIONS: '--require=missing' } : { BROKEN: '1' }
  const steps = {
    'no change': () => sleep(4000),
    update: () => roll('PATCH /servers/s', { env: { TAG: '2' } }, 'complete'),
    'bad update': () => roll('PATCH /servers/s', { env: broken }, 'rolled-back'),
    rollback: () => roll('POST /servers/s/rollback', { version: 1 }, 'complete'),
    async reload() {
      for (const node of cluster.nodes) {
        const file = path.join(path.dirname(node.logFile), 'cluster.yaml')
        const config = JSON.parse(readFileSync(file, 'utf8')) as object
        writeFileSync(file, JSON.stringify({ ...config, orchestration: { healthCheck: { intervalMs: 11_000 } } }))
        await bed.send('admin', 'POST /config/reload', {}, node)
      }
      await bed.until('s', ({ updating }) => !updating)
    },
    async 'drain during an update'() {
      const updated = roll('PATCH /servers/s', { env: { TAG: '3' } }, 'complete')
      await sleep(3000)
      await bed.send('admin', 'POST /nodes/n3/drain', {})
      await bed.until('s', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 2)
      await updated
    },
  }
  const rows: [string, number, Tally][] = []
  try {
    for (const [name, step] of Object.entries(steps).filter(([each]) => each.startsWith(values.only ?? ''))) {
      const [tally, startedAt] = [(bed.tally = new Tally()), performance.now()]
      await step()
      const tookMs = performance.now() - startedAt
      // Every user calls again, and so hears of a new process.
      await sleep(2500)
      rows.push([name, tookMs, tally])
    }
  } finally {
    stop.abort()
    await Promise.all(calling)
    printTable(
      ['change', 'took s', ...tallyHead],
      rows.map(([name, ms, tally]) => [name, (ms / 1000).toFixed(0), ...tally.cells]),
    )
  }
}

/** The processes of all users keep running, which costs more than if those at rest had been evicted. */
async function volumes(): Promise<void> {
  const rows: string[][] = []
  const idleCpu: number[] = []
  for (const volume of [false, { home: true, per: 'principal' }])
    await withBed(500, async (bed) => {
      const { cluster, users } = bed
      await bed.add('s', { ...small, volume })
      const active = users.slice(0, Math.ceil(users.length / 10))
      for (const callers of [users, active, active, active])
        await pLimit(callsAtOnce).map(callers, (user) => bed.call(user, 's'))
      // A node's helper processes count too.
      const pids = (): number[] => cluster.nodes.flatMap((node) => [node, ...node.children()].map(({ pid }) => pid))
      await sleep(settleMs)
      const before = new Map(pids().map((pid) => [pid, cpuMs(pid) ?? 0]))
      await sleep(Number(values.idle) * 1000)
      const perSecond = sum(pids().map((pid) => (cpuMs(pid) ?? 0) - (before.get(pid) ?? 0))) / Number(values.idle)
      idleCpu.push(perSecond)
      const { processes } = await bed.send<View>('admin', 'GET /servers/s')
      const counts = [users.length, processes.running].map(String)
      const ratio = (perSecond / (idleCpu[0] ?? perSecond)).toFixed(2)
      rows.push([volume ? 'yes' : 'no', ...counts, ...bed.tally.cells, perSecond.toFixed(1), ratio])
    })
  printTable(['volumes', 'users', 'processes', ...tallyHead, 'idle CPU ms/s', 'ratio'], rows)
}

async function failover(): Promise<void> {
  const figures: [cpuMs: number, failoverMs: number][] = []
  const rows: string[][] = []
  for (const keys of [{ volume: false }, {}])
    await withBed(390, async (bed) => {
      const { cluster, users } = bed
      await bed.add('s', { ...small, env: { WRITES_NOTHING: '1' }, ...keys })
      const round = (): Promise<unknown> => pLimit(callsAtOnce).map(users, (user) => bed.call(user, 's'))
      const used = (): number => sum(cluster.nodes.map(({ pid }) => cpuMs(pid) ?? 0))
      for (let warming = 0; warming < rounds; warming++) await round()
      const before = used()
      for (let measured = 0; measured < rounds; measured++) await round()
      const perCall = (used() - before) / (rounds * users.length)
      const killedAt = performance.now()
      await cluster.node('n3').kill('SIGKILL')
      const isServed = (user: string): Promise<unknown> =>
        bed.send(user, 'POST /tools/s__count/call', { arguments: { user } }).catch(() => null)
      await Promise.all(users.map((user) => waitFor(user, () => isServed(user), stepMs, 100)))
      const own: [number, number] = [perCall, performance.now() - killedAt]
      const [plain = own] = figures
      figures.push(own)
      const cells = own.flatMap((figure, at) => [
        figure.toFixed(at === 0 ? 2 : 0),
        (figure / (plain[at] ?? 1)).toFixed(2),
      ])
      rows.push(['volume' in keys ? 'no' : 'yes', ...cells])
    })
  printTable(['volumes', 'CPU ms/call', 'ratio', 'failover ms', 'ratio'], rows)
}

const modes: Readonly<Record<string, () => Promise<void>>> = {
  one: () => withBed(500, (bed) => hold(bed, { servers: 1, activeShare: 1 })),
  ten: () => withBed(2000, (bed) => hold(bed, { servers: 10, activeShare: 0.1 })),
  changes: () => withBed(200, changes),
  volumes,
  failover,
}
const unknown = positionals.find((name) => !Object.hasOwn(modes, name))
if (unknown !== undefined) throw new Error(`there is no mode ${unknown}; use ${Object.keys(modes).join(', ')}`)
for (const name of positionals.length > 0 ? positionals : Object.keys(modes)) await modes[name]?.()
