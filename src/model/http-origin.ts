import { isLoopbackHost } from './addresses.ts'
import { OperatingError } from './operating-error.ts'

/**
 * Validates the Host and Origin headers of every HTTP endpoint. This stops web pages from reaching a local port through
 * the browser (DNS rebinding, cross-site requests).
 *
 * Loopback names on any port are allowed, as are the configured hosts and origins. A request without Host is refused.
 * One without Origin did not come from a browser and is accepted. The opaque origin `null` is refused unless listed.
 */
export function makeOriginCheck(options: OriginOptions): OriginCheck {
  const hosts = new Set(options.allowedHosts.map((host) => host.toLowerCase()))
  const origins = new Set(options.allowedOrigins.map((origin) => origin.toLowerCase().replace(/\/$/, '')))
  // Caches the last allowed host, because nearly all requests use the same one.
  let allowed = ''
  const isAllowed = (host: string): boolean => {
    if (host === allowed) return true
    if (!isAllowedHost(host, hosts)) return false
    allowed = host
    return true
  }
  return ({ host, origin }) => {
    if (host === undefined || host === '') return new OperatingError('forbidden-host', 'the request has no Host header')
    if (!isAllowed(host)) return forbidden('Host', host, 'http.allowedHosts')
    if (origin === undefined) return null
    return isAllowedOrigin(origin, hosts, origins) ? null : forbidden('Origin', origin, 'http.allowedOrigins')
  }
}

export type OriginOptions = {
  /** `HOST` (any port) or `HOST:PORT`: the advertised address and those of `http.allowedHosts`. */
  readonly allowedHosts: readonly string[]
  /** Whole origins (`https://ops.example`) of `http.allowedOrigins`. */
  readonly allowedOrigins: readonly string[]
}

export type OriginCheck = (headers: OriginHeaders) => OperatingError | null

type OriginHeaders = { readonly host?: string | undefined; readonly origin?: string | undefined }

function isAllowedHost(header: string, hosts: ReadonlySet<string>): boolean {
  const authority = parseAuthority(header)
  if (authority === undefined) return false
  const { host, port } = authority
  if (isLoopbackHost(host.replace(/^\[(.*)\]$/, '$1'))) return true
  return hosts.has(host) || hosts.has(`${host}:${port ?? '80'}`) || (port === undefined && hosts.has(`${host}:443`))
}

/** Allows the listed origins, and pages served from an allowed host. */
function isAllowedOrigin(header: string, hosts: ReadonlySet<string>, origins: ReadonlySet<string>): boolean {
  const origin = header.toLowerCase()
  if (origins.has(origin)) return true
  const match = /^(https?):\/\/(.+)$/.exec(origin)
  const authority = match?.[2]
  if (authority === undefined) return false
  const defaultPort = match?.[1] === 'https' ? '443' : '80'
  return isAllowedHost(parseAuthority(authority)?.port === undefined ? `${authority}:${defaultPort}` : authority, hosts)
}

/** Parses `HOST[:PORT]`, or returns undefined. Lowercases the host, drops a trailing dot and keeps IPv6 brackets. */
function parseAuthority(text: string): { host: string; port: string | undefined } | undefined {
  const match = /^(\[[0-9a-f:.]+\]|[a-z0-9_-]+(?:\.[a-z0-9_-]+)*)\.?(?::(\d{1,5}))?$/.exec(text.toLowerCase())
  const host = match?.[1]
  return host === undefined ? undefined : { host, port: match?.[2] }
}

const shownMax = 100

function forbidden(header: string, value: string, key: string): OperatingError {
  const shown = value.length > shownMax ? `${value.slice(0, shownMax)}...` : value
  return new OperatingError('forbidden-host', `${header} ${JSON.stringify(shown)} is not allowed here (see ${key})`)
}
