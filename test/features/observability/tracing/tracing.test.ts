import { Metrics } from '../../../../src/std/metrics.ts'
import { expect, it, onTestFinished } from 'vitest'
import { tracingSection } from '../../../../src/config/sections/tracing.ts'
import { traceAttempts, traceCalls } from '../../../../src/features/observability/tracing/call-spans.ts'
import { startOtlp } from '../../../../src/features/observability/tracing/otlp.ts'
import { RunSpans } from '../../../../src/features/observability/tracing/run-spans.ts'
import { Tracer } from '../../../../src/features/observability/tracing/tracer.ts'
import { withTraceFromMeta } from '../../../../src/mcp/protocol/trace-meta.ts'
import { isSampled, newTraceparent, parseTraceparent, parseTracestate, traceIdOf } from '../../../../src/model/trace.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { startReceiver } from '../../../e2e/post-receiver.ts'

const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`
const portsOf = (enabled, exportSpan = null) => ({
  tracer: new Tracer({ enabled, samplePercent: 100 }, exportSpan),
  clock: realClock,
  log: silentLog,
})

async function paramsSent(ports, call) {
  const execute = traceAttempts(ports)(({ params }) => Promise.resolve({ kind: 'result', result: params }))
  return (await execute({ method: 'tools/call', origin: null, context: { traceparent }, ...call })).result
}

it('accepts later versions of traceparent and ignores invalid values', () => {
  expect(parseTraceparent(`01${traceparent.slice(2)}-more`)).toBe(traceparent)
  const invalid = [
    7,
    '',
    `${traceparent}-more`,
    `${traceparent}\n`,
    `ff${traceparent.slice(2)}`,
    traceparent.replaceAll('a', '0'),
  ]
  expect(invalid.filter((value) => parseTraceparent(value) !== undefined)).toEqual([])
})

it.each([0, 10, 100])('samples %d of 100 new traces', (percent) => {
  const traces = Array.from({ length: 100 }, (_, id) => newTraceparent(id.toString(16).padStart(32, '0'), percent))
  expect(traces.filter(isSampled)).toHaveLength(percent)
})

it("changes an MCP client's params only when tracing is on, and then only the traceparent", async () => {
  const params = '{ "n":1.0e2,"_meta":{"é":1}}'
  const traced = `{ "n":1.0e2,"_meta":{"é":1,"traceparent":"${traceparent}"}}`
  for (const from of [{ origin: {} }, { client: {} }]) {
    expect(await paramsSent(portsOf(false), { params, ...from })).toBe(params)
    expect(await paramsSent(portsOf(true), { params, ...from })).toBe(traced)
  }
  expect(await paramsSent(portsOf(false), { params })).toBe(traced)
  expect(await paramsSent(portsOf(true), { params: '{"_meta":null}' })).toBe('{"_meta":null}')
})

it('sends no made-up parent to a server while tracing is off', async () => {
  const call = { params: '{}', context: { traceparent: newTraceparent('a'.repeat(32), 100) } }
  expect(await paramsSent(portsOf(false), call)).toBe('{}')
  expect(await paramsSent(portsOf(true), call)).toContain('traceparent')
})

it('passes on tracestate only with the traceparent that it came with', async () => {
  const context = { traceparent, tracestate: 'a=1' }
  expect(JSON.parse(await paramsSent(portsOf(false), { params: '{}', context }))).toEqual({ _meta: context })
  expect(withTraceFromMeta(context, JSON.stringify({ _meta: { traceparent } }))).toEqual({ traceparent })
  const spec = { id: '01900000-0000-7000-8000-000000000001', context }
  const spans = new RunSpans(portsOf(false))
  expect([spec, { ...spec, scheduledAt: 1 }].map((each) => spans.contextOf(each).tracestate)).toEqual([
    'a=1',
    undefined,
  ])
  expect([`a=1,b=${'x'.repeat(600)}`, 'x'.repeat(600), '', 'é=1'].map(parseTracestate)).toEqual([
    'a=1',
    undefined,
    undefined,
    undefined,
  ])
})

it('describes calls by the semantic conventions, and keeps its own error code beside them', async () => {
  const spansOf = async (outcome, method = 'tools/call', params = '{"name":"t"}') => {
    const spans = []
    const ports = portsOf(true, (span) => spans.push(span))
    await traceCalls(ports)(traceAttempts(ports)(() => Promise.resolve(outcome)))({ method, params, origin: null })
    return spans.map(({ errorType, attributes }) => ({ errorType, ...attributes }))
  }
  expect((await spansOf({ kind: 'result', result: '{"isError":true}' }))[1]).toMatchObject({
    errorType: 'tool_error',
    'quorate.error.code': 'tool-error',
    'gen_ai.operation.name': 'execute_tool',
    'gen_ai.tool.name': 't',
  })
  expect(await spansOf({ kind: 'error', error: '{"code":-32603}' })).toMatchObject([
    { errorType: '-32603' },
    { errorType: '-32603' },
  ])
  const missing = { kind: 'error', error: '{"code":-32002}' }
  expect(await spansOf(missing, 'resources/read', '{"uri":"db://u:pw@host/a?sig=1"}')).toMatchObject([
    { errorType: '-32002', 'gen_ai.operation.name': undefined, 'mcp.resource.uri': 'db://[redacted]@host/a' },
    { errorType: null, 'rpc.status_code': '-32002', 'quorate.error.code': 'server-error' },
  ])
})

it.each([
  ['/otlp', '/otlp/v1/traces'],
  ['/otlp/', '/otlp/v1/traces'],
  ['/v2/trace/otlp', '/v2/trace/otlp'],
])('exports with the URL path %s to a collector at %s', async (given, served) => {
  const collector = await startReceiver(served)
  onTestFinished(collector.stop)
  const config = tracingSection.parse({ otlp: { url: collector.url + given } })
  const otlp = startOtlp({ config, cluster: 'c', node: 'n1', version: '1', metrics: new Metrics(), log: silentLog })
  await paramsSent(portsOf(true, otlp.exportSpan), { params: '{}' })
  await otlp.stop()
  expect(collector.posts).toMatchObject([{ path: served }])
})

it('gives a step the same span under any owner, and a scheduled run its own trace', () => {
  const spec = { id: '01900000-0000-7000-8000-000000000001', context: { traceparent } }
  const [first, second] = [1, 2].map(() => new RunSpans(portsOf(true, () => undefined)))
  expect(first.contextOf(spec, 'a')).toEqual(second.contextOf(spec, 'a'))
  expect(first.contextOf(spec, 'a')).not.toEqual(first.contextOf(spec, 'b'))
  expect(traceIdOf(first.contextOf({ ...spec, scheduledAt: 1 }))).toBe('01900000000070008000000000000001')
})

it('exports sampled spans as protobuf, without arguments, before it stops', async () => {
  const collector = await startReceiver()
  onTestFinished(collector.stop)
  const config = tracingSection.parse({ otlp: { url: collector.url, headers: { 'x-tenant': 'one' } } })
  const otlp = startOtlp({ config, cluster: 'c', node: 'n1', version: '1', metrics: new Metrics(), log: silentLog })
  const ports = portsOf(true, otlp.exportSpan)
  await paramsSent(ports, { params: '{"name":"shown","arguments":{"text":"hidden"}}' })
  await paramsSent(ports, { params: '{"name":"hidden"}', context: { traceparent: traceparent.replace(/01$/, '00') } })
  await otlp.stop()
  expect(collector.posts).toMatchObject([
    { path: '/v1/traces', headers: { 'content-type': 'application/x-protobuf', 'x-tenant': 'one' } },
  ])
  expect(String(collector.posts[0].body)).toContain('tools/call shown')
  expect(String(collector.posts[0].body)).not.toContain('hidden')
})
