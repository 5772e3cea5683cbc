import { isUtf8 } from 'node:buffer'
import { asJsonText, detachJson, jsonKind, jsonScalar, sliceJson } from '../../std/json/json-text.ts'
import type { JsonScalar, JsonText } from '../../std/json/json-text.ts'
import { errorText, memberText, parsePayload, resultText, rpcCodes, type Envelope } from './json-rpc.ts'
import { excessWidth } from './message-width.ts'
import { JsonBuffer, largeBytesMin } from '../../std/json/json-buffer.ts'
import type { LargeJson } from '../../std/json/large-json.ts'
import { argumentsBulk } from './bulk.ts'

/** Validates and classifies the messages that clients send, over HTTP or through `quorate stdio`. */
export type Incoming = Request | Notification | Response | Bad

export type Request = {
  readonly kind: 'request'
  readonly id: RequestId
  readonly method: string
  /** `{}` when the client gave none. */
  readonly params: JsonText
  /** See `Call.largeParams`. */
  readonly largeParams?: LargeJson | undefined
}
export type Notification = {
  readonly kind: 'notification'
  readonly method: string
  /** Null when the client gave none. */
  readonly params: JsonText | null
}
/** A response to a server-initiated request. It has either a result or an error. */
export type Response = {
  readonly kind: 'response'
  readonly id: JsonScalar
  readonly result: JsonText | null
  readonly error: JsonText | null
}
export type Bad = {
  readonly kind: 'bad'
  readonly code: number
  readonly message: string
  readonly id: RequestId | null
}

/** One message, or a batch in revision 2025-03-26. */
export type IncomingBody = Incoming | { readonly kind: 'batch'; readonly messages: readonly Incoming[] }

/** Maximum number of messages in a batch. */
export const batchMessagesMax = 100

export type RequestId = {
  /** The id exactly as the client sent it. */
  readonly text: JsonText
  /** Equal for equal ids of the same type: the string "7" is not the number 7. */
  readonly key: string
}

export function readBody(body: Buffer): IncomingBody {
  if (!isUtf8(body)) return bad(rpcCodes.parseError, 'the message is not valid UTF-8')
  return readClientPayload(body.toString('utf8'), classify)
}

/** Like `readBody`, but the large arguments of a tool call stay bytes. */
export function readLargeBody(body: Buffer): IncomingBody {
  if (body.length < largeBytesMin) return readBody(body)
  const buffer = new JsonBuffer(argumentsBulk)
  buffer.add(body)
  const json = buffer.take()
  if (Buffer.isBuffer(json)) return readBody(body)
  const payload = parsePayload(json.outline, 0)
  if (payload.kind !== 'message' || excessWidth(payload.text, payload.members.get('params'), true) !== null)
    return readBody(body)
  const message = classify(payload)
  return message.kind === 'request' && message.method === 'tools/call'
    ? { ...message, largeParams: json }
    : readBody(body)
}

/** Applies the rules for batches, and `read` to each message. */
export function readClientPayload<Message>(
  text: string,
  read: (envelope: Envelope) => Message,
): Message | Bad | { readonly kind: 'batch'; readonly messages: readonly Message[] } {
  const payload = parsePayload(text, batchMessagesMax)
  switch (payload.kind) {
    case 'message':
      return read(payload)
    case 'batch':
      if (payload.messages.length === 0) return bad(rpcCodes.invalidRequest, 'the batch is empty')
      return { kind: 'batch', messages: payload.messages.map(read) }
    case 'batch-too-long':
      return bad(rpcCodes.invalidRequest, `a batch may contain at most ${batchMessagesMax} messages`)
    case 'not-json':
      return bad(rpcCodes.parseError, 'the message is not valid JSON')
  }
}

function classify(envelope: Envelope): Incoming {
  const { text, members } = envelope
  if (jsonKind(text) !== 'object') return bad(rpcCodes.invalidRequest, 'a JSON-RPC message must be an object')
  const idRange = members.get('id')
  const idValue = jsonScalar(text, idRange)
  // The id outlives the call by minutes, so it must not retain the whole body.
  const id = idRange === undefined ? undefined : requestId(idValue, detachJson(sliceJson(text, idRange)))
  if (jsonScalar(text, members.get('jsonrpc')) !== '2.0')
    return bad(rpcCodes.invalidRequest, 'jsonrpc must be "2.0"', id)
  const method = jsonScalar(text, members.get('method'))
  for (const name of ['params', 'result', 'error']) {
    const excess = excessWidth(text, members.get(name))
    if (excess !== null) return bad(rpcCodes.invalidRequest, `"${name}" ${excess}`, id)
  }
  if (typeof method !== 'string') {
    const isResponse = memberText(envelope, 'method') === undefined && (members.has('result') || members.has('error'))
    if (!isResponse) return bad(rpcCodes.invalidRequest, 'method must be a string', id)
    const error = memberText(envelope, 'error') ?? null
    const result = error === null ? (memberText(envelope, 'result') ?? asJsonText('{}')) : null
    return { kind: 'response', id: idValue, result, error }
  }
  const params = memberText(envelope, 'params') ?? null
  if (params !== null && jsonKind(params) !== 'object')
    return bad(rpcCodes.invalidRequest, 'params must be an object', id)
  if (idRange === undefined) return { kind: 'notification', method, params }
  if (id === undefined) return bad(rpcCodes.invalidRequest, 'id must be a string or a number')
  return { kind: 'request', id, method, params: params ?? asJsonText('{}') }
}

/** Returns undefined unless the id is a string or a number. */
export function requestId(value: unknown, text: JsonText): RequestId | undefined {
  if (typeof value === 'string') return { text, key: `"${value}` }
  // Key a number by its digits, so that big integers which round to the same double stay distinct.
  return typeof value === 'number' ? { text, key: text } : undefined
}

export function resultMessage(id: RequestId, result: JsonText): JsonText {
  return resultText(id.text, result)
}

export function errorMessage(id: RequestId | null, error: JsonText): JsonText {
  return errorText(id?.text ?? null, error)
}

function bad(code: number, message: string, id?: RequestId): Bad {
  return { kind: 'bad', code, message, id: id ?? null }
}
