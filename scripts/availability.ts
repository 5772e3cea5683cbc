/**
 * The share of calls that succeed while one of five nodes after another is killed, frozen or drained, or the servers
 * are updated.
 *
 * The clients are the official SDK behind `quorate stdio`, which knows all nodes. They send at a fixed rate, whether or
 * not earlier calls have ended, and never retry. Two published servers run as packages, one of them with a volume, and
 * their registry is off except during an update. The usual workload of a scenario runs slowly beside them, for the checks.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { scriptCommand } from './lib/child-script.ts'
import { commandLine, positiveNumber, someOf } from './lib/command-line.ts'
import type { LocalCluster } from './lib/local-cluster.ts'
import { LocalRegistry } from './lib/local-registry.ts'
import { builtCli } from './lib/node-process.ts'
import { printTable, quantile } from './lib/table.ts'
import { untilHealthy } from './lib/unreliable-servers.ts'
import { api, effectsOf } from './lib/workflow-api.ts'
import { verdict } from './partition/kv-checks.ts'
import { printChecks, printFailures, runMeasured, type Stepping } from './partition/measurement.ts'
import type { Operation } from './partition/types.ts'

/** The step that causes each fault, and the one that ends it. */
const steps: Record<string, [string, string]> = {
  kill: ['kill', 'restart'],
  freeze: ['pause', 'resume'],
  drain: ['drain', 'undrain'],
}
const faultNames = [...Object.keys(steps), 'update']
const command = commandLine(
  'availability',
  'Measure the share of calls that succeed while five temporary nodes fail in turn.',
)
  .option('--minutes <n>', 'the length of the run', positiveNumber, 10)
  .option('--every <seconds>', 'the time from one fault to the next', positiveNumber, 30)
  .option('--faults <names>', 'the faults to take turns, separated by commas', someOf(faultNames), faultNames)
  .addHelpText('after', '\nExits with 1 if a call ran twice, an answer was wrong or a write was lost.')
  .parse()
const { minutes, every, faults } = command.opts<{ minutes: number; every: number; faults: string[] }>()
const periodMs = every * 1000
const periods = Math.round((minutes * 60_000) / periodMs)
if (periods === 0) command.error('error: the run would end before its first fault; raise --minutes or lower --every')

/** In this time, each of five clients sends a read-only and an unmarked call, and one writes to the volume. */
const paceMs = 100
const installMs = 300_000
const registry = await LocalRegistry.start()
const packageOf = (name: string): string => `@modelcontextprotocol/server-${name}`
// Packing blocks this process, so it must not happen while the clients run.
for (const name of ['everything', 'memory']) registry.publishInstalled(packageOf(name))
const tools = {
  'read-only': (key: string) => ({ name: 'everything__echo', arguments: { message: key } }),
  unmarked: (key: string) => ({ name: 'effects__act', arguments: { key, sleepMs: 20 } }),
  volume: (name: string) => ({
    name: 'memory__create_entities',
    arguments: { entities: [{ name, entityType: 'call', observations: [] }] },
  }),
}

/** `fault` is that of the period in which the call ended. */
const calls: (Operation & { readonly fault: string })[] = []
const wrongAnswers: string[] = []
/** The keys of the calls that have had an effect, once for each effect. */
const executed: string[] = []
let fault = 'none'
let sent = 0

async function addServers(cluster: LocalCluster): Promise<void> {
  const { dir, nodes } = cluster
  const published = (name: string): object => ({ command: 'npx', args: ['-y', packageOf(name)], package: true })
  // A session of a server without state may move between replicas.
  const stateless = { affinity: 'none', isolation: 'shared', placement: { replicas: 2 } }
  const entries = [
    { name: 'everything', ...published('everything'), tools: { echo: { readOnly: true } }, ...stateless },
    { name: 'effects', ...scriptCommand('effects-server', dir), ...stateless },
    // This server reads, changes and writes its whole file without a lock.
    { name: 'memory', ...published('memory'), volume: true, concurrencyMax: 1 },
  ]
  for (const entry of entries) {
    await api(cluster.node('n1'), 'POST /v1/servers', entry)
    const replicas = entry.name === 'memory' ? 1 : 2
    for (const each of nodes) await untilHealthy(each, entry.name, replicas, { deadlineMs: installMs })
  }
  await registry.stop()
}

async function connect(urls: string[]): Promise<Client> {
  const client = new Client({ name: 'availability', version: '1' })
  const args = [builtCli, 'stdio', '--url', urls.join(',')]
  await client.connect(new StdioClientTransport({ command: process.execPath, args, stderr: 'ignore' }))
  return client
}

async function call(client: Client, tool: keyof typeof tools, now: () => number): Promise<void> {
  const [key, calledUs] = [`call/<${(sent += 1)}>`, now()]
  const answer = await client.callTool(tools[tool](key)).then(
    ({ isError, content }) => {
      const text = JSON.stringify(content)
      if (isError === true) return { outcome: 'unknown', why: text } as const
      if (!text.includes(key)) wrongAnswers.push(`${key} was answered with ${text}`)
      return { outcome: 'ok', why: null } as const
    },
    ({ message, data }: Error & { readonly data?: { readonly retry?: string } }) => {
      const why = message.replaceAll(/\bn\d(?:\.\d+)*\b|http:\S+/g, 'NODE').slice(0, 160)
      return { outcome: ['after', 'elsewhere'].includes(data?.retry ?? '') ? 'refused' : 'unknown', why } as const
    },
  )
  const times = { calledUs, endedUs: now(), answeredUs: answer.outcome === 'unknown' ? null : now() }
  const unused = { client: 'sdk', node: 'any', value: null, revision: null, expects: null }
  calls.push({ kind: 'call', tool, key, attempt: 1, fault, ...answer, ...times, ...unused })
}

/** The fault of a node takes half a period, and leaves the other half for recovery. */
async function playFault({ cluster, step }: Stepping, id: string): Promise<void> {
  const [cause, repair] = steps[fault] ?? []
  if (cause !== undefined && repair !== undefined) {
    await step(`${cause} ${id}`)
    await sleep(periodMs / 2)
    return step(repair)
  }
  await registry.resume()
  const update = (name: string) => api(cluster.node(id), `PATCH /v1/servers/${name}`, { env: { AT: `${Date.now()}` } })
  await Promise.all(['everything', 'effects', 'memory'].map(update))
  await sleep(periodMs * 0.9)
  await registry.stop()
}

async function play(stepping: Stepping): Promise<void> {
  const { cluster, recorder } = stepping
  await addServers(cluster)
  const urls = cluster.nodes.map(({ url }) => url)
  const clients = await Promise.all(urls.map((_, at) => connect([...urls.slice(at), ...urls.slice(0, at)])))
  const clientAt = (turn: number): Client => clients[turn % clients.length] as Client
  const rounds: Promise<unknown>[] = []
  const pacer = setInterval(() => {
    const frequent = clients.flatMap((each) => [
      call(each, 'read-only', recorder.now),
      call(each, 'unmarked', recorder.now),
    ])
    rounds.push(Promise.all([...frequent, call(clientAt(rounds.length), 'volume', recorder.now)]))
  }, paceMs)
  try {
    // The numbers of faults and of nodes have no common factor, so five periods for each fault give every node every fault.
    for (let period = 0; period < periods; period += 1) {
      // A period is a multiple of the pace, so every fault would otherwise meet the calls at the same point.
      await sleep(Math.random() * paceMs)
      fault = faults[period % faults.length] ?? ''
      console.error(`${period + 1} of ${periods}: ${fault}`)
      await Promise.all([playFault(stepping, `n${(period % 5) + 1}`), sleep(periodMs)])
    }
    clearInterval(pacer)
    await Promise.all(rounds)
    const { structuredContent } = await clientAt(0).callTool({ name: 'memory__read_graph', arguments: {} })
    for (const { name } of (structuredContent as { entities: { name: string }[] }).entities) executed.push(name)
    for (const number of effectsOf(cluster.dir, 'call')) executed.push(`call/${number}`)
  } finally {
    clearInterval(pacer)
    await Promise.all(clients.map((client) => client.close()))
  }
}

const settings = { config: { registry: { allowCommands: true } }, env: { npm_config_registry: registry.url } }
const run = await runMeasured({ name: 'availability', nodes: 5, load: { paceMs: 400 }, ...settings }, play).finally(
  () => registry.stop(),
)

const rows = [...Object.keys(tools), 'all'].flatMap((tool) =>
  [...faults, 'all'].map((name) => {
    const made = calls.filter((each) => [each.tool, 'all'].includes(tool) && [each.fault, 'all'].includes(name))
    const failed = made.filter(({ outcome }) => outcome !== 'ok').length
    const durations = made.map(({ calledUs, endedUs }) => (endedUs - calledUs) / 1000)
    const times = [0.99, 1].map((share) => quantile(durations, share).toFixed(0))
    return [tool, name, `${made.length}`, `${failed}`, (100 * (1 - failed / made.length)).toFixed(3), ...times]
  }),
)
printTable(['kind', 'fault', 'calls', 'failed', 'succeeded, %', 'p99, ms', 'slowest, ms'], rows)
printFailures(calls.filter(({ outcome }) => outcome !== 'ok'))
// An entry in the volume counts as its call's execution, so a lost write fails `no-call-unexecuted`.
const history = [...run.history, ...calls.filter(({ tool }) => tool !== 'read-only')]
const executions = [...run.executions, ...executed.map((key) => ({ key, attempt: 1 }))]
printChecks({ ...run, history, executions }, verdict('no-wrong-answer', wrongAnswers, `${calls.length} calls`))
