import { sha256Hex } from '../../std/hash.ts'
import { callerKeys } from './caller.ts'
import type { Principal } from './principal.ts'

/**
 * A session id ends in a 60-bit hash of its random part and its owner, so any node can check ownership without state.
 */
export function boundTo(principal: Principal, uuid: string): string {
  const random = uuid.slice(0, 20)
  const tag = sha256Hex(`${random} ${callerKeys.session({ principal })}`)
  return `${random}${tag.slice(0, 3)}-${tag.slice(3, 15)}`
}

export function isSessionOf(id: string, principal: Principal): boolean {
  return boundTo(principal, id) === id
}
