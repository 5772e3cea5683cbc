import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { untilHealthy } from '../../../scripts/lib/unreliable-servers.ts'
import { waitFor } from '../../wait.ts'
import { getJson, request } from '../http-json.ts'
import { connectClient, fixture } from '../mcp-client.ts'
import { startReceiver } from '../post-receiver.ts'

// Calls enter through n1 and run on n2.
let cluster, n1, collector, client

beforeAll(async () => {
  collector = await startReceiver()
  const echo = { command: process.execPath, args: [fixture('meta-echo')], placement: { where: { node: 'n2' } } }
  const hasty = { ...echo, tools: { meta: { timeoutMs: 100 } } }
  const tracing = { otlp: { url: collector.url, protocol: 'http/json' } }
  cluster = await startLocalCluster({
    nodes: 2,
    servers: { echo, hasty },
    config: { tracing, audit: { enabled: true } },
  })
  n1 = cluster.node('n1')
  for (const name of ['echo', 'hasty']) await untilHealthy(n1, name, 1)
  client = await connectClient(n1.mcpUrl)
}, 120_000)

afterAll(async () => {
  await client?.close()
  await cluster?.stop()
  collector.stop()
})

const callerSpan = 'c'.repeat(16)
const parentIn = (traceId) => `00-${traceId}-${callerSpan}-01`

/** The exported ancestors of the span that a server was given, outermost first. */
function ancestry(traceparent, root?) {
  const [, traceId, spanId] = traceparent.split('-')
  return waitFor('a connected trace', () => {
    const spans = collector.posts
      .flatMap(({ body }) => JSON.parse(body).resourceSpans)
      .flatMap(({ resource, scopeSpans }) => {
        const node = resource.attributes.find(({ key }) => key === 'service.instance.id').value.stringValue
        return scopeSpans[0].spans.map((span) => ({ ...span, node }))
      })
    const chain = []
    for (let id = spanId; id !== root; id = chain[0].parentSpanId) {
      chain.unshift(spans.find((span) => span.traceId === traceId && span.spanId === id))
      if (chain[0] === undefined) return null
    }
    return chain
  })
}

it("continues a client's trace through both nodes to the server, or starts one", async () => {
  const traced = await client.callTool({
    name: 'echo__meta',
    _meta: { traceparent: parentIn('a'.repeat(32)), tracestate: 'x=1' },
  })
  const untraced = await client.callTool({ name: 'echo__meta', arguments: { fail: true } })
  expect(traced.structuredContent).toEqual({ traceparent: expect.stringContaining('a'.repeat(32)), tracestate: 'x=1' })
  expect(await ancestry(traced.structuredContent.traceparent, callerSpan)).toMatchObject([
    { node: 'n1', name: 'tools/call meta' },
    { node: 'n2', name: 'tools/call meta' },
  ])
  expect(await ancestry(untraced.structuredContent.traceparent)).toMatchObject([
    { status: { code: 2 } },
    { status: { code: 2 } },
  ])
})

it('gives an error, both logs and the audit record one trace id', async () => {
  const traceId = 'b'.repeat(32)
  const traceparent = parentIn(traceId)
  const call = client.callTool({ name: 'hasty__meta', arguments: { ms: 600_000 }, _meta: { traceparent } })
  await expect(call).rejects.toMatchObject({ data: { traceId } })
  for (const { id, logFile } of cluster.nodes)
    await waitFor(`the log of ${id}`, () => readFileSync(logFile, 'utf8').includes(traceId))
  await waitFor('the audit record', async () =>
    JSON.stringify(await getJson(`${n1.url}/v1/audit?traceId=${traceId}`)).includes('hasty'),
  )
  for (const route of ['/v1/kv/missing', '/v1/servers/missing'])
    expect((await request(n1.url + route, { headers: { traceparent } })).body).toMatchObject({ error: { traceId } })
  expect((await request(`${n1.url}/v1/kv/traced`, { method: 'PUT', body: '1' })).status).toBeLessThan(300)
})

it('follows a run through a child run to its server', async () => {
  const define = (name, step, meta) =>
    request(`${n1.url}/v1/workflows/${name}`, {
      method: 'PUT',
      body: JSON.stringify({ name, steps: { only: step }, outputs: { meta } }),
    })
  await define('inner', { tool: 'echo__meta' }, '${{ steps.only.output }}')
  await define('outer', { workflow: 'inner' }, '${{ steps.only.output.meta }}')
  const headers = { traceparent: parentIn('d'.repeat(32)), tracestate: 'vendor=1' }
  const run = (await request(`${n1.url}/v1/workflows/outer/runs?wait=true`, { method: 'POST', headers })).body
  expect(run).toMatchObject({
    status: 'succeeded',
    traceId: 'd'.repeat(32),
    outputs: { meta: { tracestate: 'vendor=1' } },
  })
  const names = (await ancestry(run.outputs.meta.traceparent, callerSpan)).map(({ name }) => name)
  expect(names).toEqual(['workflow.run', 'run outer', 'run inner', 'step only', 'tools/call meta', 'tools/call meta'])
})

it('serves calls while the collector fails, and says so', async () => {
  collector.status = 401
  onTestFinished(() => void (collector.status = 200))
  expect(await client.callTool({ name: 'echo__meta' })).toMatchObject({ isError: false })
  await waitFor('the warning', () => readFileSync(n1.logFile, 'utf8').includes('trace-export-failed'))
})
