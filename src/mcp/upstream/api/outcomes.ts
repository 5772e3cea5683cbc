/** Decides what the end of an HTTP exchange means for its call. A failure is certain only if the API has said so. */
import { maskedSettingKey, type ApiMethod } from '../../../model/http-api.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { describeStatus, requestedWaitMs, withErrorStatus } from '../../../model/requested-wait.ts'
import { stringifyExact } from '../../../std/exact-json.ts'
import { JsonLimitError } from '../../../std/json-budget.ts'
import { asJsonText, toJsonText, type JsonText } from '../../../std/json-text.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import type { LinkFailure } from '../connection/link.ts'
import { cutShort, notSent, oversized, unknownOutcome } from '../connection/unanswered.ts'
import type { ExchangeEnd } from '../http/http-exchange.ts'
import { nextArguments, type Page } from './next-page.ts'
import { maskedJson, unmaskableReason, type BodyValue, type Masking } from './masked-values.ts'
import { ApiResponse } from './response-body.ts'
import { quoted } from './tool.ts'

export type Exchanged = Page &
  Masking & {
    readonly server: string
    readonly method: ApiMethod
    /** The tool is a GET without effects. */
    readonly isRead: boolean
    readonly responseHeaders: readonly string[]
    /** Null if no head has arrived. */
    readonly response: ApiResponse | null
    /** Wall time. */
    readonly now: number
  }

/** A tool's result, or a failure. */
export function outcomeOf(end: ExchangeEnd, exchanged: Exchanged): JsonText | LinkFailure {
  const { server } = exchanged
  // An exchange refuses by itself only if it cannot replace an OAuth token.
  const response = end.kind === 'refused' ? new ApiResponse(end.status, {}, 0) : exchanged.response
  if (response !== null && response.status >= 300 && response.status !== 304) return failureOf(response, exchanged)
  if (end.kind === 'not-sent') return notSent(server, `is unreachable (${end.reason})`)
  if (end.kind === 'too-large') return cutShort(server, end)
  const cause = end.kind === 'broken' ? ` (${end.reason})` : ''
  if (response === null) return unknownOutcome(server, `disconnected before responding${cause}`)
  const answered = `answered with HTTP status ${response.status}, but its body`
  if (!response.isWhole) return unknownOutcome(server, `${answered} broke off${cause}`)
  try {
    const body = response.takeBody(exchanged)
    if (body.isBase64 && body.isMasked) {
      const clause = `${answered} ${unmaskableReason(body)}`
      // A tool error would say that a write has had no effect.
      return exchanged.isRead ? toolError(`server ${server} ${clause}`) : unknownOutcome(server, clause)
    }
    const { value, meta } = valueOf(response, body, exchanged)
    return asJsonText(
      `{"content":[{"type":"text","text":${JSON.stringify(value)}}],"structuredContent":${value}${meta}}`,
    )
  } catch (error) {
    if (error instanceof JsonLimitError) return oversized(server, `${answered} ${error.message}`)
    throw error
  }
}

export function toolError(text: string): JsonText {
  return toJsonText({ content: [{ type: 'text', text }], isError: true })
}

function failureOf(response: ApiResponse, exchanged: Exchanged): JsonText | LinkFailure {
  const { server, method, now } = exchanged
  const { status, headers } = response
  const body = response.takeBody(exchanged)
  const said = body.json === 'null' || body.isBase64 ? '' : `: ${body.json}`
  const refusal = { status, retryAfterMs: requestedWaitMs({ headers, json: parseObject(body.json) }, now) }
  const message = `server ${server} answered with ${describeStatus(refusal)}${said.slice(0, quotedLengthMax)}`
  if (status >= 500)
    return {
      kind: 'unknown',
      error: new OperatingError('outcome-unknown', message, withErrorStatus({ ...refusal, method })),
    }
  // GitHub's rate limits use 403.
  if (status === 429 || (status === 403 && refusal.retryAfterMs !== undefined)) {
    const options = { retry: 'elsewhere', ...withErrorStatus(refusal) } as const
    return { kind: 'rejected', error: new OperatingError('server-failed', message, options) }
  }
  // Such a redirect may lead to the write's result, or to a sign-in page.
  if (method !== 'GET' && status < 307)
    return unknownOutcome(server, `answered the ${method} with HTTP status ${status}, so it may have been executed`)
  const text = `HTTP status ${status}${status < 400 ? unfollowed(response, exchanged) : said}`
  const { value } = valueOf(response, body, exchanged)
  return asJsonText(`${toolError(text).slice(0, -1)},"structuredContent":${value}}`)
}

const quotedLengthMax = 500

/** Leaves out the target's query, which may hold a signature. */
function unfollowed({ headers: { location } }: ApiResponse, { secrets }: Exchanged): string {
  if (location === undefined) return ': the redirect has no Location header'
  const target = quoted(secrets.mask([location].flat().join(', ')).replace(/[?#].*/s, ''))
  return `: the redirect to ${target} was not followed, because it leaves the server's url or does not end; if the API has moved, set url to its new address`
}

const defaultHeaders =
  /^(?:content-(?:type|range|disposition|language)|etag|last-modified|location|retry-after|(?:x-)?rate-?limit(?:-.*)?|x-total(?:-count|-pages)?|x-next-page|x-request-id)$/

/** `value` is `{status, headers, body, next}` as JSON text. `meta` is a further member of the result, or empty. */
function valueOf(
  { status, headers, isWhole }: ApiResponse,
  body: BodyValue,
  exchanged: Exchanged,
): { value: string; meta: string } {
  const shown: Record<string, string> = {}
  for (const name in headers)
    if (defaultHeaders.test(name) || exchanged.responseHeaders.includes(name))
      shown[name] = [headers[name]].flat().join(', ')
  const head = maskedJson(JSON.stringify(shown), exchanged)
  const next = status < 300 ? nextArguments(headers['link'], exchanged) : null
  let notes = ''
  if (body.isBase64) notes += ',"encoding":"base64"'
  if (!isWhole) notes += ',"truncated":true'
  if (body.isMasked || head.isMasked) notes += ',"masked":true'
  const value = `{"status":${status},"headers":${head.json},"body":${body.json},"next":${stringifyExact(next)}${notes}}`
  return { value, meta: body.hidesGuess || head.hidesGuess ? `,"_meta":{"${maskedSettingKey}":true}` : '' }
}
