import { unreachable } from '../../std/assert.ts'
import { isObject } from '../../std/is-object.ts'
import { asJsonText } from '../../std/json/json-text.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { Call, CallEvent, CallOrigin, CallRef, Outcome } from '../calls/call.ts'
import { isServerName, isSessionId } from '../../model/ids.ts'
import type { CallId } from '../../model/ids.ts'
import { errorFields, errorOf } from '../../net/wire/error-codec.ts'
import type { Malformed } from '../../net/wire/frame.ts'
import { frameTypes } from '../../net/wire/frame-types.ts'
import { isDuration, isIndex, isText, pack, unpack } from '../../net/wire/pack.ts'
import type { PackedValue } from '../../net/wire/pack.ts'
import { LargeJson, type Json } from '../../std/json/large-json.ts'
import { resultOutcome } from '../protocol/results.ts'
import { paramsOf, wholeParams } from '../calls/large-params.ts'

/**
 * The frames of forwarded calls. JSON travels as text and is not parsed again: the sender is an authenticated node
 * whose gateway has validated it, and the frame checksum protects it in transit.
 */
export type CallMessage =
  | { readonly kind: 'call-start'; readonly call: Call }
  /** The remaining frames of the call use `id`, which the sender generated for this resumption. */
  | { readonly kind: 'call-resume'; readonly id: CallId; readonly ref: CallRef }
  | { readonly kind: 'call-event'; readonly id: CallId; readonly event: CallEvent }
  /** Events could not be sent. Nothing more follows until the call is resumed, possibly under the same id. */
  | { readonly kind: 'call-behind'; readonly id: CallId }
  /**
   * Acknowledges the event characters consumed since the call was started or resumed as `id`. See `callWindowChars`.
   */
  | { readonly kind: 'call-read'; readonly id: CallId; readonly chars: number }
  /** The last frame of a call. */
  | { readonly kind: 'call-end'; readonly id: CallId; readonly outcome: Outcome }
  /** `params` are those of the client's cancellation, or null. */
  | { readonly kind: 'call-cancel'; readonly id: CallId; readonly params: JsonText | null }
  /** The caller has detached and may resume. */
  | { readonly kind: 'call-leave'; readonly id: CallId }

/**
 * `attachments` are the pieces of a large result or of large params. A frame that has them can only be sent in parts.
 */
export type CallFrame = {
  readonly type: number
  readonly payload: Uint8Array
  readonly attachments?: readonly Buffer[]
}

export function encodeCallMessage(message: CallMessage): CallFrame {
  const type = frameTypes[message.kind]
  const json = bulkOf(message)
  if (json === undefined || typeof json === 'string') return { type, payload: pack(fieldsOf(message, false)) }
  return { type, payload: pack(fieldsOf(message, true)), attachments: json.pieces() }
}

function bulkOf(message: CallMessage): Json | undefined {
  if (message.kind === 'call-start') return paramsOf(message.call)
  return message.kind === 'call-end' && message.outcome.kind === 'result' ? message.outcome.large : undefined
}

function withBulk(message: CallMessage, json: LargeJson): CallMessage {
  if (message.kind === 'call-start')
    return { ...message, call: { ...message.call, params: json.outline, largeParams: json } }
  return message.kind === 'call-end' ? { ...message, outcome: resultOutcome(json) } : message
}

export function frameBytes({ payload, attachments }: CallFrame): number {
  return attachments?.reduce((sum, { length }) => sum + length, payload.length) ?? payload.length
}

/** `id` is the call's id, if at least that could be decoded. */
export type UnreadableCall = Malformed & { readonly id: CallId | null }

export function decodeCallMessage(
  type: number,
  payload: Uint8Array,
  attachments?: readonly Buffer[],
): CallMessage | UnreadableCall {
  const fields = unpack(payload)
  if ('malformed' in fields) return { ...fields, id: null }
  const [first] = fields
  const id = isCallId(first) ? first : null
  const message = id === null ? null : messageOf(type, id, fields)
  if (message !== null && attachments !== undefined && attachments.length > 0)
    return withBulk(message, LargeJson.of(attachments))
  return message ?? { malformed: `frame type ${type}: bad fields`, id }
}

/** With `isAttached`, the field of the params or the result is empty. */
function fieldsOf(message: CallMessage, isAttached: boolean): readonly PackedValue[] {
  switch (message.kind) {
    case 'call-start': {
      const {
        id,
        server,
        method,
        params: _outline,
        largeParams: _bulk,
        timeoutMs,
        origin,
        ...extensions
      } = message.call
      const params = isAttached ? '' : wholeParams(message.call)
      const { session, requestId, isKept, isContinued } = origin ?? noOrigin
      const fields = [id, server, method, params, timeoutMs, session, requestId, isKept, isContinued]
      return Object.keys(extensions).length === 0 ? fields : [...fields, [JSON.stringify(extensions)]]
    }
    case 'call-resume':
      return [message.id, message.ref.id, message.ref.session, message.ref.after]
    case 'call-event':
      return [message.id, message.event.seq, message.event.message]
    case 'call-end':
      return [message.id, message.outcome.kind, ...(isAttached ? [''] : outcomeFields(message.outcome))]
    case 'call-cancel':
      return [message.id, message.params]
    case 'call-read':
      return [message.id, message.chars]
    case 'call-leave':
    case 'call-behind':
      return [message.id]
    default:
      return unreachable(message)
  }
}

function messageOf(type: number, id: CallId, fields: readonly unknown[]): CallMessage | null {
  const [, a, b, c, d, ...tail] = fields
  switch (type) {
    case frameTypes['call-start']: {
      if (typeof a !== 'string' || !isServerName(a) || !isText(b, methodCharsMax) || typeof c !== 'string') return null
      if (d !== null && !isDuration(d)) return null
      const origin = originOf(tail)
      const extensions = extensionsOf(tail[4])
      if (origin === undefined || extensions === null) return null
      return {
        kind: 'call-start',
        call: { ...extensions, id, server: a, method: b, params: asJsonText(c), timeoutMs: d, origin },
      }
    }
    case frameTypes['call-resume']:
      if (!isCallId(a) || typeof b !== 'string' || !isSessionId(b) || !isIndex(c)) return null
      return { kind: 'call-resume', id, ref: { id: a, session: b, after: c } }
    case frameTypes['call-event']:
      if (!isIndex(a) || typeof b !== 'string') return null
      return { kind: 'call-event', id, event: { seq: a, message: asJsonText(b) } }
    case frameTypes['call-end']: {
      const outcome = outcomeOf(a, fields.slice(2))
      return outcome && { kind: 'call-end', id, outcome }
    }
    case frameTypes['call-cancel']:
      // Older nodes omit the params.
      return { kind: 'call-cancel', id, params: typeof a === 'string' ? asJsonText(a) : null }
    case frameTypes['call-read']:
      return isIndex(a) ? { kind: 'call-read', id, chars: a } : null
    case frameTypes['call-leave']:
      return { kind: 'call-leave', id }
    case frameTypes['call-behind']:
      return { kind: 'call-behind', id }
    default:
      return null
  }
}

/** Returns undefined if the fields are malformed. */
function originOf([session, requestId, isKept, isContinued]: readonly unknown[]): CallOrigin | null | undefined {
  if (session === null) return null
  if (typeof session !== 'string' || !isSessionId(session)) return undefined
  if (typeof requestId !== 'string' || typeof isKept !== 'boolean') return undefined
  // Older nodes omit `isContinued`.
  return { session, requestId: asJsonText(requestId), isKept, isContinued: isContinued === true }
}

/** The optional members of a call travel as one trailing JSON field, which level 1 nodes ignore. Null: malformed. */
function extensionsOf(field: unknown): Partial<Call> | null {
  if (!Array.isArray(field)) return {}
  try {
    const value: unknown = JSON.parse(String(field[0]))
    return isObject(value) ? value : null
  } catch {
    return null
  }
}

const noOrigin = { session: null, requestId: null, isKept: false, isContinued: false }

function outcomeFields(outcome: Outcome): readonly PackedValue[] {
  switch (outcome.kind) {
    case 'result':
      return [outcome.result]
    case 'error':
      return [outcome.error]
    case 'not-sent':
    case 'rejected':
    case 'unknown':
      return errorFields(outcome.error)
    case 'cancelled':
    case 'left':
      return []
    default:
      return unreachable(outcome)
  }
}

function outcomeOf(kind: unknown, fields: readonly unknown[]): Outcome | null {
  const [first] = fields
  switch (kind) {
    case 'result':
      return typeof first === 'string' ? { kind, result: asJsonText(first) } : null
    case 'error':
      return typeof first === 'string' ? { kind, error: asJsonText(first) } : null
    case 'not-sent':
    case 'rejected':
    case 'unknown': {
      const error = errorOf(fields)
      return error && { kind, error }
    }
    case 'cancelled':
    case 'left':
      return { kind }
    default:
      return null
  }
}

const methodCharsMax = 256
const callIdPattern = /^[A-Za-z0-9._-]{1,128}$/

function isCallId(value: unknown): value is CallId {
  return typeof value === 'string' && callIdPattern.test(value)
}
