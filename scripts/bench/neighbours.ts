/**
 * What busy servers cost a bystander, and what it costs to watch idle ones. It needs Linux.
 *
 * - `busy`: 60 users each call a tool that computes for 20 s, while a bystander calls another server 400 times a
 *   second. With `--cold`, the users' processes start with those calls. `--compare` also runs the last release.
 * - `idle`: the resource watch alone, with 640 idle trees of three processes.
 *
 * The nodes run without privileges, each in a session of its own. The exit code is 1 if this build fails a call or
 * holds an election.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { spawnIsolated } from '../../src/process/child/spawn-isolated.ts'
import { SystemMachine } from '../../src/process/resources/system/machine.ts'
import { ResourceWatch } from '../../src/process/resources/watch.ts'
import { realClock } from '../../src/std/clock.ts'
import { silentLog } from '../../src/std/log/log.ts'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster } from '../lib/local-cluster.ts'
import { builtCli, repositoryRoot } from '../lib/node-process.ts'
import type { OpenLoadPlan, OpenLoadResult } from './lib/open-load.ts'
import { cpuMs } from '../lib/processes.ts'
import { lastRelease, releasedBuild } from '../lib/released-build.ts'
import { printTable } from '../lib/table.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    users: { type: 'string', default: '60' },
    rate: { type: 'string', default: '400' },
    seconds: { type: 'string', default: '20' },
    nodes: { type: 'string', default: '1' },
    cold: { type: 'boolean', default: false },
    compare: { type: 'boolean', default: false },
  },
})
for (const option of ['users', 'rate', 'seconds', 'nodes'] as const)
  if (!/^[1-9]\d*$/.test(values[option])) throw new Error(`--${option} must be a positive integer`)
if (positionals.some((part) => part !== 'busy' && part !== 'idle')) throw new Error('the parts are busy and idle')
if (process.platform !== 'linux') throw new Error('this benchmark needs Linux')

const seconds = Number(values.seconds)
const users = Array.from({ length: Number(values.users) }, (_, index) => `user${index}`)
const greedy = { command: process.execPath, args: [path.join(repositoryRoot, 'test/fixtures/greedy.mjs')] }
const keyOf = (name: string): string => `key-of-${name}-0123456789`
const unprivileged = process.getuid?.() === 0 ? ['setpriv', '--bounding-set=-sys_admin,-sys_nice,-sys_resource'] : []
const warmUpSeconds = 6
const idleTrees = 640

/** Starts the load process, and returns the function that makes it send. */
function prepareBystander(url: string): (duration: number) => Promise<OpenLoadResult> {
  const child = fork(path.join(import.meta.dirname, './lib/open-load.ts'), { detached: true })
  return async (duration) => {
    const plan: OpenLoadPlan = {
      url,
      key: keyOf('bystander'),
      tool: 'quiet__count',
      bytes: 16,
      rate: Number(values.rate),
      connections: 4000,
      seconds: duration,
    }
    child.send(plan)
    const [result] = (await once(child, 'message')) as [OpenLoadResult]
    return result
  }
}

async function busy(build: string, cli: string): Promise<string[]> {
  const apiKeys = ['bystander', ...users].map((name) => ({ name, key: keyOf(name), roles: ['admin'] }))
  const cluster = await startLocalCluster({
    cli,
    nodes: Number(values.nodes),
    wrapper: ['setsid', ...unprivileged],
    config: { auth: { apiKeys } },
    servers: {
      quiet: { ...greedy, isolation: 'shared' },
      busy: { ...greedy, isolation: 'principal', timeoutMs: 120_000 },
    },
  })
  const { url } = cluster.node('n1')
  const headersOf = (who: string): Record<string, string> => ({
    'content-type': 'application/json',
    authorization: `Bearer ${keyOf(who)}`,
  })
  const call = async (who: string, tool: string): Promise<boolean> => {
    const body = JSON.stringify({ arguments: { seconds } })
    const response = await fetch(`${url}/v1/tools/${tool}/call`, {
      method: 'POST',
      headers: headersOf(who),
      body,
    }).catch(() => null)
    await response?.text()
    return response?.ok === true
  }
  const term = async (): Promise<number> =>
    ((await (await fetch(`${url}/v1/raft`, { headers: headersOf('bystander') })).json()) as { term: number }).term
  const serversCpuMs = (): number =>
    cluster.nodes.flatMap((node) => node.children()).reduce((sum, { pid }) => sum + (cpuMs(pid) ?? 0), 0)
  try {
    const [warmUp, measure] = [prepareBystander(url), prepareBystander(url)]
    for (const tool of ['quiet__count', 'busy__count']) await waitFor(tool, () => call('bystander', tool), 60_000)
    if (!values.cold) for (const user of users) await call(user, 'busy__count')
    const alone = await warmUp(warmUpSeconds)
    const before = { term: await term(), cpuMs: serversCpuMs(), at: performance.now() }
    const [beside, ...answers] = await Promise.all([
      measure(seconds),
      ...users.map((user) => call(user, 'busy__compute')),
    ])
    const cores = (serversCpuMs() - before.cpuMs) / (performance.now() - before.at)
    const failures = [
      beside.failed + beside.refused + beside.unanswered + beside.unsent,
      answers.filter((isOk) => !isOk).length,
      (await term()) - before.term,
    ]
    if (cli === builtCli && failures.some((count) => count > 0)) process.exitCode = 1
    const times = [alone.medianMs, beside.medianMs, beside.p99Ms].map((ms) => ms.toFixed(1))
    return [build, ...times, ...[beside.served, ...failures].map(String), cores.toFixed(2)]
  } finally {
    await cluster.stop()
  }
}

async function idle(): Promise<void> {
  const watch = new ResourceWatch(new SystemMachine(tmpdir()), realClock)
  watch.protect({ reserveBytes: 0, processMemory: null })
  const subject = {
    server: 'idle',
    account: undefined,
    isInstall: false,
    isSandboxed: true,
    memoryMax: null,
    log: silentLog,
  }
  const stops: (() => void)[] = []
  for (let index = 0; index < idleTrees; index++) {
    const tree = watch.prepare({ ...subject, onStopped: () => (process.exitCode = 1) })
    const child = spawnIsolated('sh', ['-c', 'cat | cat'], {
      cwd: '/',
      env: process.env,
      stdio: ['pipe', 'ignore', 'ignore'],
    })
    await once(child, 'spawn')
    if (child.pid !== undefined) watch.spawned(tree, child.pid, [])
    stops.push(
      () => watch.remove(tree),
      () => child.stdin?.end(),
    )
    await sleep(1)
  }
  const isIdle = (): boolean => ![...watch.trees.values()].some((tree) => tree.isActive(realClock.monotonic()))
  await waitFor('all trees to be idle', isIdle, 120_000)
  const before = process.cpuUsage()
  await sleep(seconds * 1000)
  const { user, system } = process.cpuUsage(before)
  console.log(`Watching ${idleTrees} idle trees took ${((user + system) / seconds / 10_000).toFixed(2)} % of a core.`)
  for (const stop of stops) stop()
}

const isWanted = (part: string): boolean => positionals.length === 0 || positionals.includes(part)
if (isWanted('busy')) {
  const rows = [await busy('this build', builtCli)]
  if (values.compare) rows.push(await busy(lastRelease.version, (await releasedBuild()).cli))
  printTable(
    [
      'build',
      'median alone',
      'median ms',
      'p99 ms',
      'served',
      'failed or over 5 s',
      'busy calls failed',
      'elections',
      "servers' cores",
    ],
    rows,
  )
}
if (isWanted('idle')) await idle()
