/** The error that a caller gets in place of a message with a team's secret. */
import type { CallEffect } from '../../model/call-effect.ts'
import type { SecretSource } from '../../model/secrets.ts'
import { jsonScalarAt, type JsonText } from '../../std/json/json-text.ts'
import { rpcCodes, rpcError } from '../protocol/json-rpc.ts'

/** `login` is a token of the server's stored login, which no entry can declare public. */
export type FoundSecret = SecretSource | 'login'

const carriers = {
  result: 'its result',
  // The work of the call was not done when the server sent these.
  request: 'a request of the server to the client',
  event: 'an event',
} as const

export function blockedSecretError(server: string, carrier: keyof typeof carriers, found: FoundSecret): JsonText {
  const effect: CallEffect = carrier === 'result' ? 'certain' : 'possible'
  const remedy =
    found === 'login'
      ? ''
      : `; if that value is no secret, add "publicValues: [${found.name}]" to the entry of the server`
  return rpcError(
    rpcCodes.secretBlocked,
    `the call ran, but ${carriers[carrier]} was blocked, because it contains ${describeSecret(found)} of server ${server}${remedy}`,
    { code: 'server-failed', retry: 'never', details: { effect } },
  )
}

export function describeSecret(found: FoundSecret): string {
  if (found === 'login') return 'a token from the login'
  return found.kind === 'key' ? `a secret from the ${found.name}` : `a secret from the ${found.kind} "${found.name}"`
}

/** What a call has done that ended with this error, or null for any other error. Every node can tell. */
export function effectOfBlocked(error: JsonText): CallEffect | null {
  if (jsonScalarAt(error, 'code') !== rpcCodes.secretBlocked) return null
  return jsonScalarAt(error, 'data', 'details', 'effect') === 'certain' ? 'certain' : 'possible'
}
