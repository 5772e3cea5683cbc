import type { IncomingMessage, ServerResponse } from 'node:http'
import { Cors } from '../../../mcp/gateway/cors.ts'
import { isLoopbackHost } from '../../../model/addresses.ts'
import { makeOriginCheck, type OriginCheck } from '../../../model/http-origin.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Dialect } from '../dialect.ts'
import type { HttpOptions } from '../types.ts'
import type { CorsOptions } from './types.ts'

/** Decides which `Host` and `Origin` headers a standalone server accepts, and answers with the CORS headers. */
export class BrowserAccess {
  readonly #check: OriginCheck
  readonly #acceptsAnyHost: boolean
  readonly #listedOrigins: Cors
  readonly #cors: CorsOptions | undefined
  readonly #answersLoopback: boolean
  /** Where the program sets the options. */
  readonly #section: string

  constructor(
    options: HttpOptions,
    listen: { host: string; address: string },
    dialect: Dialect,
    section = 'httpStream',
  ) {
    this.#section = section
    const { allowedHosts, allowedOrigins = [], cors } = options
    this.#check = makeOriginCheck({ allowedHosts: [...(allowedHosts ?? []), listen.address], allowedOrigins })
    this.#acceptsAnyHost = dialect.hasOpenHttpDefaults && allowedHosts === undefined && !isLoopbackHost(listen.host)
    this.#listedOrigins = new Cors(allowedOrigins)
    this.#cors = cors === true ? {} : cors || undefined
    this.#answersLoopback = dialect.hasOpenHttpDefaults && cors === undefined
  }

  checkHost({ headers: { host } }: IncomingMessage): void {
    if (!this.#acceptsAnyHost) refuse(this.#check({ host }), this.#section)
  }

  checkOrigin({ headers: { origin } }: IncomingMessage): void {
    if (origin !== undefined && !this.#isConfigured(origin))
      refuse(this.#check({ host: 'localhost', origin }), this.#section)
  }

  /** Sets the CORS headers. Returns true if the request was a preflight, which is now answered. */
  answer(req: IncomingMessage, res: ServerResponse): boolean {
    const { origin } = req.headers
    const isAdmitted =
      origin !== undefined &&
      (this.#isConfigured(origin) || (this.#answersLoopback && this.#check({ host: 'localhost', origin }) === null))
    if (!isAdmitted) {
      this.#listedOrigins.allow(req, res)
      return this.#listedOrigins.answersPreflight(req, res)
    }
    const { credentials, maxAge, origin: allowed = '*', ...lists } = this.#cors ?? {}
    const { exposedHeaders = ['Mcp-Session-Id', 'WWW-Authenticate'], methods = defaultMethods } = lists
    res.setHeader('Vary', 'Origin')
    // Browsers send no cookies to `*`, so credentials reach only the origins that the program has named.
    res.setHeader('Access-Control-Allow-Origin', this.#cors && [allowed].flat().includes('*') ? '*' : origin)
    res.setHeader('Access-Control-Expose-Headers', exposedHeaders.join(', '))
    if (credentials) res.setHeader('Access-Control-Allow-Credentials', 'true')
    if (req.method !== 'OPTIONS' || req.headers['access-control-request-method'] === undefined) return false
    const { allowedHeaders = req.headers['access-control-request-headers'] ?? '' } = lists
    res.writeHead(204, {
      'Access-Control-Allow-Methods': methods.join(', '),
      'Access-Control-Allow-Headers': [allowedHeaders].flat().join(', '),
      ...(maxAge !== undefined && { 'Access-Control-Max-Age': maxAge }),
    })
    res.end()
    return true
  }

  #isConfigured(origin: string): boolean {
    if (this.#cors === undefined) return false
    const { origin: allowed = '*' } = this.#cors
    return typeof allowed === 'function'
      ? allowed(origin)
      : [allowed].flat().some((one) => one === '*' || one === origin)
  }
}

const defaultMethods = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE']

function refuse(error: OperatingError | null, section: string): void {
  if (error !== null) throw new OperatingError(error.code, error.message.replace('http.allowed', `${section}.allowed`))
}
