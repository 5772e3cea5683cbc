import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { callTool, replicasOf, UnreliableServers, untilHealthy } from '../../../scripts/lib/unreliable-servers.ts'
import { waitFor } from '../../wait.ts'
import { execCli } from '../built-cli.ts'
import { request } from '../http-json.ts'
import { connectClient } from '../mcp-client.ts'

// Real processes that freeze or exit, endpoints that fail over HTTP, and each way to send an idempotency key.
const servers = new UnreliableServers()
let cluster, n1, a, b, spare, pair
let events = ''
const until = (what, probe) => waitFor(what, probe, 40_000)

beforeAll(async () => {
  ;[a, b, spare] = await Promise.all([1, 2, 3].map(() => servers.http()))
  const healthCheck = { intervalMs: 200, timeoutMs: 500 }
  pair = await Promise.all([servers.http(), servers.http()])
  const tools = { read: { readOnly: true }, train: { resources: { gpu: 2, licences: 1, memory: '1GiB' } } }
  const definitions = {
    wide: { url: spare.url, tools },
    lone: { ...servers.stdio(), tools },
    busy: { ...servers.stdio(), healthCheck },
    own: { ...servers.stdio(), healthCheck, isolation: 'session' },
    sticky: { endpoints: pair.map(({ url }) => ({ url })), isolation: 'session' },
    tiered: {
      endpoints: [{ url: a.url, weight: 2 }, { url: b.url }, { url: spare.url, tier: 'secondary' }],
      healthCheck: { intervalMs: 100, method: 'http', path: '/health' },
      tools: { read: { readOnly: true } },
    },
    ...Object.fromEntries(
      ['refuse', 'ignore', 'exit'].map((how) => [how, { ...servers.stdio('--ping', how), healthCheck }]),
    ),
  }
  cluster = await startLocalCluster({
    nodes: 1,
    servers: definitions,
    config: { node: { capacity: { gpu: 2, licences: 5 } } },
  })
  n1 = cluster.node('n1')
  for (const name of Object.keys(definitions)) await untilHealthy(n1, name, 1)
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

const cli = async (...args) => (await execCli([...args, '--url', n1.url])).stdout
const untilStarted = (id) => until(`the execution of ${id}`, () => servers.executions(id).length === 1)
const healthEvents = (server) =>
  [...events.matchAll(new RegExp(`"server":"${server}","node":"n\\d","health":"(\\w+)"`, 'g'))].map((match) => match[1])
const endpointStates = async (field) => (await replicasOf(n1, 'tiered'))[0].endpoints.map((each) => each[field]).join()
const pidOf = async (client, name) => (await client.callTool({ name })).structuredContent.pid

describe.concurrent('health checks', () => {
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
    await until('its end', () => !n1.children().some((child) => child.pid === pid))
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
    for (const at of [0, 0, 0, 1, 1, 0]) expect(await pidOf(clients[at], 'sticky__write')).toBe(pair[at].pid)
    process.kill(pair[0].pid, 'SIGKILL')
    expect(await until('failover', () => pidOf(clients[0], 'sticky__write').catch(() => null))).toBe(pair[1].pid)
    await Promise.all(clients.map((client) => client.close()))
  })
})

it('shows the resources that a call holds', async () => {
  const training = callTool(n1, 'wide__train', { id: 'gpu', gate: 'gpu' })
  await untilStarted('gpu')
  expect(await cli('routing', 'usage')).toContain('gpu=2/2 licences=1/5 memory=1024MiB')
  servers.openGate('gpu')
  await training
})

describe('retries', () => {
  it('repeat an unknown outcome only for a marked tool, waiting for the restart of its server', async () => {
    expect((await callTool(n1, 'lone__write', { id: 'unmarked', fail: 'exit', once: true })).status).toBe(504)
    const client = await connectClient(n1.mcpUrl)
    await client.callTool({ name: 'lone__read' })
    const result = await client.callTool({ name: 'lone__read', arguments: { id: 'marked', fail: 'exit', once: true } })
    await client.close()
    expect(result.isError).toBe(false)
    expect([servers.executions('unmarked').length, servers.executions('marked').length]).toEqual([1, 2])
    expect(await cli('routing', 'show', 'lone')).toMatch(/n1\s+-\s+healthy\s+closed/)
  })
})

describe('idempotency keys', () => {
  it('run concurrent calls over HTTP, MCP and the CLI once', async () => {
    const input = { id: 'shared', ms: 300 }
    const client = await connectClient(n1.mcpUrl)
    const init = {
      method: 'POST',
      headers: { 'idempotency-key': 'k' },
      body: '{"arguments": {"ms": 300, "id": "shared"}}',
    }
    const answers = await Promise.all([
      callTool(n1, 'wide__write', input, { idempotencyKey: 'k' }),
      client
        .callTool({ name: 'wide__write', arguments: input, _meta: { 'quorate/idempotencyKey': 'k' } })
        .then((result) => result.structuredContent),
      request(`${n1.url}/v1/tools/wide__write/call`, init).then(({ body }) => body.result.structuredContent),
      cli('tool', 'call', 'wide__write', '--args', JSON.stringify(input), '--idempotency-key', 'k').then(JSON.parse),
    ])
    expect([...new Set(answers.map(({ nonce }) => nonce))]).toEqual([expect.any(String)])
    for (const [tool, other] of [
      ['wide__write', { id: 'shared' }],
      ['wide__read', input],
    ])
      expect(await callTool(n1, tool, other, { idempotencyKey: 'k' })).toMatchObject({
        status: 400,
        error: { message: expect.stringContaining('already used') },
      })
    await expect(client.callTool({ name: 'wide__write', _meta: { 'quorate/idempotencyKey': 7 } })).rejects.toThrow(
      'must be a string',
    )
    expect(servers.executions('shared')).toHaveLength(1)
    await client.close()
  })

  it('finish a call whose client gave up, and answer its retry', async () => {
    const client = await connectClient(n1.mcpUrl)
    const params = {
      name: 'wide__write',
      arguments: { id: 'gave-up', gate: 'gave-up' },
      _meta: { 'quorate/idempotencyKey': 'gave-up' },
    }
    const abort = new AbortController()
    const first = client.callTool(params, undefined, { signal: abort.signal })
    await untilStarted('gave-up')
    abort.abort()
    await expect(first).rejects.toThrow('abort')
    const impatient = await callTool(n1, params.name, params.arguments, { idempotencyKey: 'gave-up', timeoutMs: 200 })
    expect(impatient.error.message).toContain('still running')
    servers.openGate('gave-up')
    expect((await client.callTool(params)).isError).toBe(false)
    expect(servers.executions('gave-up')).toHaveLength(1)
    await client.close()
  })
})
