/** Writes a response as a tool's result, whose value is `{status, headers, body, next}`. */
import { maskedFromKey, maskedSettingKey, retryAfterKey, type ApiSettings } from '../../../model/server/http-api.ts'
import { stringifyExact } from '../../../std/json/exact-json.ts'
import { asJsonText, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { LargeJson, type Json } from '../../../std/json/large-json.ts'
import type { ApiResponse, ResponseHead } from './api-response.ts'
import { asBuffer, type LargeBody } from './large-body.ts'
import { maskedJson, type BodyValue } from './masked-values.ts'
import type { Arguments } from './tool.ts'

export function toolError(text: string): JsonText {
  return toJsonText({ content: [{ type: 'text', text }], isError: true })
}

export function errorResult(
  text: string,
  { head, isWhole }: ApiResponse,
  body: BodyValue,
  settings: ApiSettings,
  retryAfterMs?: number,
): JsonText {
  const { before, after } = frameOf(head, { ...body, isTruncated: !isWhole }, null, settings)
  const meta = retryAfterMs === undefined ? '' : `,"_meta":{"${retryAfterKey}":${retryAfterMs}}`
  return asJsonText(`${toolError(text).slice(0, -1)},"structuredContent":${before}${body.json}${after}${meta}}`)
}

export function successResult(
  head: ResponseHead,
  body: BodyValue | LargeBody,
  next: Arguments | null,
  settings: ApiSettings,
): Json {
  const { before, after, meta } = frameOf(head, body, next, settings)
  const start = '{"content":[{"type":"text","text":'
  const middle = `}],"structuredContent":${before}`
  const end = `${after}${meta}}`
  if ('json' in body) return asJsonText(start + JSON.stringify(before + body.json + after) + middle + body.json + end)
  const text = Buffer.concat([
    Buffer.from(JSON.stringify(before).slice(0, -1)),
    body.quoted.subarray(1, -1),
    Buffer.from(JSON.stringify(after).slice(1)),
  ])
  return LargeJson.of([Buffer.from(start), text, Buffer.from(middle), asBuffer(body.line), Buffer.from(end)])
}

const defaultHeaders =
  /^(?:content-(?:type|range|disposition|language)|etag|last-modified|location|retry-after|(?:x-)?rate-?limit(?:-.*)?|x-total(?:-count|-pages)?|x-next-page|x-request-id)$/

/** The value's JSON text before and after the body, and the result's `_meta` member if anything was masked. */
function frameOf(
  { status, headers, masking }: ResponseHead,
  body: Omit<BodyValue, 'json'> & { readonly isTruncated?: boolean },
  next: Arguments | null,
  { responseHeaders }: ApiSettings,
): { before: string; after: string; meta: string } {
  const shown: Record<string, string> = {}
  for (const name in headers)
    if (defaultHeaders.test(name) || responseHeaders.includes(name)) shown[name] = [headers[name]].flat().join(', ')
  const head = maskedJson(JSON.stringify(shown), masking)
  let notes = ''
  if (body.isBase64) notes += ',"encoding":"base64"'
  if (body.isTruncated) notes += ',"truncated":true'
  if (body.isMasked || head.isMasked) notes += ',"masked":true'
  return {
    before: `{"status":${status},"headers":${head.json},"body":`,
    after: `,"next":${stringifyExact(next)}${notes}}`,
    meta: body.isMasked || head.isMasked ? maskingMeta([body, head]) : '',
  }
}

function maskingMeta(parts: readonly Omit<BodyValue, 'json'>[]): string {
  const meta = {
    [maskedSettingKey]: parts.some(({ hidesGuess }) => hidesGuess) || undefined,
    [maskedFromKey]: [...new Set(parts.flatMap(({ maskedFrom = [] }) => maskedFrom))].join(', '),
  }
  return `,"_meta":${JSON.stringify(meta)}`
}
