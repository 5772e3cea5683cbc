/**
 * A request that can repeat an effect, such as a second e-mail to a customer, needs `confirm: true`. The node decides
 * when that is so. A client only shows the reasons of the refusal, asks its user, and sends the request again.
 */
import { isObject } from '../std/is-object.ts'
import { OperatingError } from './operating-error.ts'

/** Throws `change-refused` if there are reasons to ask, and the request has no consent. */
export function requireConfirm(confirm: boolean | undefined, reasons: readonly string[]): void {
  if (confirm === true || reasons.length === 0) return
  const message = `${reasons.join('; ')}; nothing was changed; to accept that, repeat the request with "confirm: true"`
  throw new OperatingError('change-refused', message, { details: { confirm: reasons } })
}

/** Null unless the error is a refusal by `requireConfirm`. */
export function reasonsToConfirm(error: unknown): string[] | null {
  const { details } = error as { readonly details?: unknown }
  const reasons = isObject(details) ? details['confirm'] : undefined
  return Array.isArray(reasons) ? reasons.map(String) : null
}
