/** W3C Trace Context values: `00-TRACE_ID-SPAN_ID-FLAGS`. */
import type { RequestContext } from './identity/principal.ts'

const pattern = /^(?!ff)([\da-f]{2})(-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2})(-|$)/

/** The value as version 00, or undefined if it is invalid. Later versions may append fields. */
export function parseTraceparent(value: unknown): string | undefined {
  const match = typeof value === 'string' ? pattern.exec(value) : null
  return match === null || (match[1] === '00' && match[3] !== '') ? undefined : `00${match[2]}`
}

const tracestateLengthMax = 512

/**
 * The header's leading entries that fit the length which the standard asks to pass on, or undefined if there are none.
 */
export function parseTracestate(value: unknown): string | undefined {
  if (typeof value !== 'string' || !/^[\t\x20-\x7e]*$/.test(value)) return undefined
  const end = value.length <= tracestateLengthMax ? value.length : value.lastIndexOf(',', tracestateLengthMax)
  return end > 0 ? value.slice(0, end) : undefined
}

export const traceIdOf = (context: Pick<RequestContext, 'traceparent'> | undefined): string | undefined =>
  context?.traceparent?.slice(3, 35)

export const spanIdOf = (traceparent: string): string => traceparent.slice(36, 52)

export const isSampled = (traceparent: string): boolean => Number.parseInt(traceparent.slice(53), 16) % 2 === 1

export const withSpanId = (traceparent: string, spanId: string): string =>
  `${traceparent.slice(0, 36)}${spanId}${traceparent.slice(52)}`

/** Starts a trace. The sampling decision depends only on the id, so nodes that derive the same id agree. */
export function newTraceparent(traceId: string, samplePercent: number): string {
  const flags = Number.parseInt(traceId.slice(24), 16) % 100 < samplePercent ? '01' : '00'
  return `00-${traceId}-${noSpanId}-${flags}`
}

/** Placeholder in a new trace until its root span begins. All zeros would be invalid. */
export const noSpanId = 'ffffffffffffffff'
