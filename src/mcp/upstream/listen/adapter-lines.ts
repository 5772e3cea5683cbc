/**
 * What the node and the adapter (adapter.ts) add to MCP over stdio. HTTP has two things that a pipe lacks: headers,
 * which stateless requests need, and requests that fail without a response while the server runs on.
 */
import { isObject } from '../../../std/is-object.ts'
import { asJsonText, jsonMember, sliceJson, toJsonText } from '../../../std/json/json-text.ts'
import { withJsonMember, withoutJsonMember } from '../../../std/json/json-text.ts'
import { wholeText, type RawMessage } from '../../../std/json/large-json.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import type { MirrorHeaders } from '../../protocol/modern-headers.ts'
import type { LinkEvents, LinkFailure } from '../connection/link.ts'
import { notSent, unknownOutcome } from '../connection/unanswered.ts'
import type { Mask } from '../mask.ts'

const headersMember = 'quorate/headers'

export function withHeaders(request: RawMessage, headers: MirrorHeaders | undefined): RawMessage {
  if (headers === undefined) return request
  return withJsonMember(asJsonText(wholeText(request)), headersMember, toJsonText(headers))
}

/** Undoes `withHeaders`. Null for a request of a session. */
export function takeHeaders(line: string): { readonly request: string; readonly headers: MirrorHeaders } | null {
  const range = jsonMember(line, headersMember)
  if (range === undefined) return null
  const headers = JSON.parse(sliceJson(line, range)) as MirrorHeaders
  return { request: withoutJsonMember(asJsonText(line), headersMember), headers }
}

/** `clause` is worded to follow the server's name. */
export type RequestFailure = {
  readonly id: number
  readonly kind: 'not-sent' | 'rejected' | 'unknown'
  readonly clause: string
  readonly isBroken?: true
}

const failurePrefix = '{"quorate/failed":'
const clauseLengthMax = 1000

export function failureLine(failure: RequestFailure): string {
  return `${failurePrefix}${JSON.stringify(failure)}}`
}

/** Turns the adapter's failure lines into events. They come from inside the sandbox, so they are not trusted. */
export function withAdapterFailures(events: LinkEvents, server: string, mask: Mask): LinkEvents {
  return {
    ...events,
    message(message, requestId) {
      const isFailure = typeof message === 'string' && message.startsWith(failurePrefix)
      const [failure] = isFailure ? Object.values(parseObject(message) ?? {}) : []
      if (!isObject(failure)) return events.message(message, requestId)
      const { id, kind, clause, isBroken } = failure
      if (typeof id !== 'number' || typeof clause !== 'string') return
      const reason = failureOf(server, kind, mask(clause).slice(0, clauseLengthMax))
      events.failed(id, { ...reason, ...(isBroken === true && { isBroken }) })
    },
  }
}

function failureOf(server: string, kind: unknown, clause: string): LinkFailure {
  if (kind === 'not-sent') return notSent(server, clause)
  if (kind !== 'rejected') return unknownOutcome(server, clause)
  return { kind, error: new OperatingError('server-failed', `server ${server} ${clause}`, { retry: 'elsewhere' }) }
}
