/**
 * The large arguments of a client's tool call stay bytes: `params` is then an outline (std/json/large-json.ts), in which the
 * values of `arguments` may be placeholders. Everything else in it is exact, and it may be edited. Code that reads,
 * hashes, stores or shows the arguments must take them from here.
 */
import type { JsonText } from '../../std/json/json-text.ts'
import { wholeText, type Json, type LargeJson } from '../../std/json/large-json.ts'

type WithParams = { readonly params: JsonText; readonly largeParams?: LargeJson | undefined }

export function paramsOf({ params, largeParams }: WithParams): Json {
  return largeParams?.with(params) ?? params
}

export function wholeParams(call: WithParams): JsonText {
  return wholeText(paramsOf(call))
}

export function withWholeParams<Call extends WithParams>(call: Call): Call {
  return call.largeParams === undefined ? call : { ...call, params: wholeParams(call), largeParams: undefined }
}
