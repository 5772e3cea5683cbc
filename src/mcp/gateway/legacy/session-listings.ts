import type { Call, Caller, Calls, Outcome } from '../../calls/call.ts'
import { cancellationOf } from '../../calls/cancellation.ts'
import { isCatalogCursor } from '../../routing/listing.ts'
import type { Clock } from '../../../std/clock.ts'
import { jsonScalarAt, toJsonText, withJsonMember } from '../../../std/json/json-text.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { withTrail, type Trail } from '../../protocol/cluster-trail.ts'

/**
 * A list request of a session that has its own connection to the server. The server may list more for this client's
 * capabilities than the catalog knows. So the server answers if it is quick enough, and otherwise the catalog does. A
 * later page must come from the same source as the first. The catalog's cursors have a prefix to tell them apart.
 */
export type SessionList = {
  readonly call: Call
  readonly caller: Caller
  /** Returns the catalog's page. Null for a later page, which only the server can supply. */
  readonly fallback: (() => JsonText) | null
  /** Added to the server's page. */
  readonly trail: Trail
  /** The server's time limit, including opening the connection. */
  readonly withinMs: number
}

type Ports = { readonly calls: Calls; readonly clock: Pick<Clock, 'after'> }

export async function performList(ports: Ports, list: SessionList): Promise<Outcome> {
  const { call, fallback } = list
  const outcome = await callWithin(ports, list)
  if (outcome.kind === 'result') return { kind: 'result', result: withTrail(pageToClient(outcome.result), list.trail) }
  const hasNone = outcome.kind === 'not-sent' || outcome.kind === 'rejected' || outcome.kind === 'unknown'
  if (!hasNone) return outcome
  if (fallback !== null) return { kind: 'result', result: fallback() }
  if (outcome.kind !== 'unknown' || outcome.error.code === 'internal') return outcome
  // Listing has no side effects, so the outcome need not be reported as unknown.
  const message = `server ${call.server} did not return the page; retry with the same cursor`
  const { error: cause } = outcome
  const error = new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: 1000, cause })
  return { kind: 'rejected', error }
}

/** Restores the server's original cursor. */
export function paramsOfPage(params: JsonText): JsonText {
  const cursor = jsonScalarAt(params, 'cursor')
  if (typeof cursor !== 'string' || !cursor.startsWith(serverCursorPrefix)) return params
  return withJsonMember(params, 'cursor', toJsonText(cursor.slice(serverCursorPrefix.length)))
}

async function callWithin({ calls, clock }: Ports, { call, caller, withinMs }: SessionList): Promise<Outcome> {
  const cancelled = new AbortController()
  const cancel = (): void => cancelled.abort(cancellationOf(caller.cancelled))
  caller.cancelled.addEventListener('abort', cancel, { once: true })
  if (caller.cancelled.aborted) cancel()
  // A backstop in case the executing node, which enforces the timeout, does not respond.
  let isLate = false
  const timer = clock.after(withinMs + transitMs, () => {
    isLate = true
    cancelled.abort()
  })
  const outcome = await calls.call({ ...call, timeoutMs: withinMs }, { ...caller, cancelled: cancelled.signal })
  timer.cancel()
  caller.cancelled.removeEventListener('abort', cancel)
  // Any other cancellation came from the client, through this node or another.
  return isLate && outcome.kind === 'cancelled' ? tooLate : outcome
}

function pageToClient(page: JsonText): JsonText {
  const cursor = jsonScalarAt(page, 'nextCursor')
  if (typeof cursor !== 'string' || !(cursor.startsWith(serverCursorPrefix) || isCatalogCursor(cursor))) return page
  return withJsonMember(page, 'nextCursor', toJsonText(serverCursorPrefix + cursor))
}

/** Escapes a server's cursor that looks like one of ours. The server may itself be a Quorate cluster. */
const serverCursorPrefix = 'own~'
/** Allowance for the response to travel from the executing node. */
const transitMs = 250
const tooLate: Outcome = {
  kind: 'unknown',
  error: new OperatingError('outcome-unknown', 'the list request timed out'),
}
