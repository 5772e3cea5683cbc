import { OperatingError } from '../../../model/operating-error.ts'
import {
  editJson,
  jsonScalarAt,
  jsonStrings,
  replaceJson,
  sliceJson,
  toJsonText,
  mayContain,
} from '../../../std/json/json-text.ts'
import type { JsonEdit, JsonText } from '../../../std/json/json-text.ts'
import type { KnownSecrets } from '../../../std/log/known-secrets.ts'
import { rpcCodes, rpcError } from '../../protocol/json-rpc.ts'
import { readServerMessages, type ServerMessage } from '../../protocol/server-messages.ts'
import type { Span } from '../../../std/text/text-search.ts'
import type { Mask } from '../mask.ts'
import type { LinkFailure } from './link.ts'
import { resultOutline } from '../../protocol/results.ts'
import { eventNotifications } from '../../protocol/events.ts'
import { secretsInHeaders } from '../../../model/secrets.ts'

/**
 * Masks a server's secrets in its diagnostics: errors, failed results, log messages and progress. This happens as they
 * arrive, so clients, run history and backups never get them. Successful results are data, and are never
 * changed; see secret-barrier.ts.
 */
export function maskMessage(message: ServerMessage, secrets: KnownSecrets | undefined): ServerMessage {
  if (secrets === undefined || secrets.isEmpty || !isDiagnostic(message)) return message
  if (message.kind === 'error') return { ...message, error: maskJson(message.error, secrets) ?? withheldError }
  if (message.kind === 'result')
    return { kind: 'result', id: message.id, result: maskJson(message.result, secrets) ?? withheldResult }
  if (message.kind !== 'notification') return message
  const range = message.members.get('params')
  if (range === undefined) return message
  const params = sliceJson(message.text, range)
  const masked = maskJson(params, secrets)
  if (masked === null) return { kind: 'rubbish' }
  return masked === params ? message : (readServerMessages(replaceJson(message.text, range, masked))[0] ?? message)
}

export function isDiagnostic(message: ServerMessage): boolean {
  if (message.kind === 'result') return isFailure(resultOutline(message))
  return message.kind === 'error' || (message.kind === 'notification' && diagnostics.has(message.method))
}

/** The methods whose results describe the server, instead of returning its data. */
export function isListing(method: string): boolean {
  return method.endsWith('/list') || method === 'initialize' || method === 'completion/complete'
}

/** Masks the result of such a method, before it is published, pinned or passed to a client. */
export function maskListing(
  json: JsonText,
  { inProse, inNames }: Mask,
  forwarded: Readonly<Record<string, string>> = {},
): JsonText {
  if (inProse === undefined || inNames === undefined) return json
  const ofCaller = secretsInHeaders(forwarded)
  const withCaller = (own: KnownSecrets): KnownSecrets => (ofCaller.length === 0 ? own : own.with(ofCaller))
  const prose = withCaller(inProse())
  const names = withCaller(inNames())
  return maskStrings(json, prose.find(json), (member) => {
    if (member === '"nextCursor"') return null
    return proseMember.test(member) ? prose : names
  })
}

const proseMember = /^"(?:description|title|instructions|statusMessage)"$/

/** An HTTP refusal carries the server's error outside of a message. */
export function maskFailure(failure: LinkFailure, secrets: KnownSecrets | undefined): LinkFailure {
  if (secrets === undefined || !('error' in failure) || failure.error.said === undefined) return failure
  const { code, message, retry, retryAfterMs, details, cause } = failure.error
  const said = maskJson(failure.error.said, secrets) ?? withheldError
  if (said === failure.error.said) return failure
  const options = {
    retry,
    said,
    cause,
    ...(retryAfterMs !== undefined && { retryAfterMs }),
    ...(details && { details }),
  }
  return { ...failure, error: new OperatingError(code, message, options) }
}

const spansMax = 1000
const withheld = `the server's error is withheld, because it quotes a configured secret more than ${spansMax} times, or exceeds the limits of the search for secrets`
const withheldError = rpcError(rpcCodes.internalError, withheld)
const withheldResult = toJsonText({ content: [{ type: 'text', text: withheld }], isError: true })

const diagnostics: ReadonlySet<string> = new Set([
  'notifications/message',
  'notifications/progress',
  'notifications/tasks/status',
  'notifications/tasks',
  eventNotifications.error,
  eventNotifications.terminated,
])

/** A failed tool result, or a task that failed or holds such a result. */
function isFailure(result: JsonText): boolean {
  if (mayContain(result, '"failed"') && jsonScalarAt(result, 'status') === 'failed') return true
  if (!mayContain(result, '"isError"')) return false
  return jsonScalarAt(result, 'isError') === true || jsonScalarAt(result, 'result', 'isError') === true
}

/** A setting such as `LOG_LEVEL=critical` must not make a message invalid. */
const protocolWord =
  /^"(?:critical|emergency|progress|progressToken|complete|completed|cancelled|resource|resource_link|structuredContent)"$/

/**
 * Masks inside strings only, so the text stays JSON and every other byte is kept. Null if there is too much to mask.
 */
export function maskJson(json: JsonText, secrets: KnownSecrets, max = spansMax): JsonText | null {
  const spans = secrets.find(json)
  if (spans.length === 0) return json
  if (spans.length > max || spans.at(-1)?.end === json.length) return null
  return maskStrings(json, spans, () => secrets)
}

/** Masks the strings that overlap a span. `secretsOf` gets the quoted name of the member whose value it is, or ''. */
function maskStrings(
  json: JsonText,
  spans: readonly Span[],
  secretsOf: (member: string) => KnownSecrets | null,
): JsonText {
  if (spans.length === 0) return json
  const edits: JsonEdit[] = []
  let next = 0
  let previous = { start: 0, end: 0 }
  for (const range of jsonStrings(json)) {
    const before = previous
    previous = range
    while ((spans[next]?.end ?? Infinity) <= range.start) next += 1
    if ((spans[next]?.start ?? Infinity) >= range.end) continue
    const quoted = sliceJson(json, range)
    const secrets = secretsOf(json.slice(before.end, range.start).trim() === ':' ? sliceJson(json, before) : '')
    if (secrets !== null && !protocolWord.test(quoted))
      edits.push({ ...range, text: JSON.stringify(secrets.mask(JSON.parse(quoted) as string)) })
  }
  return editJson(json, edits)
}
