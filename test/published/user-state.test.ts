/**
 * A hundred users of a published server that counts their calls in memory keep their processes through every change
 * that needs no new one.
 */
import { readFileSync } from 'node:fs'
import pLimit from 'p-limit'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { descendantsOf, isRunning } from '../../scripts/lib/processes.ts'
import { serverKeys } from '../../src/model/server/server-keys.ts'
import { waitFor } from '../wait.ts'
import { publish } from './registries.ts'

const packageName = '@modelcontextprotocol/server-sequential-thinking'
const tool = 'sequentialthinking'
const thought = { thought: 'next', thoughtNumber: 1, totalThoughts: 1, nextThoughtNeeded: false }
const users = Array.from({ length: 100 }, (_, at) => `user${at}`)
const keyOf = (name: string) => `the-key-of-${name}-0123456789`

const changes = {
  fallback: ['other'],
  allow: { tools: ['sequential*'] },
  deny: { tools: ['other'] },
  capabilities: ['tools'],
  enforceCapabilities: true,
  pinning: 'withhold',
  groups: ['team'],
  placement: { idleMs: 3_600_000 },
  healthCheck: { method: 'list', timeoutMs: 60_000 },
  priority: 5,
  timeoutMs: 120_000,
  timeoutMaxMs: 240_000,
  startTimeoutMs: 120_000,
  lostState: 'notify',
  affinity: 'principal',
  isolatedMax: 200,
  concurrencyMax: 50,
  queueMax: 50,
  messageBytesMax: 65_536,
  rateLimit: { requests: 1000, per: 'principal' },
  whenUnavailable: 'hide',
  domains: ['thinking'],
  metadata: { owner: 'platform' },
  tools: { [tool]: { timeoutMs: 100_000 } },
  rollout: { healthyMs: 300 },
  loadBalancing: { strategy: 'least_connections' },
  circuitBreaker: { failureThreshold: 9 },
  retry: { maxAttempts: 2 },
  package: { installHosts: ['localhost'], timeoutMs: 600_000 },
}

it('has a change for every key that needs no new process', () => {
  const live = Object.entries(serverKeys).flatMap(([key, rule]) => (rule.needsNewProcess ? [] : key))
  expect(Object.keys(changes)).toEqual(expect.arrayContaining(live))
})

it("keeps 100 users' state through each of them, and counts them before a change that does not", async () => {
  const registry = await LocalRegistry.start()
  onTestFinished(() => registry.stop())
  publish(registry, packageName, '')
  const apiKeys = ['admin', ...users].map((name) => ({
    name,
    key: keyOf(name),
    roles: [name === 'admin' ? name : 'client'],
  }))
  const cluster = await startLocalCluster({
    nodes: 3,
    env: { npm_config_registry: registry.url },
    config: { auth: { apiKeys }, registry: { allowCommands: 'sandboxed' }, node: { processMemory: '8GiB' } },
  })
  onTestFinished(async () => {
    await cluster.stop()
  }, 120_000)

  const send = async (user: string, route: string, input?: object, at = 0) => {
    const [method, path] = route.split(' ')
    const headers = { authorization: `Bearer ${keyOf(user)}`, 'content-type': 'application/json' }
    const url = `${cluster.nodes[at % 3].url}/v1${path}`
    const response = await fetch(url, { method, headers, body: input && JSON.stringify(input) })
    const text = await response.text()
    if (!response.ok) throw new Error(`${route}: ${text}`)
    return JSON.parse(text)
  }
  const shownWhen = (condition: (server) => boolean) =>
    waitFor(
      String(condition),
      () => send('admin', 'GET /servers/s').then((each) => condition(each) && each),
      300_000,
      250,
    )
  let round = 0
  /** Each round reaches a user through another node. */
  const countAll = async () => {
    round += 1
    const counts = await pLimit(8).map(users, async (user, at) => {
      const { result } = await send(user, `POST /tools/s__${tool}/call`, { arguments: thought }, at + round)
      return result.structuredContent.thoughtHistoryLength
    })
    return [...new Set(counts)]
  }

  for (const { url } of cluster.nodes) await waitFor(url, async () => (await fetch(`${url}/readyz`)).ok, 120_000)
  const launch = { command: 'npx', args: ['-y', packageName], package: true, sandbox: true }
  const perUser = { isolation: 'principal', placement: { users: 'spread' } }
  await send('admin', 'POST /servers', { name: 's', ...launch, ...perUser })
  await shownWhen(({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
  expect(await countAll()).toEqual([1])
  const processes = cluster.nodes
    .flatMap(({ pid }) => descendantsOf(pid))
    .filter(({ pid }) => /^[^\0]*node\0[^\0]*sequential-thinking/.test(readFileSync(`/proc/${pid}/cmdline`, 'utf8')))

  for (const [key, value] of Object.entries(changes)) {
    const { plan } = await send('admin', 'PATCH /servers/s?dryRun=true', { [key]: value })
    await send('admin', 'PATCH /servers/s', { [key]: value })
    const { rollout } = await shownWhen((server) => server.rollout.status !== 'running' && !server.updating)
    expect([key, plan.users, rollout.status, await countAll()]).toEqual([key, 0, 'complete', [round]])
  }
  // A node also runs a shared process until a user's own has taken its place.
  expect(processes.filter(isRunning).length).toBeGreaterThanOrEqual(users.length)

  const { plan, warnings } = await send('admin', 'PATCH /servers/s?dryRun=true', { env: { LEVEL: 'debug' } })
  expect([plan.users, warnings.join()]).toEqual([100, expect.stringContaining('gives 100 users a new process')])
}, 1_200_000)
