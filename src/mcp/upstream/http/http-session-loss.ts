import { isObject } from '../../../std/is-object.ts'
import { parseObject, rpcCodes } from '../../protocol/json-rpc.ts'
import { ownId } from '../../protocol/server-messages.ts'
import type { HttpRefusal } from './http-exchange.ts'
import { asksToWait } from '../../../model/requested-wait.ts'

/**
 * Recognizes a session that an HTTP server has forgotten. The protocol prescribes 404, but servers use many statuses,
 * and they use the same ones for ordinary errors. A suspicious response is therefore confirmed with a ping.
 */
export function suggestsLostSession({ status, body }: HttpRefusal): boolean {
  if (status === 400 || status === 404 || status === 410) return true
  return /session/i.test(body) && /not found|unknown|invalid|expired|no valid/i.test(body)
}

/** A server that merely lacks `ping` still has the session. */
export function confirmsLostSession(ping: HttpRefusal): boolean {
  return suggestsLostSession(ping) && errorIn(ping)?.code !== rpcCodes.methodNotFound
}

/**
 * Whether the body is a JSON-RPC error that ends this request. The error of a call could come from a tool that has run,
 * so it ends the call even if the server asks to wait.
 */
export function isErrorFor(id: number, refusal: HttpRefusal, isCall: boolean): boolean {
  if (!isCall && asksToWait(refusal)) return false
  // The caller needs the missing scopes, which only the challenge names.
  return errorIn(refusal)?.id === id && !refusal.challenge?.includes('insufficient_scope')
}

/**
 * Whether a request on a lost session certainly did not run. An error that echoes the request's id could come from the
 * tool itself, so it counts only if the ping was rejected with the same error.
 */
export function wasRejectedUnread(id: number, refusal: HttpRefusal, ping: HttpRefusal): boolean {
  if (refusal.status < 400 || refusal.status >= 500) return false
  const own = errorIn(refusal)
  const other = errorIn(ping)
  if (own?.id !== id) return true
  if (own.code === rpcCodes.internalError && !/session/i.test(refusal.body)) return false
  return refusal.status === ping.status && own.code === other?.code && own.message === other?.message
}

function errorIn({ body, isJson }: HttpRefusal): { id: number; code: unknown; message: unknown } | undefined {
  const { id, error } = (isJson ? parseObject(body) : undefined) ?? {}
  return isObject(error) ? { id: ownId(id), code: error['code'], message: error['message'] } : undefined
}
