import { callerKeys } from '../model/identity/caller.ts'
import type { RequestContext } from '../model/identity/principal.ts'
import { sha256Hex } from '../std/hash.ts'

/** An idempotency key that no other principal's request can match. Stored keys depend on this form. */
export function scopedKey(context: RequestContext, key: string): string {
  return sha256Hex(JSON.stringify([callerKeys.run(context), key]))
}
