import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { untilHealthy } from '../../../scripts/lib/unreliable-servers.ts'
import { waitFor } from '../../wait.ts'
import { getJson, request } from '../http-json.ts'
import { fixture } from '../mcp-client.ts'
import { startReceiver } from '../post-receiver.ts'
import { execCli } from '../built-cli.ts'

// Two nodes, so that losing n1 loses the quorum, the server and the webhook's sender at once.
let cluster, n1, n2, hook

beforeAll(async () => {
  hook = await startReceiver()
  const rules = {
    no_quorum: { forMs: 200 },
    node_down: { forMs: 200 },
    server_down: { forMs: 200 },
    resource_exhaustion: { forMs: 0 },
    high_latency: { forMs: 0, thresholdMs: 100, callsMin: 2, windowMs: 2000 },
    run_stuck: { thresholdMs: 300 },
  }
  const webhook = { url: `${hook.url}/hook`, headers: { Authorization: 'Bearer open' } }
  cluster = await startLocalCluster({
    nodes: 2,
    servers: {
      echo: { command: process.execPath, args: [fixture('meta-echo')], placement: { where: { node: 'n1' } } },
    },
    config: { node: { capacity: { gpu: 2 } }, alerts: { intervalMs: 100, resolveAfterMs: 200, rules, webhook } },
  })
  ;[n1, n2] = cluster.nodes
  for (const node of cluster.nodes) await untilHealthy(node, 'echo', 1)
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  hook.stop()
})

const send = (node, route, body, method = 'POST') => request(node.url + route, { method, body: JSON.stringify(body) })
const history = (node, query) => getJson(`${node.url}/v1/history?${query}`)
const peaks = async (node, query) => (await history(node, query)).series.map(({ values }) => Math.max(...values))
const cli = async (node, ...args) => (await execCli([...args, '--url', node.url])).stdout
const notified = (wanted) =>
  waitFor(JSON.stringify(wanted), () =>
    hook.posts
      .map(({ body }) => JSON.parse(body))
      .find((post) => Object.keys(wanted).every((key) => post[key] === wanted[key])),
  )

it.each([
  ['metric=speed', 'latency_p95'],
  ['from=soon', 'expected an age'],
  ['from=1h&to=2h', 'must be earlier'],
  ['metric=disk_free&by=server', 'not recorded per server'],
  ['node=n9', 'not a member'],
])('explains the invalid query %s', async (query, message) => {
  expect((await request(`${n1.url}/v1/history?${query}`)).body).toMatchObject({
    error: { message: expect.stringContaining(message) },
  })
})

it('records history and alerts through a webhook outage, a lost quorum and a restart', async () => {
  // Records calls, and reports the latency that another node saw.
  await send(n1, '/v1/tools/echo__meta/call', { arguments: { fail: true } })
  await Promise.all([1, 2, 3].map(() => send(n2, '/v1/tools/echo__meta/call', { arguments: { ms: 200 } })))
  await notified({ rule: 'high_latency', subject: 'echo', state: 'firing', node: 'n1' })
  expect(hook.posts[0]).toMatchObject({ path: '/hook', headers: { authorization: 'Bearer open' } })
  await waitFor('the slow calls', async () => (await peaks(n1, 'metric=latency_p95&server=echo'))[0] > 170)
  expect(await peaks(n2, 'metric=error_rate&by=node')).toEqual([1, 0])
  expect(await cli(n2, 'history', 'show', 'resource_capacity', '--from', '30d')).toMatch(
    /Z\tresource_capacity\t-\tgpu\t4\n$/,
  )
  if (process.platform === 'linux')
    await waitFor("the server's memory", async () => (await peaks(n2, 'metric=memory&server=echo'))[0] > 1e6)

  // Reports a stuck run and the resource that it holds, through a webhook outage.
  hook.status = 503
  await expect(cli(n1, 'alert', 'test')).rejects.toThrow('the alert webhook failed (HTTP 503)')
  const steps = { hang: { tool: 'echo__meta', arguments: { ms: 600_000 }, resources: { gpu: 2 }, idempotent: true } }
  await send(n1, '/v1/workflows/hang', { name: 'hang', steps }, 'PUT')
  const run = String((await send(n1, '/v1/workflows/hang/runs', {})).body['id'])
  await waitFor('the warning', async () => JSON.stringify(await getJson(`${n1.url}/v1/status`)).includes('HTTP 503'))
  hook.status = 200
  const firing = [await notified({ rule: 'run_stuck', subject: run }), await notified({ subject: 'n1/gpu' })]
  await waitFor('the GPUs in history', async () => (await peaks(n2, 'metric=resource_used'))[0] === 2)
  expect(await cli(n2, 'alert', 'list')).toContain('resource_exhaustion\tn1/gpu\tfiring')
  await send(n1, `/v1/runs/${run}/cancel`, {})
  for (const { dedupKey } of firing) await notified({ dedupKey, state: 'resolved' })

  // Alerts and serves history without a quorum, and keeps both across a restart.
  hook.posts.length = 0
  await n1.kill('SIGKILL')
  const rules = ['no_quorum', 'node_down', 'server_down']
  for (const rule of rules) await notified({ rule, state: 'firing', node: 'n2' })
  expect(await cli(n2, 'status')).toContain('alert\tnode_down n1: node n1 is unreachable')
  expect(await history(n2, '')).toMatchObject({ unreachable: ['n1'] })

  hook.status = 503
  await n1.restart()
  await waitFor('the recovery', async () => !JSON.stringify(await getJson(`${n2.url}/v1/alerts`)).includes('critical'))
  await n2.kill('SIGTERM')
  hook.posts.length = 0
  hook.status = 200
  await n2.restart()
  for (const rule of rules) await notified({ rule, state: 'resolved', node: 'n2' })
  await untilHealthy(n2, 'echo', 1)
  expect((await peaks(n2, 'metric=latency_p95&node=n2&from=7d'))[0]).toBeGreaterThan(170)
})
