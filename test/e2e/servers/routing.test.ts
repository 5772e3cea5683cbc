import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { callTool, replicasOf, UnreliableServers, untilHealthy } from '../../../scripts/lib/unreliable-servers.ts'
import { waitFor } from '../../wait.ts'
import { connectClient } from '../mcp-client.ts'

// Health checks of real processes, and endpoints that fail over HTTP. Calls enter through n1.
const servers = new UnreliableServers()
let cluster, n1, a, b, spare
let events = ''
const until = (what, probe) => waitFor(what, probe, 40_000)

beforeAll(async () => {
  ;[a, b, spare] = await Promise.all([1, 2, 3].map(() => servers.http()))
  const healthCheck = { intervalMs: 200, timeoutMs: 500 }
  const placement = { where: { node: 'n2' } }
  const pair = [{ url: a.url }, { url: b.url }]
  const definitions = {
    trio: { ...servers.stdio(), tools: { read: { readOnly: true, timeoutMs: 1500 } }, healthCheck },
    busy: { ...servers.stdio(), healthCheck, placement },
    own: { ...servers.stdio(), healthCheck, placement, isolation: 'session' },
    sticky: { endpoints: pair, placement, isolation: 'session' },
    tiered: {
      endpoints: [{ url: a.url, weight: 2 }, { url: b.url }, { url: spare.url, tier: 'secondary' }],
      healthCheck: { intervalMs: 100, method: 'http', path: '/health' },
      tools: { read: { readOnly: true } },
      placement,
    },
    ...Object.fromEntries(
      ['refuse', 'ignore', 'exit'].map((how) => [how, { ...servers.stdio('--ping', how), healthCheck, placement }]),
    ),
  }
  cluster = await startLocalCluster({ nodes: 3, servers: definitions })
  n1 = cluster.node('n1')
  for (const [name, definition] of Object.entries(definitions))
    await untilHealthy(n1, name, 'placement' in definition ? 1 : 3)
  const { body } = await fetch(`${n1.url}/v1/events`)
  body
    .pipeTo(new WritableStream({ write: (chunk) => void (events += Buffer.from(chunk).toString()) }))
    .catch(() => undefined)
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  servers.stop()
})

/** Counts calls by the pid that answered, or by the HTTP status of their failure. */
async function shares(tool, count, { clients = 1, input = {}, options = {} } = {}) {
  const counts = {}
  let left = count
  const client = async () => {
    while (left-- > 0) {
      const { pid, status } = await callTool(n1, tool, input, options)
      const key = pid ?? `status ${status}`
      counts[key] = (counts[key] ?? 0) + 1
    }
  }
  await Promise.all(Array.from({ length: clients }, client))
  return counts
}

const healthEvents = (server) =>
  [...events.matchAll(new RegExp(`"server":"${server}","node":"n\\d","health":"(\\w+)"`, 'g'))].map((match) => match[1])
const endpointStates = async (field) => (await replicasOf(n1, 'tiered'))[0].endpoints.map((each) => each[field]).join()
const pidOf = async (client, name) => (await client.callTool({ name })).structuredContent.pid

describe.concurrent('health checks', () => {
  it('take a frozen replica out of rotation and restart it', async () => {
    const { pid } = await callTool(n1, 'trio__read')
    process.kill(pid, 'SIGSTOP')
    const during = await Promise.all([1, 2, 3].map(() => callTool(n1, 'trio__read')))
    expect(during.map(({ status }) => status)).toEqual([200, 200, 200])
    await until('the event', () => healthEvents('trio').includes('unhealthy'))
    expect(Object.keys(await shares('trio__write', 12)).join()).not.toContain('status')
    await until('the restart', () => healthEvents('trio').join().includes('disconnected,healthy'))
    expect(() => process.kill(pid, 0)).toThrow('ESRCH')
    await untilHealthy(n1, 'trio', 3)
  })

  it('spare a server that a call blocks, and keep its only replica in use', async () => {
    const long = callTool(n1, 'busy__write', { blockMs: 4000 })
    await until('failed checks', () => healthEvents('busy').includes('unhealthy'))
    const queued = await callTool(n1, 'busy__write')
    expect(await long).toMatchObject({ status: 200, pid: queued.pid })
    await untilHealthy(n1, 'busy', 1)
    expect(healthEvents('busy')).not.toContain('disconnected')
  })

  it.each(['refuse', 'ignore', 'exit'])('keep a server whose reaction to ping is to %s', async (name) => {
    await until('ten checks of one process', async () => (await callTool(n1, `${name}__write`)).checks > 10)
    await untilHealthy(n1, name, 1)
    expect(await replicasOf(n1, name)).toMatchObject([{ health: 'healthy', breaker: 'closed' }])
  })

  it('replace a frozen per-session process', async () => {
    const client = await connectClient(n1.mcpUrl)
    const pid = await pidOf(client, 'own__write')
    process.kill(pid, 'SIGSTOP')
    await until(
      'its end',
      () =>
        !cluster
          .node('n2')
          .children()
          .some((child) => child.pid === pid),
    )
    await expect(pidOf(client, 'own__write')).rejects.toMatchObject({ code: -31003 })
    expect(await pidOf(client, 'own__write')).not.toBe(pid)
    await client.close()
  })
})

describe('balancing', () => {
  it('retries on other endpoints and opens only the breakers of those that fail', async () => {
    for (const { pid } of [a, b]) servers.override(pid, { status: 500 })
    expect(await shares('tiered__read', 12, { clients: 6 })).toEqual({ [spare.pid]: 12 })
    for (const { pid } of [a, b]) servers.override(pid, {})
    expect(await endpointStates('breaker')).toBe('open,open,closed')
  })

  it('keeps a session on its endpoint until that endpoint is gone', async () => {
    const clients = [await connectClient(n1.mcpUrl), await connectClient(n1.mcpUrl)]
    for (const at of [0, 0, 0, 1, 1, 0]) expect(await pidOf(clients[at], 'sticky__write')).toBe([a, b][at].pid)
    process.kill(a.pid, 'SIGKILL')
    expect(await until('failover', () => pidOf(clients[0], 'sticky__write').catch(() => null))).toBe(b.pid)
    await Promise.all(clients.map((client) => client.close()))
  })
})
