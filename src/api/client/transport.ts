import { Readable } from 'node:stream'
import type { Dispatcher } from 'undici'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import { DirectPool } from '../../net/http-client/direct-pool.ts'
import { openPool } from '../../net/http-client/http-pool.ts'
import { isHandshakeTimeout, patientConnectorFor } from '../../net/http-client/patient-connector.ts'
import { proxyFor, type Environment } from '../../net/http-client/proxy-settings.ts'
import { sendRequest } from '../../net/http-client/send-request.ts'
import type { Sender } from '../../net/http-client/sender.ts'
import { tlsHint, trusting } from '../../net/http-client/trust.ts'
import { sharedLookup } from '../../std/os/shared-lookup.ts'
import { notForClients } from '../../model/cluster/port-mixups.ts'
import { missingOperation, parseError, unexpectedResponse } from './errors.ts'
import type { EncodedRequest } from './request.ts'
import { localNetworkHint } from '../../std/os/platform.ts'
import { proxyAdvice, proxyAdviceForStatus } from '../../net/http-client/proxy-advice.ts'

/**
 * Sends requests to one of several nodes. It tries the next node only when that cannot apply a change twice: the
 * connection was never established, the node itself answered 503 or lacks the operation, or the request changes
 * nothing.
 *
 * A node that accepts a connection but is slow with the TLS handshake may be frozen, or only busy. So the other nodes are
 * tried first, and then that one again, with a much longer limit.
 *
 * Every failure is an OperatingError: the node's own, `timeout` if nothing was changed, or `outcome-unknown`.
 */
export class Transport {
  readonly #options: TransportOptions
  /** By base URL, because each may have its own CA. */
  readonly #access = new Map<string, NodeAccess | undefined>()
  readonly #directPools = new Map<string, DirectPool>()
  readonly #otherPools = new Map<string, Dispatcher>()
  /** The base URLs that get the long limit for a handshake. */
  readonly #slow = new Set<string>()
  #isClosed = false
  /** The node that answered last comes first. */
  #urls: readonly string[]
  /** The credentials that were used for the nodes that have responded. */
  readonly #heard = new Set<NodeAccess | undefined>()
  /** Where the API of each URL that ends in `/mcp` turned out to be. */
  readonly #bases = new Map<string, string>()

  constructor(options: TransportOptions) {
    this.#options = options
    this.#urls = [...new Set([options.urls].flat().map(baseUrl))]
    if (this.#urls.length === 0) throw new OperatingError('bad-request', 'at least one node URL is required')
    if (!/^[\x20-\x7e]*$/.test(options.apiKey ?? ''))
      throw new OperatingError('bad-request', 'invalid API key: expected printable ASCII characters on one line')
  }

  get #env(): Environment {
    return this.#options.env ?? process.env
  }

  get url(): string {
    const [url = ''] = this.#urls
    return this.#bases.get(url) ?? url
  }

  /**
   * The credentials for an address that a node has reported. Undefined unless every node that has responded belongs to
   * the same saved login, and that login allows the address.
   */
  accessToReported(url: string): NodeAccess | undefined {
    const heard = [...this.#heard]
    const [first] = heard
    return heard.every((each) => each?.login && each.login.id === first?.login?.id && each.login.mayName(url))
      ? first
      : undefined
  }

  /** Makes the next request start at another node, if there is one. */
  passOver(): void {
    this.#urls = [...this.#urls.slice(1), ...this.#urls.slice(0, 1)]
  }

  /** Passes the body of a successful response to `read`. */
  async send<T>(request: TransportRequest, read: (body: Body) => T | Promise<T>): Promise<T> {
    const failures = new Map<string, OperatingError>()
    let refusal: OperatingError | undefined
    const waiting = [...this.#urls]
    for (const url of waiting) {
      const wasPatient = this.#isPatientWith(url)
      let error: OperatingError
      try {
        const base = url.endsWith(mcpPath) ? (this.#bases.get(url) ?? (await this.#findBase(url, request))) : url
        const { status, body } = await this.#exchange(base, request)
        if ((status >= 200 && status < 300) || status === request.acceptedStatus) {
          this.#urls = [url, ...this.#urls.filter((other) => other !== url)]
          return await read(body)
        }
        error = parseError(await readText(body)) ?? throwForeign(url, status, request, this.#env)
        if (status === 503) {
          refusal = error
          continue
        }
        const missing = missingOperation(error, url, request.path)
        if (missing !== null) {
          refusal ??= missing
          continue
        }
      } catch (thrown) {
        // The next request starts elsewhere, even if this one must not be repeated.
        this.#urls = [...this.#urls.filter((other) => other !== url), url]
        if (!(thrown instanceof OperatingError) || thrown.code !== 'timeout') throw thrown
        failures.set(url, thrown)
        this.#slow.delete(url)
        if (isHandshakeTimeout(thrown.cause) && !wasPatient && waiting.lastIndexOf(url) < this.#urls.length) {
          this.#slow.add(url)
          waiting.push(url)
        }
        continue
      }
      throw error
    }
    // A node's own explanation helps more than a failed connection.
    throw refusal ?? failureOfAll(failures)
  }

  /** `url` may also be the base of a URL that ends in `/mcp`. */
  #isPatientWith(url: string): boolean {
    return this.#urls.length === 1 || this.#slow.has(url) || this.#slow.has(url + mcpPath)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([...this.#directPools.values(), ...this.#otherPools.values()].map((pool) => pool.destroy()))
  }

  /** A `DirectPool` needs only a small part of undici, so a command without a proxy or an upload starts sooner. */
  #sender(url: string, host: string | undefined, { body, waitMs }: TransportRequest): Pick<Sender, 'dispatch'> {
    const env = this.#env
    const { ca } = this.#access.get(url) ?? this.#options
    const { origin } = new URL(url)
    if (this.#isClosed) throw new Error('the client is closed')
    const isDirect = proxyFor(origin, env) === null
    const limits = {
      connectTimeoutMs,
      handshakeTimeoutMs: () => (this.#isPatientWith(url) ? handshakeTimeoutMs : connectTimeoutMs),
    }
    if (!isUpload(body) && isDirect) {
      const { acceptsFutureCa } = this.#options
      const direct =
        this.#directPools.get(url) ??
        new DirectPool({ origin, host, ca, acceptsFutureCa, lookup: sharedLookup, ...limits })
      this.#directPools.set(url, direct)
      return direct
    }
    // A proxy makes the TCP connection itself, so only the handshake is left.
    const connect = isDirect ? patientConnectorFor(ca, limits) : { timeout: handshakeTimeoutMs, ...trusting(ca) }
    const pool = this.#otherPools.get(url) ?? openPool(origin, { connect, headersTimeout: 0, bodyTimeout: 0 }, env)
    this.#otherPools.set(url, pool)
    if (!isUpload(body)) return pool
    // undici's own timeout starts again while an upload makes progress.
    const upload = { body: Readable.from(body, { objectMode: false }), headersTimeout: waitMs }
    return { dispatch: (request, handler) => pool.dispatch({ ...request, ...upload }, handler) }
  }

  /**
   * Finds the API's base URL when `url` ends in `/mcp`, which may be a reverse proxy's prefix or a node's MCP path. It
   * tests with a read, so that a write is never sent to the wrong path.
   */
  async #findBase(url: string, request: TransportRequest): Promise<string> {
    const probe = { ...request, method: 'GET', path: '/v1/status', headers: {}, body: null, mutates: false } as const
    const { status, body } = await this.#exchange(url, probe)
    await readText(body)
    const base = status === 404 ? url.slice(0, -mcpPath.length) : url
    if (status === 404 || status === 200) this.#bases.set(url, base)
    return base
  }

  /** Sends one request to one node. A failure becomes an error that says whether the request may have been applied. */
  async #exchange(url: string, request: TransportRequest): Promise<{ status: number; body: Body }> {
    const { headers, accessTo, connectHint = 'check that a node is running there' } = this.#options
    if (!this.#access.has(url)) this.#access.set(url, accessTo?.(url))
    const access = this.#access.get(url)
    const apiKey = this.#options.apiKey || ((await access?.token()) ?? '')
    const signals = [this.#options.signal, request.signal].filter((signal) => signal !== undefined)
    const signal = signals.length > 1 ? AbortSignal.any(signals) : signals[0]
    // An error code cannot show that a request was never sent: ETIMEDOUT also occurs on an established connection.
    let isSent = false
    const failure = (cause: unknown): OperatingError => {
      if (signal?.aborted === true || this.#isClosed) return new OperatingError('cancelled', 'interrupted')
      if (!isSent && isLinkListener(cause))
        return new OperatingError(
          'timeout',
          `cannot connect to ${url}, which has refused the TLS handshake; if it is a Quorate node, ${wrongPort(url)}`,
        )
      if (!isSent && cause instanceof Error) {
        const ofProxy = proxyAdvice(url, this.#env, cause)
        const trustHint = access?.login?.trustHint ?? (this.#env['SUDO_UID'] === undefined ? undefined : sudoTrustHint)
        const hint =
          (isHandshakeTimeout(cause) ? 'it accepts connections, so it may be overloaded or frozen' : undefined) ??
          tlsHint(cause, { ca: (access ?? this.#options).ca, trustHint }) ??
          localNetworkHint((cause as NodeJS.ErrnoException).code) ??
          (ofProxy === '' ? connectHint : undefined)
        return new OperatingError('timeout', `cannot connect to ${url}${hint ? `; ${hint}` : ''}${ofProxy}`, { cause })
      }
      return noResponse(url, request, cause)
    }
    const { origin } = new URL(url)
    const { method, body, waitMs, silenceMs } = request
    const given = { ...(apiKey === '' ? {} : { authorization: `Bearer ${apiKey}` }), ...headers, ...request.headers }
    const named = Object.fromEntries(Object.entries(given).map(([name, value]) => [name.toLowerCase(), value]))
    // The path is passed separately, because a URL would resolve a key named "..".
    const path = `${url.slice(origin.length)}${request.path}`
    try {
      const response = await sendRequest(
        this.#sender(url, named['host'], request),
        { origin, path, method, headers: named, body: isUpload(body) ? null : body },
        { signal, waitMs: isUpload(body) ? 0 : waitMs, silenceMs, onSent: () => void (isSent = true) },
      )
      this.#heard.add(access)
      request.onHeaders?.(response.headers)
      return { status: response.status, body: mapErrors(response.body, failure) }
    } catch (cause) {
      throw failure(cause)
    }
  }
}

const sudoTrustHint =
  'to trust a private CA, name its certificate after sudo, which drops your variables: sudo env QUORATE_CA_FILE=FILE COMMAND'

/**
 * Names each node, and gives the advice for one. After a change of the CA, a node that is down must not hide why the
 * others fail. Nor must it hide a busy one.
 */
function failureOfAll(failures: ReadonlyMap<string, OperatingError>): OperatingError {
  const all = [...failures.values()]
  const main =
    all.find(({ cause }) => cause instanceof Error && tlsHint(cause) !== undefined) ??
    all.find(({ cause }) => isHandshakeTimeout(cause)) ??
    all.reduce((_, later) => later)
  if (all.length === 1) return main
  const others = [...failures].flatMap(([url, each]) =>
    each === main ? [] : `${url} has failed (${describeError(each.cause ?? each)})`,
  )
  return new OperatingError('timeout', [...others, main.message].join('; '), { cause: main.cause })
}

export type TransportOptions = {
  /** The HTTP or MCP URLs of one or more nodes of a cluster. */
  readonly urls: string | readonly string[]
  /** An API key or JWT, sent as a bearer token. */
  readonly apiKey?: string | undefined
  /** Asked once for each node. */
  readonly accessTo?: ((url: string) => NodeAccess | undefined) | undefined
  /** Holds the proxy variables. Default: the environment of the process. */
  readonly env?: Environment | undefined
  /** PEM certificates to trust instead of the default authorities. */
  readonly ca?: string | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** Cancels every request. */
  readonly signal?: AbortSignal | undefined
  /** The advice in the error for a failed connection. */
  readonly connectHint?: string
  /** For the command that replaces a CA: connects only to this machine, and accepts a certificate that is not valid yet. */
  readonly acceptsFutureCa?: boolean | undefined
}

/** A token for one node, and the certificates under which it may be sent. They replace the `ca` of the options. */
export type NodeAccess = {
  readonly ca: string | undefined
  token(): string | null | Promise<string | null>
  /** The saved login that the node belongs to. */
  readonly login?: {
    readonly id: string
    /** Whether the token may also go to an address that the node has reported. */
    mayName(url: string): boolean
    /** The advice if the node's certificate is from another authority. */
    readonly trustHint: string
  }
}

export type TransportRequest = EncodedRequest & {
  readonly mutates: boolean
  readonly onHeaders?: ((headers: Readonly<Record<string, unknown>>) => void) | undefined
  /** A status besides 2xx whose body is read as the result. */
  readonly acceptedStatus?: number | undefined
  readonly waitMs: number
  readonly silenceMs: number
  readonly signal?: AbortSignal | undefined
}

type Body = AsyncIterable<Uint8Array>

const mcpPath = '/mcp'
const connectTimeoutMs = 3000
const handshakeTimeoutMs = 30_000
/** Lists are paged, but a tool result can be large. */
const responseBytesMax = 64 * 1024 * 1024

export async function readText(body: Body): Promise<string> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of body) {
    bytes += chunk.length
    if (bytes > responseBytesMax)
      throw new OperatingError('too-large', `the request completed, but its response exceeds ${responseBytesMax} bytes`)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}

function isUpload(body: EncodedRequest['body']): body is Body {
  return body !== null && typeof body !== 'string'
}

/** Keeps the path prefix of a reverse proxy. */
function baseUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null
  if (url === null || !/^https?:$/.test(url.protocol))
    throw new OperatingError(
      'bad-request',
      `invalid URL ${JSON.stringify(text)}: expected http://HOST:PORT or https://HOST:PORT`,
    )
  return `${url.origin}${url.pathname.replace(/\/+$/, '')}`
}

async function* mapErrors(body: Body, failure: (cause: unknown) => OperatingError): Body {
  try {
    yield* body
  } catch (cause) {
    throw failure(cause)
  }
}

/** A 5xx that no node wrote comes from a proxy, which does not know whether the request was applied. */
function throwForeign(url: string, status: number, request: TransportRequest, env: Environment): never {
  if (status === 426) throw new OperatingError('internal', `${url} is not the HTTP API: ${wrongPort(url)}`)
  const ofProxy = proxyAdviceForStatus(url, env, status)
  if (status >= 500) throw noResponse(url, request, new Error(`HTTP ${status}${ofProxy}`))
  if (ofProxy !== '') throw new OperatingError('internal', `the request to ${url} got HTTP ${status}${ofProxy}`)
  throw unexpectedResponse(url, `HTTP ${status}`)
}

/** The listeners for other nodes have no certificate, so they end a client's handshake with this alert. */
function isLinkListener(cause: unknown): boolean {
  return cause instanceof Error && /alert handshake failure/.test(cause.message)
}

function wrongPort(url: string): string {
  return notForClients(Number(new URL(url).port))
}

function noResponse(url: string, { mutates }: TransportRequest, cause: unknown): OperatingError {
  if (!mutates) return new OperatingError('timeout', `no response from ${url}`, { cause })
  const message = `no response from ${url} after the request was sent; it may have been applied, so check before you retry`
  return new OperatingError('outcome-unknown', message, { cause })
}
