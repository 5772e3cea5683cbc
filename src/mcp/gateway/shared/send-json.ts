import type { ServerResponse } from 'node:http'
import { endWhole } from '../../../std/end-whole.ts'
import type { JsonText } from '../../../std/json-text.ts'

/** Sends a JSON response in one write, with a Content-Length. */
export function sendJson(
  res: ServerResponse,
  body: JsonText,
  options: { readonly status?: number; readonly headers?: Readonly<Record<string, string>> } = {},
): void {
  const own = { 'Content-Type': 'application/json', 'Content-Length': Buffer.byteLength(body) }
  res.writeHead(options.status ?? 200, options.headers === undefined ? own : { ...own, ...options.headers })
  endWhole(res, body)
}
