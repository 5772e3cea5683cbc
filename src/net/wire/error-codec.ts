import { errorCodes, OperatingError } from '../../model/operating-error.ts'
import type { OperatingErrorOptions, Retry } from '../../model/operating-error.ts'
import { asJsonText } from '../../std/json/json-text.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import { cutText, isDuration, isText } from './pack.ts'
import type { PackedValue } from './pack.ts'

/** Encodes an error as frame fields. Its cause is not sent; the sender's log has it. */
export function errorFields(error: OperatingError): readonly PackedValue[] {
  const { code, message, retry, retryAfterMs, details, said } = error
  return [code, cutText(message, messageCharsMax), retry, retryAfterMs ?? null, packDetails(details), said ?? null]
}

/** Returns null if the fields are malformed. */
export function errorOf(fields: readonly unknown[]): OperatingError | null {
  const [code, message, retry, retryAfterMs, details, said] = fields
  if (!isText(code, 64) || !isText(message, messageCharsMax)) return null
  const options: OperatingErrorOptions = {}
  const knownRetry = retries.find((known) => known === retry)
  if (knownRetry === undefined) return null
  options.retry = knownRetry
  if (retryAfterMs !== null) {
    if (!isDuration(retryAfterMs)) return null
    options.retryAfterMs = retryAfterMs
  }
  if (details !== null) {
    const unpacked = isText(details, detailsCharsMax) ? unpackDetails(asJsonText(details)) : null
    if (unpacked === null) return null
    options.details = unpacked
  }
  if (typeof said === 'string') options.said = asJsonText(said)
  // An unknown code from a newer node becomes `internal`. The message still describes the error.
  const knownCode = errorCodes.find((known) => known === code) ?? 'internal'
  return new OperatingError(knownCode, message, options)
}

/** Details are only for display, so they are dropped if too long or not serializable. */
function packDetails(details: Readonly<Record<string, unknown>> | undefined): string | null {
  if (details === undefined) return null
  try {
    const text = JSON.stringify(details)
    return text.length <= detailsCharsMax ? text : null
  } catch {
    return null
  }
}

function unpackDetails(text: JsonText): Readonly<Record<string, unknown>> | null {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === 'object' && value !== null && !Array.isArray(value)
      ? (value as Record<string, unknown>)
      : null
  } catch {
    return null
  }
}

const retries: readonly Retry[] = ['never', 'elsewhere', 'after', 'outcome-unknown']
const messageCharsMax = 4096
const detailsCharsMax = 16_384
