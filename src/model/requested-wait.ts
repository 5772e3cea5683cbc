/** Reads how long an HTTP response asks its client to wait. The wait travels on as the `retryAfterMs` of an error. */
import { parseHttpDate } from '../std/text/http-date.ts'
import { isObject } from '../std/is-object.ts'
import type { OperatingError, OperatingErrorOptions } from './operating-error.ts'

/** A longer wait is shortened to this, so that one wrong header cannot stop work for days. */
export const requestedWaitMaxMs = 3_600_000

export type WaitSources = {
  /** With lowercase names. */
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>
  /** The parsed body, if it is JSON. */
  readonly json?: unknown
}

/** Returns whole milliseconds, or undefined if the response names no wait in a known form. `now` is wall time. */
export function requestedWaitMs({ headers, json }: WaitSources, now: number): number | undefined {
  const header = (name: string): string => [headers[name]].flat()[0]?.trim() ?? ''
  const until = parseHttpDate(header('retry-after'))
  const waitMs =
    durationMs(header('retry-after-ms'), 1) ??
    durationMs(header('x-ms-retry-after-ms'), 1) ??
    durationMs(header('retry-after'), 1000) ??
    // The server's clock may differ from ours.
    (until === undefined ? retryInfoMs(json) : until - (parseHttpDate(header('date')) ?? now))
  return waitMs === undefined ? undefined : Math.min(requestedWaitMaxMs, Math.max(0, Math.ceil(waitMs)))
}

/** A proxy may join repeated headers with commas. */
function durationMs(text: string, unitMs: number): number | undefined {
  const count = /^(\d+(?:\.\d*)?|\.\d+)(?:, .*)?$/.exec(text)?.[1]
  return count === undefined ? undefined : Number(count) * unitMs
}

/** Google's APIs put a `google.rpc.RetryInfo` among an error's details. Gemini wraps the body in an array. */
function retryInfoMs(json: unknown): number | undefined {
  const body: unknown = Array.isArray(json) ? json[0] : json
  const details = isObject(body) && isObject(body['error']) ? body['error']['details'] : undefined
  if (!Array.isArray(details)) return undefined
  const info = details.filter(isObject).find((detail) => detail['@type'] === 'type.googleapis.com/google.rpc.RetryInfo')
  const delay = info?.['retryDelay']
  return typeof delay === 'string' && delay.endsWith('s') ? durationMs(delay.slice(0, -1), 1000) : undefined
}

/** A server's HTTP response other than 2xx. */
export type ErrorStatus = {
  readonly status: number
  readonly retryAfterMs?: number | undefined
  /** Of a request to an API. */
  readonly method?: string
}

/** Whether the server wants the same request again later. */
export function asksToWait({ status, retryAfterMs }: ErrorStatus): boolean {
  return status === 429 || retryAfterMs !== undefined
}

/** Every transport over HTTP gives its errors these options. Retries, steps and handshakes then honour the wait. */
export function withErrorStatus({ status, retryAfterMs, method }: ErrorStatus): OperatingErrorOptions {
  return {
    details: { httpStatus: status, ...(method !== undefined && { httpMethod: method }) },
    ...(retryAfterMs !== undefined && { retryAfterMs }),
  }
}

/** Reads what `withErrorStatus` has recorded. Null for any other error, such as one of the node's own limits. */
export function errorStatusOf({ details, retryAfterMs }: OperatingError): ErrorStatus | null {
  const status = details?.['httpStatus']
  return typeof status === 'number' ? { status, retryAfterMs } : null
}

export function describeStatus({ status, retryAfterMs }: ErrorStatus): string {
  if (status < 400) return `HTTP status ${status} (redirect not followed; set "url" to the final address)`
  return `HTTP status ${status}${describeWait(retryAfterMs)}`
}

export function describeWait(retryAfterMs = 0): string {
  return retryAfterMs > 0 ? ` and asked to wait ${Math.ceil(retryAfterMs / 1000)} s` : ''
}
