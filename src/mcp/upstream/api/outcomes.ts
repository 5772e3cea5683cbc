/** Decides what the end of an HTTP exchange means for its call. A failure is certain only if the API has said so. */
import type { ApiMethod, ApiSettings } from '../../../model/server/http-api.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { describeWait, requestedWaitMs, withErrorStatus, type ErrorStatus } from '../../../model/requested-wait.ts'
import type { Json } from '../../../std/json/large-json.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import type { LinkFailure } from '../connection/link.ts'
import { cutShort, notSent, oversized, unknownOutcome } from '../connection/unanswered.ts'
import { isTransient, type ExchangeEnd } from '../http/http-exchange.ts'
import { ApiResponse, type ResponseHead } from './api-response.ts'
import { unmaskableReason } from './masked-values.ts'
import { nextArguments, type Page } from './next-page.ts'
import type { BodyProblem } from './response-body.ts'
import { errorResult, successResult, toolError } from './results.ts'
import type { SavedResponse } from './saved-response.ts'
import { quotaWaitMs } from './statuses.ts'
import { quoted } from './tool.ts'

export type Exchanged = Omit<Page, 'secrets'> & {
  readonly server: string
  readonly settings: ApiSettings
  readonly method: ApiMethod
  /** The tool is a GET without effects. */
  readonly isRead: boolean
  /** Null if no head has arrived. */
  readonly response: ApiResponse | SavedResponse | null
  /** Set if the request's body is streamed. */
  readonly upload: { readonly isComplete: boolean; readonly failure: string | null } | null
  /** Wall time. */
  readonly now: number
}

/** A tool's result, or a failure. */
export type ApiOutcome = Json | LinkFailure

export function outcomeOf(end: ExchangeEnd, exchanged: Exchanged): ApiOutcome {
  const { server, method, settings, response, upload } = exchanged
  if (response instanceof ApiResponse && response.head.meaning !== 'ok') return failureOf(response, exchanged)
  if (end.kind === 'not-sent') return notSent(server, `is unreachable (${end.reason})`)
  // Like an oversized response, this is no fault of the server, and another attempt would not help.
  if (upload?.failure) return oversized(server, `did not get the whole request: ${upload.failure}`)
  const cause = end.kind === 'broken' ? ` (${end.reason})` : ''
  if (response === null) return unknownOutcome(server, `disconnected before responding${cause}`)
  const { head, body } = response
  const { status, headers, masking } = head
  if (status < 300 && upload?.isComplete === false)
    return answeredUnknown(`server ${server} answered with HTTP status ${status} before it had the whole file`, {
      status,
    })
  if (body === undefined && end.kind === 'too-large') return cutShort(server, end)
  if (body === undefined) return problemOutcome({ problem: 'cut', clause: `broke off${cause}` }, status, exchanged)
  if ('problem' in body) return problemOutcome(body, status, exchanged)
  if (body.isBase64 && body.isMasked)
    return problemOutcome({ problem: 'unusable', clause: unmaskableReason(body) }, status, exchanged)
  const links = { header: headers['link'], inBody: method === 'GET' ? body.links : undefined }
  const next = status < 300 ? nextArguments(links, { secrets: masking.secrets, ...exchanged }) : null
  return successResult(head, body, next, settings)
}

function problemOutcome({ problem, clause }: BodyProblem, status: number, { server, isRead }: Exchanged): ApiOutcome {
  const answered = `answered with HTTP status ${status}, but its body ${clause}`
  if (problem === 'too-large') return oversized(server, answered)
  // A tool error would say that a write has had no effect.
  const message = `server ${server} ${answered}`
  return isRead && problem === 'unusable' ? toolError(message) : answeredUnknown(message, { status })
}

function failureOf(response: ApiResponse, { server, method, settings, now }: Exchanged): ApiOutcome {
  const { head } = response
  const { status, headers, meaning } = head
  const body = response.takeErrorBody()
  const said = body.json === 'null' || body.isBase64 ? '' : `: ${body.json}`
  const mayBeLimit = meaning === 'wait' || meaning === 'forbidden'
  const retryAfterMs =
    requestedWaitMs({ headers, json: parseObject(body.json) }, now) ??
    (mayBeLimit ? quotaWaitMs(headers, now) : undefined)
  const message = `server ${server} answered with HTTP status ${status}${describeWait(retryAfterMs)}${said.slice(0, quotedLengthMax)}`
  if (meaning === 'wait' || (mayBeLimit && retryAfterMs !== undefined)) {
    // Only 429 asks to wait without naming a time.
    const refusal = withErrorStatus({ status, retryAfterMs: retryAfterMs ?? (status === 429 ? undefined : 0) })
    return { kind: 'rejected', error: new OperatingError('server-failed', message, { retry: 'elsewhere', ...refusal }) }
  }
  if (meaning === 'unknown' && status >= 500) return answeredUnknown(message, { status, retryAfterMs, method })
  if (meaning === 'unknown')
    return answeredUnknown(
      `server ${server} answered the ${method} with HTTP status ${status} and ${locationOf(head) === null ? 'no Location' : `the Location ${locationOf(head)}`}, so it may have been executed; if the API reports success in this way, set api.statuses to {${status}: ok}`,
      { status },
    )
  const isRedirect = status < 400 && settings.statuses?.[status] === undefined
  const text = `HTTP status ${status}${isRedirect ? unfollowed(head) : said}`
  // Some rate limiters add `Retry-After` to every response, where it means nothing.
  const isWaitMeant = isTransient(status) && settings.statuses?.[status] === undefined
  return errorResult(text, response, body, settings, isWaitMeant ? retryAfterMs : undefined)
}

const quotedLengthMax = 500

/** The status tells circuit breakers whether the API as a whole is at fault. */
function answeredUnknown(message: string, response: ErrorStatus & { readonly method?: ApiMethod }): LinkFailure {
  return { kind: 'unknown', error: new OperatingError('outcome-unknown', message, withErrorStatus(response)) }
}

function unfollowed(head: ResponseHead): string {
  const target = locationOf(head)
  if (target === null) return ': the redirect has no Location header'
  return `: the redirect to ${target} was not followed, because it leaves the server's url or does not end; if the API has moved, set url to its new address`
}

/** Leaves out the query, which may hold a signature. */
function locationOf({ headers: { location }, masking }: ResponseHead): string | null {
  if (location === undefined) return null
  return quoted(masking.secrets.mask([location].flat().join(', ')).replace(/[?#].*/s, ''))
}
