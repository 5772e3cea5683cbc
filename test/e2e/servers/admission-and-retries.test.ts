import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { callTool, UnreliableServers, untilHealthy } from '../../../scripts/lib/unreliable-servers.ts'
import { waitFor } from '../../wait.ts'
import { getJson, request } from '../http-json.ts'
import { connectClient } from '../mcp-client.ts'
import { execCli } from '../built-cli.ts'

const servers = new UnreliableServers()
let cluster, n1, n2, n3

beforeAll(async () => {
  const { url } = await servers.http()
  const placement = { where: { node: 'n2' } }
  const tools = {
    read: { readOnly: true },
    train: { resources: { gpu: 2, licences: 1, memory: '1GiB' } },
  }
  const definitions = {
    wide: { url, tools },
    lone: { ...servers.stdio(), tools, placement },
  }
  cluster = await startLocalCluster({
    nodes: 3,
    servers: definitions,
    config: { node: { capacity: { gpu: 2, licences: 5 } } },
  })
  ;[n1, n2, n3] = cluster.nodes
  for (const node of cluster.nodes)
    for (const name of Object.keys(definitions)) await untilHealthy(node, name, name === 'wide' ? 3 : 1)
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  servers.stop()
})

const cli = async (...args) => (await execCli([...args, '--url', n1.url])).stdout
const usage = async () => (await getJson(`${n1.url}/v1/routing/usage`)).nodes
const untilQueued = (count) =>
  waitFor(`${count} queued calls`, async () => (await usage()).reduce((sum, { queued }) => sum + queued, 0) === count)
const untilStarted = (id, count = 1) =>
  waitFor(`${count} executions of ${id}`, () => servers.executions(id).length === count)

describe('admission', () => {
  it('finds the nodes with free resources, and frees them after failed calls', async () => {
    const calls = [n1, n2, n3, n1].map((node) =>
      callTool(node, 'wide__train', { id: 'gpu', gate: 'gpu', fail: 'invalid' }),
    )
    await untilStarted('gpu', 3)
    await untilQueued(1)
    expect((await cli('routing', 'usage')).match(/gpu=2\/2 licences=1\/5 memory=1024MiB/g)).toHaveLength(3)
    expect((await callTool(n1, 'wide__write')).status).toBe(200)
    servers.openGate('gpu')
    await Promise.all(calls)
    expect(servers.executions('gpu')).toHaveLength(4)
    expect((await usage()).map(({ inUse }) => inUse)).toEqual([{}, {}, {}])
  })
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
    expect(await cli('routing', 'show', 'lone')).toMatch(/n2\s+-\s+healthy\s+closed/)
  })
})

describe('idempotency keys', () => {
  it('run concurrent calls over HTTP, MCP and the CLI once', async () => {
    const input = { id: 'shared', ms: 300 }
    const client = await connectClient(n2.mcpUrl)
    const init = {
      method: 'POST',
      headers: { 'idempotency-key': 'k' },
      body: '{"arguments": {"ms": 300, "id": "shared"}}',
    }
    const answers = await Promise.all([
      ...[n1, n2, n3, n1, n2, n3].map((node) => callTool(node, 'wide__write', input, { idempotencyKey: 'k' })),
      client
        .callTool({ name: 'wide__write', arguments: input, _meta: { 'quorate/idempotencyKey': 'k' } })
        .then((result) => result.structuredContent),
      request(`${n3.url}/v1/tools/wide__write/call`, init).then(({ body }) => body.result.structuredContent),
      cli('tool', 'call', 'wide__write', '--args', JSON.stringify(input), '--idempotency-key', 'k').then(JSON.parse),
    ])
    expect([...new Set(answers.map(({ nonce }) => nonce))]).toEqual([expect.any(String)])
    for (const [tool, other] of [
      ['wide__write', { id: 'shared' }],
      ['wide__read', input],
    ])
      expect(await callTool(n3, tool, other, { idempotencyKey: 'k' })).toMatchObject({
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
    const impatient = await callTool(n2, params.name, params.arguments, { idempotencyKey: 'gave-up', timeoutMs: 200 })
    expect(impatient.error.message).toContain('still running')
    servers.openGate('gave-up')
    expect((await client.callTool(params)).isError).toBe(false)
    expect(servers.executions('gave-up')).toHaveLength(1)
    await client.close()
  })
})
