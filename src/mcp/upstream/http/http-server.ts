import type { LookupFunction } from 'node:net'
import { parseChallenge } from '../../../model/identity/bearer-challenge.ts'
import { callerHeaders, forwardsAuthorization } from '../../../model/identity/caller-headers.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { basicAuthorization } from '../../../model/identity/url-credentials.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { Clock } from '../../../std/clock.ts'
import { within } from '../../../std/within.ts'
import type { Random } from '../../../std/random.ts'
import type { Log } from '../../../std/log/log.ts'
import {
  HttpExchange,
  type ExchangeEnd,
  type ExchangeEvents,
  type ExchangeRequest,
  type ExchangeTarget,
  type HttpRefusal,
} from './http-exchange.ts'
import { errorWithoutId, readServerMessages } from '../../protocol/server-messages.ts'
import type { UpstreamLimits } from '../limits.ts'
import type { LinkFailure, OutgoingCall } from '../connection/link.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { FixedDefinition } from '../../../model/server/server-keys.ts'
import type { SessionCookies } from './http-cookies.ts'
import { PoolShare, type PoolKey } from '../../../net/http-client/pool-share.ts'
import {
  certificateAdvice,
  handshakeFailure,
  silentRefusal,
  type TlsUse,
} from '../../../net/http-client/handshake-failure.ts'
import type { Sender } from '../../../net/http-client/sender.ts'
import { ServerTls } from './server-tls.ts'
import { StatusProbe } from '../../../net/http-client/status-probe.ts'
import { differsBySlash, redirectTarget, type Redirect } from './http-redirect.ts'
import type { TokenSource } from './token-source.ts'
import type { Transit } from '../../../net/flow/transit.ts'
import type { Sharing } from '../../../model/server/sharing.ts'
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import { describeStatus, withErrorStatus } from '../../../model/requested-wait.ts'
import { eventStreamsMax } from '../../calls/event-streams.ts'
import { proxyAdviceForStatus } from '../../../net/http-client/proxy-advice.ts'

/**
 * The HTTP client that all links to one server share: its shares of the origin's connection pool, and its configured
 * headers, which are never logged. Long-lived streams have a separate share, so that they cannot starve calls.
 */
export type HttpServerOptions = {
  readonly server: Pick<FixedDefinition, 'forwardHeaders' | 'identityHeaders'> & { readonly name: string }
  readonly latest: () => Pick<ConfiguredServer, 'isolatedMax'>
  /** Without it, all requests of a link have the same cookies. */
  readonly sharing?: Sharing | undefined
  readonly link: Extract<ConfiguredServer['link'], { kind: 'http' }>
  readonly mask: (text: string) => string
  readonly log: Log
  readonly clock: Clock
  readonly random: Random
  readonly limits: UpstreamLimits
  /** Quorate's version, for the User-Agent header. */
  readonly version: string
  /** A DNS lookup that may refuse a host, also behind a proxy. */
  readonly lookup?: LookupFunction | undefined
  readonly transit?: Transit | undefined
  readonly tokens?: TokenSource | undefined
  /** Stands in for the network. */
  readonly openPool?: (key: PoolKey) => Pool
}

type Pool = Sender & Pick<PoolShare, 'isIdle'>

export type HttpRequestHead = {
  readonly method: 'POST' | 'GET' | 'DELETE'
  readonly body: string | Buffer | null
  readonly headers: Readonly<Record<string, string>>
  /** The call that the request carries, for the caller's headers. */
  readonly call?: OutgoingCall | undefined
  /** Overrides the path and query of the configured URL. */
  readonly path?: string
  readonly pool: PoolName
  readonly cookies: SessionCookies
}

export type PlainRequest = Required<Pick<ExchangeRequest, 'method' | 'headers' | 'body' | 'stream' | 'readBody'>> & {
  readonly path: string
  readonly isRead: boolean
  readonly call: OutgoingCall | undefined
  /** The path on the same origin at which to follow a redirect, or null. */
  readonly redirect: (to: URL) => string | null
}

const poolSettings = {
  calls: {},
  streams: {},
  // A write on a connection that the server is just closing has an unknown outcome. Gunicorn closes idle ones at 2 s.
  writes: { keepAliveMs: 1000 },
  uploads: { isStreaming: true },
} as const

type PoolName = keyof typeof poolSettings

export class HttpServer {
  readonly url: URL
  readonly #options: HttpServerOptions
  readonly #forwardsAuthorization: boolean
  readonly #headers: Readonly<Record<string, string>>
  #path: string
  readonly #origin: string
  /** By origin. There is a second origin only after a redirect to HTTPS. */
  readonly #pools: Partial<Record<PoolName, Map<string, Pool>>> = {}
  /** The pools that use earlier certificates, until their requests have ended. */
  readonly #retired = new Set<Pool>()
  readonly #tls: ServerTls | undefined
  /** Whether the server has responded since the certificates were read. */
  #hasResponded = false

  constructor(options: HttpServerOptions) {
    this.#options = options
    this.url = new URL(options.link.url)
    this.#path = `${this.url.pathname}${this.url.search}`
    this.#origin = this.url.origin
    this.#tls = options.link.tls && new ServerTls(options.link.tls, options)
    this.#forwardsAuthorization = forwardsAuthorization(options.server.forwardHeaders)
    const authorization = basicAuthorization(options.link.url)
    const implied = { 'user-agent': `quorate/${options.version}`, ...(authorization && { authorization }) }
    this.#headers = Object.fromEntries(
      [...Object.entries(implied), ...Object.entries(options.link.headers)]
        .map(([name, value]): [string, string] => [name.toLowerCase(), value])
        .filter(([name]) => !reservedHeaders.has(name)),
    )
  }

  exchange(
    { method, body, headers, call, path, pool, cookies }: HttpRequestHead,
    events: ExchangeEvents,
  ): HttpExchange {
    const accept = method === 'GET' ? 'text/event-stream' : 'application/json, text/event-stream'
    return new HttpExchange(
      {
        target: { pool: this.#pool(pool, this.#origin), origin: this.#origin, path: path ?? this.#path },
        method,
        body,
        headers: {
          accept,
          ...this.#headers,
          ...(call && callerHeaders(this.#options.server, call.context?.principal, call.forwardedHeaders)),
          ...(body === null ? {} : { 'content-type': 'application/json' }),
          ...headers,
        },
        messageBytesMax: this.#options.limits.messageBytesMax,
        refusalBytesMax: method === 'POST' ? this.#options.limits.refusalBytesMax : 0,
        cookies,
        chargeArrival: this.#chargeFor(call),
        tokens: this.#tokensFor(call),
        explain: this.#explain,
        responded: this.#responded,
        follow: (from, redirect) => this.#follow(pool, from, redirect),
      },
      events,
    )
  }

  /** A request to a plain HTTP API. It has no cookies, and the entry's headers override its own. */
  plainExchange(
    { method, isRead, path, headers, body, stream, call, readBody, redirect }: PlainRequest,
    events: ExchangeEvents,
  ): HttpExchange {
    const origin = this.#origin
    const pool = isRead ? 'calls' : stream ? 'uploads' : 'writes'
    const ofCaller = call && callerHeaders(this.#options.server, call.context?.principal, call.forwardedHeaders)
    return new HttpExchange(
      {
        target: { pool: this.#pool(pool, origin), origin, path },
        method,
        body,
        stream,
        headers: Object.assign({}, headers, this.#headers, ofCaller),
        messageBytesMax: this.#options.limits.messageBytesMax,
        refusalBytesMax: 0,
        readBody,
        chargeArrival: this.#chargeFor(call),
        tokens: this.#tokensFor(call),
        explain: this.#explain,
        responded: this.#responded,
        follow: (from, moved) => {
          const to = redirectTarget(new URL(origin + from.path), moved)
          const next = to && redirect(to)
          return next === null ? null : { pool: this.#pool(pool, origin), origin, path: next }
        },
      },
      events,
    )
  }

  /** The failure of a request that was rejected before any work, with the server's JSON-RPC error if it sent one. */
  refusal(response: HttpRefusal, id?: number): LinkFailure {
    const { status, body, isJson, challenge = '' } = response
    const { server, mask } = this.#options
    const { error, description, scope } = parseChallenge(challenge)
    const lacksScope = error === 'insufficient_scope'
    const reason = [error, description, lacksScope && scope && `it needs the scopes "${scope}"`]
      .filter(Boolean)
      .join(': ')
    const quoted = reason && ` (${mask(reason).slice(0, reasonLengthMax)})`
    // A reverse proxy may finish the handshake, and refuse the certificate in HTTP.
    const isOfCertificate = status === 495 || status === 496 || /\b(?:SSL|TLS|client) certificate/i.test(body)
    const advice = isOfCertificate ? `; ${certificateAdvice(this.#tlsUse)}` : this.#advice(status, lacksScope)
    const ofProxy = this.proxyAdvice(response)
    const message = `server ${server.name} refused with ${describeStatus(response)}${quoted}${advice}${ofProxy}`
    // The server's own error would hide the scopes from the caller.
    const said = isJson && !lacksScope ? (errorWithoutId(body) ?? errorFor(id, body)) : undefined
    return {
      kind: 'rejected',
      error: new OperatingError('server-failed', message, { retry: 'elsewhere', said, ...withErrorStatus(response) }),
      status,
    }
  }

  /** The end of the message for a response that may be a proxy's. A proxy sends neither JSON nor a challenge. */
  proxyAdvice({ status, isJson, challenge }: HttpRefusal): string {
    return isJson || challenge ? '' : proxyAdviceForStatus(this.#origin, process.env, status)
  }

  /**
   * Requests a health path. As in Kubernetes, any status below 400 passes. Resolves with the cause of a failure, or
   * null.
   */
  async check(path: string, timeoutMs: number, cancelled: AbortSignal): Promise<string | null> {
    const origin = this.#origin
    const probe = new StatusProbe()
    const request = async (): Promise<string | null> => {
      const token = await this.#options.tokens?.current()
      const headers = { ...this.#headers, ...(token && { authorization: `Bearer ${token}` }) }
      this.#pool('calls', origin).dispatch({ origin, path, method: 'GET', headers, body: null }, probe)
      const status = await probe.status
      return status < 400 ? null : `the health path returned HTTP status ${status}`
    }
    const failure = await within(
      request().catch(() => 'cannot reach the health path'),
      { clock: this.#options.clock, ms: timeoutMs, cancelled },
    )
    if (failure !== 'late') return failure
    probe.abort()
    return `no response from the health path within ${timeoutMs} ms`
  }

  async close(): Promise<void> {
    const current = Object.values(this.#pools).flatMap((pools) => [...pools.values()])
    await Promise.all([...current, ...this.#retired].map((pool) => pool.destroy()))
  }

  #chargeFor(call: OutgoingCall | undefined): ExchangeRequest['chargeArrival'] {
    const { transit } = this.#options
    return call && transit && ((cut) => transit.arriving(quotaOwnerOf(call.context), call, cut))
  }

  /** A stored login must neither replace a caller's own credential nor stand in for a missing one. */
  #tokensFor(call: OutgoingCall | undefined): TokenSource | undefined {
    return call && this.#forwardsAuthorization ? undefined : this.#options.tokens
  }

  get #tlsUse(): TlsUse {
    return { settings: this.#options.link.tls, pem: this.#tls?.pem, problem: this.#tls?.problem }
  }

  readonly #responded = (): void => void (this.#hasResponded = true)

  readonly #explain = (error: Error, isSent: boolean): ExchangeEnd | undefined => {
    if (error === noCertificates) return { kind: 'not-sent', reason: this.#tls?.problem ?? error.message }
    const certain = handshakeFailure(error, this.#tlsUse)
    const reason =
      certain ?? (this.#hasResponded || this.url.protocol !== 'https:' ? undefined : silentRefusal(error, this.#tlsUse))
    return reason === undefined ? undefined : { kind: isSent && certain === undefined ? 'broken' : 'not-sent', reason }
  }

  /** New requests use renewed certificates, and running ones finish on their connections. */
  #followCertificates(tls: ServerTls): void {
    for (const pool of this.#retired) {
      if (!pool.isIdle) continue
      this.#retired.delete(pool)
      void pool.destroy()
    }
    if (!tls.refresh()) return
    this.#hasResponded = false
    for (const pools of Object.values(this.#pools)) {
      for (const pool of pools.values()) this.#retired.add(pool)
      pools.clear()
    }
  }

  #advice(status: number, lacksScope: boolean): string {
    const { server, link, tokens } = this.#options
    if (status === 401 && this.#forwardsAuthorization)
      return '; check the header that forwardHeaders maps to Authorization'
    const isBasic = status === 401 && this.#headers['authorization'] === (basicAuthorization(link.url) ?? null)
    if (isBasic) return '; check the user and password in its URL'
    if (tokens === undefined || 'authorization' in this.#headers) return ''
    if (link.oauth?.grant === 'client_credentials') return lacksScope ? '; add them to oauth.scopes' : ''
    if (link.oauth?.grant === 'token_exchange' && lacksScope) return '; add them to oauth.scopes'
    if (link.oauth?.grant === 'token_exchange') return status === 401 ? '; check oauth.audience and oauth.resource' : ''
    const login = `run "quorate server login ${server.name}"`
    if (lacksScope) return `; to grant them, ${login}`
    return status === 401 ? `; if it uses OAuth, ${login}` : ''
  }

  #follow(pool: PoolName, from: ExchangeTarget, redirect: Redirect): ExchangeTarget | null {
    const url = new URL(from.origin + from.path)
    const to = redirectTarget(url, redirect)
    if (to === null) return null
    const path = to.pathname + to.search
    // Remembering a trailing slash saves a round trip on every call.
    if (from.path === this.#path && differsBySlash(url, to)) this.#path = path
    return { pool: this.#pool(pool, to.origin), origin: to.origin, path }
  }

  #pool(name: PoolName, origin: string): Sender {
    if (this.#tls !== undefined) this.#followCertificates(this.#tls)
    if (this.#tls !== undefined && this.#tls.pem === undefined) return withoutCertificates
    const pools = (this.#pools[name] ??= new Map<string, Pool>())
    let pool = pools.get(origin)
    if (pool === undefined) {
      const { limits, latest, lookup, openPool } = this.#options
      const calls = (): number => 2 * limits.callsInFlightMax + limits.notificationsInFlightMax
      // Every per-session connection may overlap with one that is closing.
      const requestsMax =
        name === 'streams' ? (): number => 2 * latest().isolatedMax + sparesMax + eventStreamsMax : calls
      const key = { origin, host: this.#headers['host'], guard: lookup, connectTimeoutMs: limits.connectTimeoutMs }
      pool = openPool?.(key) ?? new PoolShare({ ...key, ...poolSettings[name], tls: this.#tls?.pem }, requestsMax)
      pools.set(origin, pool)
    }
    return pool
  }
}

function errorFor(id: number | undefined, body: string): JsonText | undefined {
  const [message] = readServerMessages(body)
  return message?.kind === 'error' && message.id === id ? message.error : undefined
}

const noCertificates = new Error('its certificates cannot be read')

const withoutCertificates: Sender = {
  dispatch: (_, handler) => queueMicrotask(() => handler.onResponseError(null, noCertificates)),
  destroy: () => Promise.resolve(),
}

const reasonLengthMax = 1000

/** Streams besides the per-session ones: the shared stream, and those of links that are being replaced. */
const sparesMax = 16

/** Headers that the transport or the HTTP client sets. Configured values for them are ignored. */
const reservedHeaders = new Set([
  'accept',
  'connection',
  'content-length',
  'content-type',
  'expect',
  'keep-alive',
  'last-event-id',
  'mcp-protocol-version',
  'mcp-session-id',
  'transfer-encoding',
  'upgrade',
])
