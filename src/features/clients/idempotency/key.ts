/**
 * Reads the idempotency key of a call, and hashes it for storage. The key is combined with the caller, so that two
 * callers can use the same one. A fingerprint of the call shows if a key is reused for something else.
 */
import type { Call } from '../../../mcp/calls/call.ts'
import { callerKeys, callerOf, nameOf } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { jsonAt, jsonMember, jsonScalar, sliceJson } from '../../../std/json/json-text.ts'
import { normalizedJson } from '../../../std/json/json-normalize.ts'
import { wholeParams } from '../../../mcp/calls/large-params.ts'

/** The member of `_meta` that holds the key. The server receives it too. */
export const keyMember = 'quorate/idempotencyKey'
const keyLengthMax = 255

export const keyReused = new OperatingError(
  'bad-request',
  'the idempotency key was already used with a different tool, arguments or forwarded token; use a new key',
)

export type CallKey = {
  /** Hash of the caller and the client's key. */
  readonly key: string
  /** The older form of `key`, from the caller's name. Records from before feature level 4 use it. */
  readonly keyByName: string
  /** Hash of the call and all its forwarded headers. */
  readonly fingerprint: string
  /** Hash of the call alone, which goes with `keyByName`. */
  readonly fingerprintByName: string
}

/** Null for a call without a key. */
export function callKeyOf(call: Call): CallKey | OperatingError | null {
  const { server, method, params, continuation } = call
  if (method !== 'tools/call' || !params.includes('idempotencyKey')) return null
  const range = jsonAt(params, ['_meta', keyMember])
  if (range === undefined) return null
  const given = jsonScalar(params, range)
  if (typeof given !== 'string' || given === '' || given.length > keyLengthMax)
    return new OperatingError(
      'bad-request',
      `_meta["${keyMember}"] must be a string of 1 to ${keyLengthMax} characters`,
    )
  const whole = wholeParams(call)
  const part = (name: string, absent: string): string => {
    const member = jsonMember(whole, name)
    return member === undefined ? absent : normalizedJson(sliceJson(whole, member))
  }
  const caller = callerOf(call)
  // Each round of a multi-round-trip request runs once and has its own answer.
  const round = continuation?.round ?? ''
  const fingerprintByName = shortHash([server, part('name', ''), part('arguments', '{}'), part('task', '')].join('\n'))
  return {
    key: shortHash(JSON.stringify(['caller', callerKeys.storedAnswer(caller), given]) + round),
    keyByName: shortHash(JSON.stringify([nameOf(caller), given]) + round),
    fingerprint: shortHash(JSON.stringify([fingerprintByName, callerKeys.heldCall(caller)])),
    fingerprintByName,
  }
}

function shortHash(text: string): string {
  return sha256Hex(text).slice(0, 32)
}
