import type { LookupFunction } from 'node:net'
import { errors, type Dispatcher } from 'undici'
import { OperatingError } from '../../model/operating-error.ts'
import type { AddressGuard } from '../../std/os/address-guard.ts'
import { Decompressor } from './decompressor.ts'
import { openPool } from './http-pool.ts'
import { presenting, type ClientTls } from './trust.ts'
import { proxyAdvice, proxyRefusal } from './proxy-advice.ts'

/** Sends one small request on a connection of its own. It follows no redirect, and fails with `connection-failed`. */
export async function fetchOnce(url: string | URL, request: SingleRequest): Promise<Response> {
  const { origin, pathname, search } = new URL(url)
  const {
    purpose,
    body,
    headers,
    skipsBody,
    timeoutMs,
    signal,
    guard,
    direct,
    tls,
    bytesMax = responseBytesMax,
  } = request
  const { lookup = guard?.lookup } = request
  guard?.check(origin)
  const options = {
    maxResponseSize: bytesMax,
    ...(request.isUnverified && { connect: { rejectUnauthorized: false } }),
    ...((lookup ?? direct ?? tls) && { connect: { ...(lookup && { lookup }), ...presenting(direct ?? tls) } }),
  }
  const env = direct ? {} : process.env
  const pool = openPool(origin, options, env, lookup)
  const abort = (): void => void pool.destroy()
  const timeout = AbortSignal.timeout(timeoutMs)
  for (const each of [timeout, signal]) each?.addEventListener('abort', abort)
  try {
    signal?.throwIfAborted()
    const response = await pool.request({
      origin,
      path: pathname + search,
      method: body === undefined ? 'GET' : 'POST',
      headers: { accept: 'application/json', ...headers, 'user-agent': 'quorate' },
      body: body?.toString() ?? null,
    })
    response.body.on('error', () => {})
    return new Response(skipsBody ? null : (await textOf(response, bytesMax)) || null, {
      status: response.statusCode,
      headers: Object.entries(response.headers).map(([name, value]): [string, string] => [name, String(value)]),
    })
  } catch (error) {
    // Network error messages quote addresses, which may hold credentials.
    const cause = timeout.aborted
      ? 'timeout'
      : (proxyRefusal(error) ?? (error as NodeJS.ErrnoException).code ?? 'invalid response')
    const advice = signal?.aborted ? '' : proxyAdvice(origin, env, error)
    throw new OperatingError(
      'connection-failed',
      `the ${purpose} request to ${origin} failed (${request.explain?.(error as Error) ?? cause})${advice}`,
    )
  } finally {
    for (const each of [timeout, signal]) each?.removeEventListener('abort', abort)
    await pool.destroy()
  }
}

/** A server may compress its response unasked, and may name an encoding for a body that is empty. */
async function textOf({ headers, body }: Dispatcher.ResponseData, bytesMax: number): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  const chunks: Buffer[] = []
  let bytes = 0
  const events = {
    data(chunk: Buffer): void {
      bytes += chunk.length
      if (bytes > bytesMax) reject(new errors.ResponseExceededMaxSizeError())
      else chunks.push(chunk)
    },
    drained: (): void => {},
    failed: (): void => reject(new Error('the body cannot be decompressed')),
  }
  const decompressor = Decompressor.of(headers['content-encoding'] ?? '', events, true)
  if (decompressor === null) return body.text()
  decompressor.write(Buffer.from(await body.arrayBuffer()))
  decompressor.end(resolve)
  await promise.finally(() => decompressor.destroy())
  return new TextDecoder().decode(Buffer.concat(chunks))
}

export type SingleRequest = {
  /** Names the request in an error. */
  readonly purpose: string
  readonly timeoutMs: number
  /** A request with a body is a POST. */
  readonly body?: string | URLSearchParams | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
  readonly skipsBody?: boolean | undefined
  /** The limit on the response's body. Default: 256 KiB. */
  readonly bytesMax?: number
  readonly signal?: AbortSignal
  /** A DNS lookup that may refuse a host, also behind a proxy. */
  readonly lookup?: LookupFunction
  readonly guard?: AddressGuard | undefined
  /** For a service of the node's own platform: uses no proxy, and trusts only this authority. */
  readonly direct?: { readonly ca: string }
  readonly tls?: ClientTls | undefined
  /** Describes a failure that the caller knows better than its code does. */
  readonly explain?: (error: Error) => string | undefined
  /** Accepts any certificate. Only for a request without a secret, whose response the caller verifies itself. */
  readonly isUnverified?: true
}

const responseBytesMax = 256 * 1024
