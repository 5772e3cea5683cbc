/**
 * Strict parsers for the path, query and headers of a request. They read the request target as it was sent, because a
 * URL object would resolve dots and escapes.
 */
import type { IncomingMessage } from 'node:http'
import { OperatingError } from '../../model/operating-error.ts'
import { timeoutDefaultMs } from '../../operations/operation.ts'
import { checkedIdempotencyKey, quoted } from '../../operations/validation.ts'

export const timeoutMaxMs = 60_000

export function rawPath(incoming: IncomingMessage): string {
  return split(incoming).path
}

/** The percent-decoded path after the prefix. */
export function restOfPath(incoming: IncomingMessage, prefix: string): string {
  const rest = rawPath(incoming).slice(prefix.length)
  // RFC 3986 does not allow it, and some clients and proxies turn it into a slash.
  if (rest.includes('\\')) throw badRequest('a backslash in the path must be percent-encoded as %5C')
  return decodePercent(rest, 'the path')
}

export function searchParamsOf(incoming: IncomingMessage): URLSearchParams {
  const { query } = split(incoming)
  decodePercent(query, 'the query')
  return new URLSearchParams(query)
}

/**
 * The first value of each parameter. An unknown name is an error, and so is a repeated one unless it is `repeatable`.
 */
export function queryOf<Name extends string>(
  incoming: IncomingMessage,
  allowed: readonly Name[],
  repeatable?: readonly Name[],
): Partial<Record<Name, string>> {
  const found: Partial<Record<Name, string>> = {}
  if (incoming.url?.includes('?') !== true) return found
  for (const [name, value] of searchParamsOf(incoming)) {
    const known = allowed.find((it) => it === name)
    if (known === undefined)
      throw badRequest(`unknown query parameter ${quoted(name)} (known parameters: ${allowed.join(', ') || 'none'})`)
    if (found[known] !== undefined && repeatable?.includes(known) !== true)
      throw badRequest(`duplicate query parameter ${quoted(name)}`)
    found[known] ??= value
  }
  return found
}

export function ifMatchOf(incoming: IncomingMessage): number | undefined {
  const header = incoming.headers['if-match']
  if (header === undefined) return undefined
  const revision = Number(/^"(\d{1,16})"$/.exec(header)?.[1] ?? Number.NaN)
  if (Number.isSafeInteger(revision)) return revision
  throw badRequest(`invalid If-Match ${quoted(header)}: expected one revision in double quotes, or "0" to create only`)
}

export function idempotencyKeyOf(incoming: IncomingMessage): string | null {
  const header = incoming.headers['idempotency-key']
  return header === undefined ? null : checkedIdempotencyKey(String(header))
}

export function timeoutOf(incoming: IncomingMessage): number {
  const header = incoming.headers['x-request-timeout-ms']?.toString()
  if (header === undefined) return timeoutDefaultMs
  const timeoutMs = /^\d{1,9}$/.test(header) ? Number(header) : 0
  if (timeoutMs >= 1 && timeoutMs <= timeoutMaxMs) return timeoutMs
  throw badRequest(`invalid X-Request-Timeout-Ms ${quoted(header)}: expected an integer from 1 to ${timeoutMaxMs}`)
}

/** Ignoring a precondition would apply a write that the client meant to be conditional. */
export function refuseUnsupportedConditions({ headers }: IncomingMessage): void {
  if (headers['if-none-match'] !== undefined)
    throw badRequest('the header if-none-match is not supported on writes; use If-Match: "0" to create a key only once')
  if (headers['if-unmodified-since'] !== undefined)
    throw badRequest('the header if-unmodified-since is not supported on writes')
}

export function methodNotAllowed(allow: string): OperatingError {
  return new OperatingError('method-not-allowed', `method not allowed; this path accepts ${allow}`)
}

export function badRequest(message: string): OperatingError {
  return new OperatingError('bad-request', message)
}

function split(incoming: IncomingMessage): { path: string; query: string } {
  // The absolute form (RFC 9112, 3.2.2) is what proxies send.
  const url = incoming.url ?? '/'
  const target = url.startsWith('/') ? url : url.replace(/^https?:\/\/[^/?#]*/i, '')
  const mark = target.indexOf('?')
  return mark === -1 ? { path: target, query: '' } : { path: target.slice(0, mark), query: target.slice(mark + 1) }
}

/** The input is ASCII, because the node:http parser rejects other bytes. */
function decodePercent(text: string, what: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    throw badRequest(`${what} is not percent-encoded UTF-8`)
  }
}
