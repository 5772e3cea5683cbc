/** Reads and writes `_meta.traceparent` in the params of a request. */
import type { RequestContext } from '../../model/identity/principal.ts'
import { parseTraceparent } from '../../model/trace.ts'
import {
  asJsonText,
  jsonKind,
  jsonMember,
  jsonScalarAt,
  sliceJson,
  toJsonText,
  withJsonMember,
  type JsonText,
} from '../../std/json/json-text.ts'

/** A request's own trace takes precedence over that of the HTTP request which carried it. */
export function withTraceFromMeta(context: RequestContext, params: string): RequestContext {
  if (!params.includes('traceparent')) return context
  const traceparent = parseTraceparent(jsonScalarAt(params, '_meta', 'traceparent'))
  if (traceparent === undefined) return context
  const { tracestate: _, ...rest } = context
  return { ...rest, traceparent }
}

/** Every other value keeps its bytes. Malformed params are left for the server to refuse. */
export function withMetaTraceparent(params: JsonText, traceparent: string, tracestate?: string): JsonText {
  const range = jsonMember(params, '_meta')
  const meta = range === undefined ? asJsonText('{}') : sliceJson(params, range)
  if (jsonKind(params) !== 'object' || jsonKind(meta) !== 'object') return params
  const traced = withJsonMember(meta, 'traceparent', toJsonText(traceparent))
  const whole = tracestate === undefined ? traced : withJsonMember(traced, 'tracestate', toJsonText(tracestate))
  return withJsonMember(params, '_meta', whole)
}
