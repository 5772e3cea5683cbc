import { Tracer } from '../../features/observability/tracing/tracer.ts'
import type { Parts } from '../parts.ts'

/** Starts tracing. It starts before the parts that it traces, so it stops after them and exports their last spans. */
export async function startTracing(parts: Parts<'metrics'>): Promise<Tracer> {
  const { config, node, version, metrics, stops, log } = parts
  if (config.tracing.otlp.url === null) return new Tracer(config.tracing, null)
  const { startOtlp } = await import('../../features/observability/tracing/otlp.ts')
  const cluster = config.cluster.name
  const { exportSpan, stop } = startOtlp({
    config: config.tracing,
    cluster,
    node,
    version,
    metrics,
    log,
  })
  stops.add('tracing', stop)
  return new Tracer(config.tracing, exportSpan)
}
