import type { ServerResponse } from 'node:http'
import { byteLengthOf, endWhole } from '../../../net/flow/response-writer.ts'
import { contentOf, type Json } from '../../../std/json/large-json.ts'
import type { OperatingError } from '../../../model/operating-error.ts'

/** Sends a JSON response in one write, with a Content-Length. */
export function sendJson(
  res: ServerResponse,
  json: Json,
  options: { readonly status?: number; readonly headers?: Readonly<Record<string, string>> } = {},
): void {
  const body = contentOf(json)
  const own = { 'Content-Type': 'application/json', 'Content-Length': byteLengthOf(body) }
  res.writeHead(options.status ?? 200, options.headers === undefined ? own : { ...own, ...options.headers })
  endWhole(res, body)
}

/** A rate limit is the only failed call that also fails at the HTTP level. */
export function httpStatusOf({ code, retryAfterMs = 1000 }: OperatingError): Parameters<typeof sendJson>[2] {
  return code === 'rate-limited'
    ? { status: 429, headers: { 'Retry-After': String(Math.ceil(retryAfterMs / 1000)) } }
    : {}
}
