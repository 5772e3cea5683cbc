/** What the inbox shows of a held call. */
import { emptyObject, patched, textAt, withMeta } from '../../../mcp/protocol/modern.ts'
import { isSecretName, redacted } from '../../../model/secrets.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import { parseExact, stringifyExact } from '../../../std/json/exact-json.ts'
import { isObject } from '../../../std/is-object.ts'
import { asJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { redact } from '../../../std/log/redactor.ts'
import { keyMember } from '../../clients/idempotency/key.ts'
import type { ApprovalView } from './operations.ts'
import type { StoredCall } from './stored-call.ts'

/**
 * - `caller` sees its arguments as it sent them.
 * - `approver` sees all that will be sent, except for what is declared secret. Masking by guesswork would let a caller
 *   hide a value.
 * - `operator` sees the same, but no arguments if it is unknown which of them are secret.
 * - `viewer` also has everything masked that looks like a secret, and all header values.
 */
export type Reader = 'caller' | 'approver' | 'operator' | 'viewer'

/** `isComplete` is false if a schema or a run that declares secrets is not available. */
export type MaskedArguments = { readonly shown: unknown; readonly isComplete: boolean }

export type CallSecrets = {
  maskArguments(call: StoredCall, given: unknown): Promise<MaskedArguments>
  /** Whether the server receives this forwarded header under a name that marks it as secret. */
  isSecretHeader(call: StoredCall, name: string): boolean
}

export type ShownCall = Pick<ApprovalView, 'arguments' | 'headers' | 'otherParams'>

export const unshownCall: ShownCall = { arguments: new RawJson(asJsonText('null')) }

export async function shownCall(call: StoredCall, reader: Reader, secrets: CallSecrets): Promise<ShownCall> {
  const isSecret = (name: string, value: string): boolean =>
    reader === 'viewer' || isSecretName(name) || secrets.isSecretHeader(call, name) || redact(value) !== value
  const headers = Object.entries(call.forwardedHeaders ?? {}).map(
    ([name, value]) => [name, isSecret(name, value) ? redacted : value] as const,
  )
  const bare = withMeta(call.params, { progressToken: undefined, [keyMember]: undefined })
  const others = patched(bare, { name: undefined, arguments: undefined })
  return {
    arguments: new RawJson(await shownArguments(call, reader, secrets)),
    ...(headers.length > 0 && { headers: Object.fromEntries(headers) }),
    ...(others !== emptyObject && {
      otherParams: new RawJson(textOf((reader === 'viewer' ? redact : maskSecretNames)(parseExact(others)))),
    }),
  }
}

async function shownArguments(call: StoredCall, reader: Reader, secrets: CallSecrets): Promise<JsonText> {
  const text = textAt(call.params, 'arguments') ?? emptyObject
  // A run's secret inputs are hidden from its owner too.
  if (reader === 'caller' && call.context?.workflow === undefined) return text
  const given = parseExact(text)
  const { shown, isComplete } = await secrets.maskArguments(call, given)
  if (!isComplete && (reader === 'operator' || reader === 'viewer')) return asJsonText('null')
  if (reader === 'viewer') return textOf(redact(shown))
  return textOf(shown) === textOf(given) ? text : textOf(shown)
}

function maskSecretNames(value: unknown): unknown {
  if (Array.isArray(value)) return value.map((item) => maskSecretNames(item))
  if (!isObject(value)) return value
  return Object.fromEntries(
    Object.entries(value).map(([name, member]) => [name, isSecretName(name) ? redacted : maskSecretNames(member)]),
  )
}

const textOf = (value: unknown): JsonText => asJsonText(stringifyExact(value))
