/**
 * Measures writes and reads on three node processes with a real disk, from a separate client process. It compares them
 * with a ceiling that does the same work without Raft and, with `--against etcd`, with three etcd processes over both
 * HTTP and gRPC (lib/peers.ts finds the program). The systems take turns in each round, so that a slow minute affects
 * them all. Results are medians over the rounds, and ratios.
 *
 * `--released` adds every release and `--baseline MAIN_JS` another build. `--at leader,spread` selects where the
 * clients connect (`--spread` means `--at spread`). `--warmup SECONDS` is per system.
 */
import { mkdtemp, rm, statfs } from 'node:fs/promises'
import { availableParallelism, loadavg, tmpdir } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { forkScript } from '../lib/child-script.ts'
import type { KvLoadMessage, KvLoadPlan, KvLoadResult } from './lib/kv-load.ts'
import { startCeiling, startEtcdSystems, startQuorate, type KvSystem } from './lib/kv-systems.ts'
import type { Operation } from './lib/kv-wire.ts'
import { cpuMs, residentBytes } from '../lib/processes.ts'
import { releasedBuild, releases } from '../lib/released-build.ts'
import { median, printTable } from '../lib/table.ts'

type Measurement = KvLoadResult & { cpuMsPerCall: number; residentMiB: number }
type Layout = 'leader' | 'spread'
type Scenario = { operation: Operation; clients: number; at: Layout }
type Summary = Scenario & {
  system: string
  perSecond: number
  p50Ms: number
  p99Ms: number
  cpuMsPerCall: number
  loadCpuMsPerCall: number
  residentMiB: number
  failed: number
}

const tmpfsType = 0x01021994
const warmupMs = 500
const callsMax = 1_000_000
/** Time for the process to start and the last calls to finish, on top of warm-up and measurement. */
const loadSlackMs = 45_000
const operations: readonly Operation[] = ['put', 'read', 'stale-read']

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '3' },
    clients: { type: 'string', default: '1,16,64,256' },
    operations: { type: 'string', default: operations.join() },
    bytes: { type: 'string', default: '256' },
    keys: { type: 'string', default: '1000' },
    against: { type: 'string' },
    baseline: { type: 'string' },
    released: { type: 'boolean', default: false },
    spread: { type: 'boolean', default: false },
    at: { type: 'string' },
    warmup: { type: 'string', default: '20' },
    dir: { type: 'string', default: tmpdir() },
    profile: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const rounds = atLeastOne('rounds', values.rounds)
const seconds = atLeastOne('seconds', values.seconds)
const bytes = atLeastOne('bytes', values.bytes)
const keys = atLeastOne('keys', values.keys)
const clientCounts = values.clients.split(',').map((text) => atLeastOne('clients', text))
const layouts = (values.at ?? (values.spread ? 'spread' : 'leader')).split(',').map(layoutOf)
const systemWarmupMs = atLeastOne('warmup', values.warmup) * 1000
/** Each scenario takes different code paths, which the JIT compiler must see first. */
const scenarioWarmupMs = systemWarmupMs * 0.4
const asked = values.operations.split(',').map(operationOf)
if (values.against !== undefined && values.against !== 'etcd') refuse(`--against takes etcd, not "${values.against}"`)

async function main(): Promise<void> {
  const dir = await mkdtemp(path.join(values.dir, 'quorate-bench-'))
  const started: KvSystem[] = []
  try {
    if ((await statfs(dir)).type === tmpfsType) refuse(`${dir} is on tmpfs; --dir takes a folder on a real disk`)
    for (const start of systemsToStart(dir)) started.push(...(await start()))
    await measureAll(started)
  } finally {
    for (const system of started) await system.stop()
    await rm(dir, { recursive: true, force: true })
  }
}

function systemsToStart(dir: string): (() => Promise<KvSystem[]>)[] {
  const profile = values.profile === undefined ? undefined : path.resolve(values.profile)
  const nodeArgs = profile === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${profile}`]
  const { baseline, released, against } = values
  const quorate = async (): Promise<KvSystem[]> => [
    await startQuorate({ name: 'quorate', dir: path.join(dir, 'quorate'), nodeArgs }),
  ]
  const other = async (name: string, cli: string): Promise<KvSystem[]> => [
    await startQuorate({ name, dir: path.join(dir, name), cli }),
  ]
  return [
    quorate,
    ...(baseline === undefined ? [] : [() => other('baseline', path.resolve(baseline))]),
    ...(released ? releases : []).map(
      (release) => async () => other(release.version, (await releasedBuild(release)).cli),
    ),
    async () => [await startCeiling(path.join(dir, 'ceiling'))],
    ...(against === undefined ? [] : [() => startEtcdSystems(path.join(dir, 'etcd'))]),
  ]
}

async function measureAll(systems: readonly KvSystem[]): Promise<void> {
  const loadBefore = loadavg()[0] ?? 0
  const summaries: Summary[] = []
  // Write every key before the first read, and warm up the JIT for each operation.
  for (const operation of new Set<Operation>(['put', ...asked])) {
    for (const system of systems) {
      if (!isAble(system, operation)) continue
      console.error(`${operation}: ${system.name} warms up`)
      const at = layouts.includes('spread') ? 'spread' : 'leader'
      await measure(system, { operation, clients: 64, at, measureMs: warmupOf(system, systemWarmupMs) })
    }
  }
  for (const operation of asked) {
    for (const clients of clientCounts) {
      const able = systems.filter((system) => isAble(system, operation))
      for (const at of layouts) summaries.push(...(await compare(able, { operation, clients, at })))
    }
  }
  const loads = { cores: availableParallelism(), loadBefore, loadAfter: loadavg()[0] ?? 0 }
  if (values.json)
    console.log(
      JSON.stringify(
        { rounds, seconds, bytes, keys, spread: layouts.includes('spread'), ...loads, summaries },
        null,
        2,
      ),
    )
  else print(summaries, loads)
}

async function compare(systems: readonly KvSystem[], scenario: Scenario): Promise<Summary[]> {
  const { operation, clients, at } = scenario
  // The ceiling's followers take no requests.
  const able = systems.filter(({ name }) => at === 'leader' || name !== 'ceiling')
  const measured = new Map<KvSystem, Measurement[]>(able.map((system) => [system, []]))
  for (const system of able) await measure(system, { ...scenario, measureMs: warmupOf(system, scenarioWarmupMs) })
  for (let round = 0; round < rounds; round += 1) {
    // Rotate the order, so that no system always runs first.
    for (let turn = 0; turn < able.length; turn += 1) {
      const system = able[(round + turn) % able.length]
      if (system === undefined) continue
      console.error(`${operation}, ${clients} clients (${at}), round ${round + 1} of ${rounds}: ${system.name}`)
      measured.get(system)?.push(await measure(system, scenario))
    }
  }
  return [...measured].map(([system, results]) => summarize(system.name, scenario, results))
}

/** Both etcd protocols reach the same processes, which together get one warm-up. */
function warmupOf({ protocol }: KvSystem, ms: number): number {
  return protocol === 'http' ? ms : ms / 2
}

/** The ceiling has only one kind of read. */
function isAble(system: KvSystem, operation: Operation): boolean {
  return system.name !== 'ceiling' || operation !== 'stale-read'
}

async function measure(system: KvSystem, { at, ...what }: Scenario & Partial<KvLoadPlan>): Promise<Measurement> {
  const all = await system.targets()
  const plan: KvLoadPlan = {
    protocol: system.protocol,
    targets: at === 'spread' ? all : all.slice(0, 1),
    keys,
    bytes,
    warmupMs,
    measureMs: seconds * 1000,
    callsMax,
    ...what,
  }
  const child = forkScript('bench/kv-load')
  return new Promise<Measurement>((resolve, reject) => {
    let before = 0
    const limit = setTimeout(
      () => {
        child.kill('SIGKILL')
        reject(new Error(`the load on ${system.name} did not end in time`))
      },
      plan.warmupMs + plan.measureMs + loadSlackMs,
    )
    child.once('exit', () => {
      clearTimeout(limit)
      reject(new Error(`the load on ${system.name} ended without a result`))
    })
    child.on('message', (message: KvLoadMessage) => {
      if (message.kind === 'measuring') before = cpuOf(system)
      else if (message.kind === 'failed') reject(new Error(`${system.name}: ${message.reason}`))
      else {
        const cpuMsPerCall = (cpuOf(system) - before) / message.result.calls
        resolve({ ...message.result, cpuMsPerCall, residentMiB: residentOf(system) })
      }
    })
    child.send(plan)
  })
}

function cpuOf(system: KvSystem): number {
  return system.pids.reduce((sum, pid) => sum + (cpuMs(pid) ?? Number.NaN), 0)
}

function residentOf(system: KvSystem): number {
  return system.pids.reduce((sum, pid) => sum + (residentBytes(pid) ?? Number.NaN), 0) / 2 ** 20
}

function summarize(system: string, scenario: Scenario, results: readonly Measurement[]): Summary {
  const of = (value: (result: Measurement) => number): number => median(results.map(value))
  const failure = results.find((result) => result.failure !== '')?.failure
  if (failure !== undefined) console.error(`${system}: ${failure}`)
  return {
    system,
    ...scenario,
    perSecond: of((result) => result.calls / result.seconds),
    p50Ms: of((result) => result.p50Ms),
    p99Ms: of((result) => result.p99Ms),
    cpuMsPerCall: of((result) => result.cpuMsPerCall),
    loadCpuMsPerCall: of((result) => result.loadCpuMsPerCall),
    residentMiB: of((result) => result.residentMiB),
    failed: results.reduce((sum, result) => sum + result.failed, 0),
  }
}

function print(summaries: readonly Summary[], loads: { cores: number; loadBefore: number; loadAfter: number }): void {
  const others = [...new Set(summaries.map(({ system }) => system))].filter((system) => system !== 'quorate')
  const speed = ['asked', 'clients', 'at', 'system', '1/s'].concat(others.map((other) => `x ${other}`))
  const time = ['p50 ms', 'p99 ms'].concat(others.map((other) => `p99 x ${other}`))
  const head = [...speed, ...time, 'CPU ms/call', "client's", 'RSS MiB']
  const rows = summaries.map((summary) => {
    const ratio = (value: (summary: Summary) => number, system: string): string => {
      const { operation, clients, at } = summary
      const base = summaries.find(
        (other) =>
          other.system === system && other.operation === operation && other.clients === clients && other.at === at,
      )
      return base === undefined ? '-' : (value(summary) / value(base)).toFixed(2)
    }
    return [
      summary.operation,
      String(summary.clients),
      summary.at,
      summary.system,
      summary.perSecond.toFixed(0),
      ...others.map((other) => ratio(({ perSecond }) => perSecond, other)),
      summary.p50Ms.toFixed(2),
      summary.p99Ms.toFixed(2),
      ...others.map((other) => ratio(({ p99Ms }) => p99Ms, other)),
      summary.cpuMsPerCall.toFixed(3),
      summary.loadCpuMsPerCall.toFixed(3),
      summary.residentMiB.toFixed(0),
    ]
  })
  printTable(head, rows)
  console.log(
    `medians of ${rounds} rounds of ${seconds} s, ${bytes} bytes over ${keys} keys, warm processes, CPU and RSS of all three processes,`,
  )
  const { cores, loadBefore, loadAfter } = loads
  console.log(`${cores} cores, load average ${loadBefore.toFixed(1)} before and ${loadAfter.toFixed(1)} after`)
  const failed = summaries.reduce((sum, summary) => sum + summary.failed, 0)
  if (failed > 0) console.log(`${failed} calls failed`)
}

function layoutOf(text: string): Layout {
  return text === 'leader' || text === 'spread' ? text : refuse(`--at takes leader,spread, not "${text}"`)
}

function operationOf(text: string): Operation {
  return operations.find((operation) => operation === text) ?? refuse(`--operations takes ${operations.join()}`)
}

function atLeastOne(name: string, text: string): number {
  const most = 1_000_000
  const value = Number(text)
  if (Number.isInteger(value) && value >= 1 && value <= most) return value
  return refuse(`--${name} takes whole numbers from 1 to ${most}, not "${text}"`)
}

function refuse(why: string): never {
  console.error(why)
  process.exit(2)
}

await main()
