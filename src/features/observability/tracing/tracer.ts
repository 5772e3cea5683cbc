import { randomUUID } from 'node:crypto'
import type { TracingConfig } from '../../../config/sections/tracing.ts'
import { isSampled, newTraceparent, withSpanId } from '../../../model/trace.ts'

/**
 * Makes trace and span ids. Spans are plain data, so the OpenTelemetry SDK is loaded only on a node that exports them.
 */
export class Tracer {
  /** Whether calls that arrive without a trace get one. */
  readonly isEnabled: boolean
  readonly #samplePercent: number
  readonly #exportSpan: ((span: Span) => void) | null

  constructor(config: Pick<TracingConfig, 'enabled' | 'samplePercent'>, exportSpan: ((span: Span) => void) | null) {
    this.isEnabled = config.enabled || exportSpan !== null
    this.#samplePercent = config.samplePercent
    this.#exportSpan = exportSpan
  }

  get hasExporter(): boolean {
    return this.#exportSpan !== null
  }

  newTrace(traceId = randomId()): string {
    return newTraceparent(traceId, this.#samplePercent)
  }

  exports(traceparent: string): boolean {
    return this.#exportSpan !== null && isSampled(traceparent)
  }

  /** The traceparent of a new span. A span that is not exported gets no id, or its children would be orphans. */
  childOf(parent: string): string {
    return this.exports(parent) ? withSpanId(parent, randomId().slice(16)) : parent
  }

  export(span: Span): void {
    if (this.exports(span.traceparent)) this.#exportSpan?.(span)
  }
}

/** A finished span. `traceparent` identifies it, and `parent` is the traceparent under which it began. */
export type Span = {
  readonly name: string
  readonly kind: 'server' | 'client' | 'internal'
  readonly traceparent: string
  readonly parent: string
  readonly startedAt: number
  readonly durationMs: number
  readonly errorType: string | null
  readonly attributes: Readonly<Record<string, string | number | undefined>>
}

/** Node.js buffers the entropy for UUIDs, which makes them much cheaper than randomBytes. */
const randomId = (): string => randomUUID().replaceAll('-', '')
