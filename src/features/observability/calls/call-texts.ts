/** Masks and shortens what is kept of a call. The results share no memory with the call, which may be large. */
import type { Call, Outcome } from '../../../mcp/calls/call.ts'
import { redactText, secretsInValue } from '../../../model/secrets.ts'
import {
  asJsonText,
  jsonAt,
  jsonElements,
  jsonKind,
  jsonMembers,
  jsonScalar,
  jsonScalarAt,
  jsonWidth,
  sliceJson,
  type JsonText,
} from '../../../std/json/json-text.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import { redact } from '../../../std/log/redactor.ts'
import type { Payload } from './operations.ts'
import { cancellationOf } from '../../../mcp/calls/cancellation.ts'
import { wholeParams } from '../../../mcp/calls/large-params.ts'

export const errorLengthMax = 2000
export const nameLengthMax = 256
const payloadLengthMax = 4096
/** Secrets can be located only in JSON that is parsed whole. Of longer JSON, only the size is kept. */
export const parsedLengthMax = 32_768
/** How much of a failed call's arguments is searched for the secrets that its error may quote. */
const searchedLengthMax = 1024 * 1024
const blocksMax = 8
const secretsMax = 128

export function shortened(text: string, lengthMax: number): string {
  return Buffer.from(text.length > lengthMax ? `${text.slice(0, lengthMax - 3)}...` : text).toString()
}

/** Masks before it cuts, because a credential that is cut would no longer be recognized. */
export function maskedText(text: string, lengthMax: number, secrets?: KnownSecrets): string {
  const start = text.slice(0, 4 * lengthMax)
  return shortened(redactText(secrets?.mask(start) ?? start), lengthMax)
}

export function codeOf(outcome: Outcome): string | null {
  if (outcome.kind === 'result') return 'tool-error'
  if (outcome.kind !== 'error') return 'error' in outcome ? outcome.error.code : null
  const code = jsonScalarAt(outcome.error, 'code')
  return typeof code === 'number' ? String(code) : 'server-error'
}

/** What the caller of a failed call was told. The connection to the server has already masked the server's secrets. */
export function errorTextOf(outcome: Outcome, cancelled?: AbortSignal): string {
  if (outcome.kind === 'cancelled') return cancellationText(cancelled)
  if (outcome.kind === 'left') return 'the client disconnected; the call continued without it'
  if (outcome.kind === 'result') return toolErrorText(outcome.result)
  if (outcome.kind === 'error') return rpcErrorText(outcome.error)
  const { message, said } = outcome.error
  return said === undefined ? message : `${message}: ${rpcErrorText(said)}`
}

function cancellationText(cancelled: AbortSignal | undefined): string {
  const params = cancelled && cancellationOf(cancelled)
  const reason = params && jsonScalarAt(params, 'reason')
  return typeof reason === 'string' && reason !== ''
    ? `the client cancelled the call: ${reason}`
    : 'the call was given up before its answer, as when a client times out or disconnects'
}

function rpcErrorText(error: JsonText): string {
  const message = jsonScalarAt(error, 'message')
  return typeof message === 'string' ? message : 'the server returned an error without a message'
}

function toolErrorText(result: JsonText): string {
  const content = jsonAt(result, ['content'])
  const blocks =
    content && jsonKind(result, content.start) === 'array' ? jsonElements(result, content.start, blocksMax) : []
  const texts = blocks.map((block) => jsonScalar(result, jsonAt(result, ['text'], block)))
  const text = texts.filter((each) => typeof each === 'string').join('\n')
  if (text !== '') return text
  const structured = jsonAt(result, ['structuredContent'])
  return structured ? payloadOf(sliceJson(result, structured)).text : 'the tool failed without a message'
}

export function argumentsOf(params: JsonText): JsonText | undefined {
  const range = jsonAt(params, ['arguments'])
  return range && sliceJson(params, range)
}

/**
 * The secrets among the arguments, or all their values, which a server may quote in its answer. Null if they are too
 * many to search for.
 */
export function argumentSecrets(params: JsonText, areAllSecret = false): KnownSecrets | null {
  const given = argumentsOf(params) ?? asJsonText('null')
  if (given.length > parsedLengthMax && areAllSecret) return null
  const found = secretsInValue(given.length > parsedLengthMax ? smallMembersOf(given) : JSON.parse(given), areAllSecret)
  return found.length > secretsMax ? null : new KnownSecrets(found)
}

/** Like `argumentSecrets`, but it also finds the named secrets within a large member. */
export function quotableSecrets(call: Call): KnownSecrets | null {
  const params = searchableParams(call)
  const secrets = argumentSecrets(params ?? call.params)
  if (secrets === null || params === null || params.length <= parsedLengthMax) return secrets
  // Searching the text is much faster than visiting each of its values.
  return secrets.with(secretsInValue(params, false).slice(0, secretsMax))
}

/**
 * For a tool with a `writeOnly` argument: all values of a small call, and those that `declaredIn` finds in a larger one.
 * Null if it is too large even for that.
 */
export function writeOnlySecrets(call: Call, declaredIn: (given: unknown) => unknown): KnownSecrets | null {
  const params = searchableParams(call)
  if (params === null) return null
  const all = argumentSecrets(params, true)
  if (all !== null) return all
  const declared = secretsInValue(declaredIn(JSON.parse(argumentsOf(params) ?? 'null')), true)
  return declared.length > secretsMax ? null : (quotableSecrets(call)?.with(declared) ?? null)
}

function searchableParams(call: Call): JsonText | null {
  return (call.largeParams?.size ?? call.params.length) > searchedLengthMax ? null : wholeParams(call)
}

/** A password may stand beside a large document. */
function smallMembersOf(given: JsonText): unknown {
  if (jsonKind(given) !== 'object' || jsonWidth(given, 0, secretsMax) >= secretsMax) return null
  const small = [...jsonMembers(given)].filter(([, { start, end }]) => end - start <= payloadLengthMax)
  return Object.fromEntries(small.map(([name, range]) => [name, JSON.parse(sliceJson(given, range))]))
}

export const withheld = (reason: string): Payload => ({ text: `[withheld: ${reason}]`, isExact: false })

/** `json` is `original` with the known secrets masked. */
export function payloadOf(original: JsonText, json: string = original): Payload {
  if (original.length > parsedLengthMax) return withheld(`${original.length} characters`)
  const value: unknown = JSON.parse(json)
  const copy = JSON.stringify(redact(value))
  // The original text keeps the digits of large numbers.
  const isUnchanged = isSameJson(copy, value) && redactText(json) === json
  const text = isUnchanged ? json : copy
  return { text: shortened(text, payloadLengthMax), isExact: text === original && text.length <= payloadLengthMax }
}

function isSameJson(text: string, value: unknown): boolean {
  try {
    return text === JSON.stringify(value)
  } catch {
    // Nested too deeply to print.
    return false
  }
}
