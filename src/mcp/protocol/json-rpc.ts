import { isObject } from '../../std/is-object.ts'
import { jsonBudget, parseJson } from '../../std/json/json-budget.ts'
import { isJson } from '../../std/json/json-syntax.ts'
import { asJsonText, jsonElements, jsonKind, jsonMembers, sliceJson, toJsonText } from '../../std/json/json-text.ts'
import type { JsonRange, JsonText } from '../../std/json/json-text.ts'

/**
 * The JSON-RPC parser and serializer. The parser locates the members of a message without building their values, so
 * relayed ids, params and results keep every byte, and no input can make the node allocate millions of objects.
 */
export type Envelope = {
  readonly kind: 'message'
  readonly text: JsonText
  /** Positions of the JSON-RPC members in `text`. Empty if the text is not an object. */
  readonly members: ReadonlyMap<string, JsonRange>
}

export type Payload =
  | Envelope
  | { readonly kind: 'batch'; readonly messages: readonly Envelope[] }
  | { readonly kind: 'not-json' | 'batch-too-long' }

const memberNames: ReadonlySet<string> = new Set(['jsonrpc', 'id', 'method', 'params', 'result', 'error'])

/** Parses one message or one batch, ignoring a byte order mark. Never throws. */
export function parsePayload(input: string, batchMessagesMax: number): Payload {
  const text = input.charCodeAt(0) === 0xfe_ff ? input.slice(1) : input
  if (!isJson(text)) return { kind: 'not-json' }
  if (jsonKind(text) !== 'array') return envelopeOf(asJsonText(text))
  const elements = jsonElements(text, 0, batchMessagesMax + 1)
  if (elements.length > batchMessagesMax) return { kind: 'batch-too-long' }
  return { kind: 'batch', messages: elements.map((range) => envelopeOf(sliceJson(text, range))) }
}

function envelopeOf(text: JsonText): Envelope {
  return { kind: 'message', text, members: jsonMembers(text, memberNames) }
}

/** The text of a member. `null` counts as absent, because many serializers write it for unset fields. */
export function memberText({ text, members }: Envelope, name: string): JsonText | undefined {
  const range = members.get(name)
  return range === undefined || text[range.start] === 'n' ? undefined : sliceJson(text, range)
}

/** Quorate's own codes lie outside the reserved range -32768..-32000, so clients can tell them from a server's. */
export const rpcCodes = {
  parseError: -32_700,
  invalidRequest: -32_600,
  methodNotFound: -32_601,
  invalidParams: -32_602,
  internalError: -32_603,
  /** MCP: the resource does not exist. */
  resourceNotFound: -32_002,
  /** MCP: the user must visit a URL first. */
  urlElicitationRequired: -32_042,
  /** The code that MCP SDKs use for a rejected HTTP request (wrong headers, body too large). */
  refusedRequest: -32_000,
  /** The call reached no server. */
  unavailable: -31_001,
  /** The server or its node rejected the call before doing any work. */
  rejected: -31_002,
  /** The call may have been executed. */
  outcomeUnknown: -31_003,
  /** A limit was reached; nothing was executed. */
  overloaded: -31_004,
  /** An internal error in Quorate. The log has the details under the trace id. */
  nodeInternalError: -31_005,
  /** The call ran, and what the server sent contains a team's secret. */
  secretBlocked: -31_006,
} as const

export function requestText(id: number, method: string, params: JsonText): string {
  return `{"jsonrpc":"2.0","id":${id},"method":${JSON.stringify(method)},"params":${params}}`
}

export function notificationText(method: string, params?: JsonText): JsonText {
  const tail = params === undefined ? '' : `,"params":${params}`
  return asJsonText(`{"jsonrpc":"2.0","method":${JSON.stringify(method)}${tail}}`)
}

export function resultText(id: JsonText, result: JsonText): JsonText {
  return asJsonText(`{"jsonrpc":"2.0","id":${id},"result":${result}}`)
}

export function errorText(id: JsonText | null, error: JsonText): JsonText {
  return asJsonText(`{"jsonrpc":"2.0","id":${id ?? 'null'},"error":${error}}`)
}

export function rpcError(code: number, message: string, data?: Readonly<Record<string, unknown>>): JsonText {
  return toJsonText(data === undefined ? { code, message } : { code, message, data })
}

/** Callers that walk a value check its depth themselves, with a message of their own. */
const objectBudget = { ...jsonBudget, depth: 100_000 }

/**
 * Returns undefined unless the text is a JSON object within `objectBudget`. It builds the whole value, so do not use it
 * on every call.
 */
export function parseObject(text: string): Record<string, unknown> | undefined {
  try {
    const value = parseJson(text, objectBudget)
    return isObject(value) ? value : undefined
  } catch {
    return undefined
  }
}
