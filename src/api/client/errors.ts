import { isObject } from '../../std/is-object.ts'
import { isJson } from '../../std/json/json-syntax.ts'
import { errorCodes, OperatingError } from '../../model/operating-error.ts'
import type { Retry } from '../../model/operating-error.ts'

/** Rebuilds the error that a node sent. Null if the text is not a node's error body, for example a proxy's page. */
export function parseError(text: string): OperatingError | null {
  const body: unknown = isJson(text) ? JSON.parse(text) : null
  if (!isObject(body) || !isObject(body['error'])) return null
  const { code, message, retry, retryAfterMs, details } = body['error']
  if (typeof code !== 'string' || typeof message !== 'string') return null
  const known = errorCodes.find((candidate) => candidate === code)
  return new OperatingError(known ?? 'internal', known === undefined ? `${message} (${code})` : message, {
    ...(retries.includes(retry as Retry) ? { retry: retry as Retry } : {}),
    ...(typeof retryAfterMs === 'number' ? { retryAfterMs } : {}),
    details: isObject(details) ? details : {},
  })
}

/**
 * Explains a node's "unknown path" for a path that this release has. Null for any other error, such as a wrong URL
 * prefix.
 */
export function missingOperation(error: OperatingError, url: string, requestPath: string): OperatingError | null {
  const unknownPath = `unknown path "${requestPath.replace(/\?.*/, '')}"`
  if (error.code !== 'not-found' || !error.message.startsWith(unknownPath)) return null
  return new OperatingError('not-found', `${unknownPath}: ${url} may run an older release; use an upgraded node`)
}

export function unexpectedResponse(url: string, what: string): OperatingError {
  return new OperatingError('internal', `${url} returned ${what}: is it a Quorate node?`)
}

const retries: readonly Retry[] = ['never', 'elsewhere', 'after', 'outcome-unknown']
