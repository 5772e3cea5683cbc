/**
 * Exports spans through the OpenTelemetry SDK. It registers nothing globally, so an embedding program keeps its own
 * setup.
 */
import { ROOT_CONTEXT, SpanKind, SpanStatusCode, trace, TraceFlags } from '@opentelemetry/api'
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http'
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto'
import { resourceFromAttributes } from '@opentelemetry/resources'
import { BatchSpanProcessor, TracerProvider, type SpanExporter } from '@opentelemetry/sdk-trace'
import type { Metrics } from '../../../std/metrics.ts'
import type { TracingConfig } from '../../../config/sections/tracing.ts'
import { noSpanId, spanIdOf, traceIdOf } from '../../../model/trace.ts'
import type { Log } from '../../../std/log/log.ts'
import { collectorAgent } from './collector-agent.ts'
import type { Span } from './tracer.ts'
import { describeError } from '../../../model/operating-error.ts'
import { secretsInRequest } from '../../../model/secrets.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import { proxyAdvice, proxyAdviceForStatus } from '../../../net/http-client/proxy-advice.ts'

export function startOtlp(options: OtlpOptions): { exportSpan: (span: Span) => void; stop: () => Promise<void> } {
  const { config, cluster, node, version } = options
  // A span's ids have already gone to servers and peers, so the SDK is handed them instead of generating its own.
  const ids = { traceId: '', spanId: '' }
  const provider = new TracerProvider({
    resource: resourceFromAttributes({
      'service.name': config.serviceName,
      'service.version': version,
      'service.instance.id': node,
      'quorate.cluster': cluster,
    }),
    idGenerator: { generateTraceId: () => ids.traceId, generateSpanId: () => ids.spanId },
    spanProcessors: [
      new BatchSpanProcessor({ exporter: makeExporter(options), maxQueueSize: 16_384, scheduledDelayMillis: 1000 }),
    ],
  })
  const tracer = provider.getTracer('quorate', version)
  return {
    exportSpan({ name, kind, traceparent, parent, startedAt, durationMs, errorType, attributes }) {
      ids.traceId = traceIdOf({ traceparent }) ?? ''
      ids.spanId = spanIdOf(traceparent)
      const parentSpan = { traceId: ids.traceId, spanId: spanIdOf(parent), traceFlags: TraceFlags.SAMPLED }
      const context = parentSpan.spanId === noSpanId ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, parentSpan)
      const span = tracer.startSpan(name, { kind: kinds[kind], startTime: startedAt, attributes }, context)
      if (errorType !== null) span.setAttribute('error.type', errorType).setStatus({ code: SpanStatusCode.ERROR })
      span.end(startedAt + Math.max(0, durationMs))
    },
    // The exporter logs its failures.
    stop: () => provider.shutdown().catch(() => undefined),
  }
}

export type OtlpOptions = {
  readonly config: TracingConfig
  readonly cluster: string
  readonly node: string
  readonly version: string
  readonly metrics: Metrics
  readonly log: Log
}

const kinds = { server: SpanKind.SERVER, client: SpanKind.CLIENT, internal: SpanKind.INTERNAL }
/** It also bounds how long an unreachable collector delays a shutdown. */
const timeoutMillis = 3000

const tracesPath = '/v1/traces'
const notFoundAdvice = `check the path of tracing.otlp.url; the collector has nothing at ${tracesPath} below it`

const isNotFound = (error: Error | undefined): boolean => error !== undefined && 'code' in error && error.code === 404

/**
 * A URL with a path may be complete or a base, such as `/otlp`. After a 404 the other reading is tried, and kept if it
 * works.
 */
function toTracesPath(given: URL, exporterTo: (url: string) => SpanExporter): SpanExporter {
  const below = new URL(given)
  below.pathname = given.pathname.replace(/\/$/, '') + tracesPath
  if (given.pathname === '/') return exporterTo(below.href)
  if (given.pathname.endsWith(tracesPath)) return exporterTo(given.href)
  const both = [exporterTo(given.href), exporterTo(below.href)] as const
  let order: readonly [SpanExporter, SpanExporter] = both
  return {
    export(spans, done) {
      const [first, second] = order
      first.export(spans, (result) => {
        if (!isNotFound(result.error)) return done(result)
        second.export(spans, (retried) => {
          if (retried.error === undefined) order = [second, first]
          done(retried)
        })
      })
    },
    shutdown: async () => {
      await Promise.all(both.map((exporter) => exporter.shutdown()))
    },
  }
}

function makeExporter({ config: { otlp }, metrics, log }: OtlpOptions): SpanExporter {
  const Exporter = otlp.protocol === 'http/json' ? JsonExporter : ProtobufExporter
  const exporter = toTracesPath(
    new URL(otlp.url ?? ''),
    (url) => new Exporter({ url, headers: otlp.headers, timeoutMillis, ...collectorAgent(url, process.env) }),
  )
  const counter = metrics.eventCounter(
    'quorate_trace_spans_total',
    'Spans that the OTLP collector accepted, or whose export failed.',
    ['result'],
  )
  const secrets = new KnownSecrets(secretsInRequest(otlp.url ?? '', Object.values(otlp.headers)))
  // The exporter gives an HTTP status as the error's code. Its agent passes a refused tunnel on as a response too.
  const ofProxy = (error: Error): string =>
    'code' in error && typeof error.code === 'number' && ![403, 407].includes(error.code)
      ? proxyAdviceForStatus(otlp.url ?? '', process.env, error.code)
      : proxyAdvice(otlp.url ?? '', process.env, error)
  const masked = (error: Error): Error =>
    Object.assign(
      new Error(secrets.mask(describeError(error)) + ofProxy(error)),
      'code' in error && { code: error.code },
    )
  let isFailing = false
  return {
    export: (spans, done) =>
      exporter.export(spans, (result) => {
        const { error } = result
        if (error !== undefined && !isFailing)
          log.warn('trace-export-failed', {
            collector: new URL(otlp.url ?? '').origin,
            error: masked(error),
            advice: isNotFound(error) ? notFoundAdvice : undefined,
          })
        isFailing = error !== undefined
        counter.inc({ result: isFailing ? 'failed' : 'exported' }, spans.length)
        done(result)
      }),
    shutdown: () => exporter.shutdown(),
  }
}
