import type { Call } from '../../../mcp/calls/call.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { jsonAt, jsonMember, jsonScalar, sliceJson } from '../../../std/json-text.ts'
import { normalizedJson } from '../../../std/json-normalize.ts'

/** Reads a call's idempotency key from this member of `_meta`. The server receives it too. */
export const keyMember = 'quorate/idempotencyKey'
const keyLengthMax = 255

export type CallKey = {
  /** Hash of the principal and the client's key. */
  readonly key: string
  readonly fingerprint: string
}

/** Null for a call without a key. */
export function callKeyOf({ server, method, params, context, continuation }: Call): CallKey | OperatingError | null {
  if (method !== 'tools/call' || !params.includes('idempotencyKey')) return null
  const range = jsonAt(params, ['_meta', keyMember])
  if (range === undefined) return null
  const given = jsonScalar(params, range)
  if (typeof given !== 'string' || given === '' || given.length > keyLengthMax)
    return new OperatingError(
      'bad-request',
      `_meta["${keyMember}"] must be a string of 1 to ${keyLengthMax} characters`,
    )
  const part = (name: string, absent: string): string => {
    const member = jsonMember(params, name)
    return member === undefined ? absent : normalizedJson(sliceJson(params, member))
  }
  return {
    // Each round of a multi-round-trip request runs once and has its own answer.
    key: shortHash(JSON.stringify([context?.principal?.id ?? null, given]) + (continuation?.round ?? '')),
    fingerprint: shortHash([server, part('name', ''), part('arguments', '{}'), part('task', '')].join('\n')),
  }
}

function shortHash(text: string): string {
  return sha256Hex(text).slice(0, 32)
}
