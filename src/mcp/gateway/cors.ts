import type { IncomingMessage, ServerResponse } from 'node:http'

/**
 * CORS for the MCP endpoints. Only pages from the configured origins may send requests and read responses. Loopback
 * origins get no special treatment.
 */
export class Cors {
  readonly #origins: ReadonlySet<string>
  readonly #forwarded: () => readonly string[]

  constructor(allowedOrigins: readonly string[], forwarded: () => readonly string[] = () => []) {
    this.#forwarded = forwarded
    this.#origins = new Set(allowedOrigins.map((origin) => origin.toLowerCase().replace(/\/$/, '')))
  }

  /** Sets the CORS headers. Call it for every response, before its headers are sent. */
  allow(req: IncomingMessage, res: ServerResponse): void {
    if (this.#origins.size === 0) return
    res.setHeader('Vary', 'Origin')
    const { origin } = req.headers
    if (origin === undefined || !this.#isAllowed(origin)) return
    res.setHeader('Access-Control-Allow-Origin', origin)
    res.setHeader('Access-Control-Expose-Headers', exposedHeaders)
  }

  /** Answers a preflight request. Returns false for any other request. */
  answersPreflight(req: IncomingMessage, res: ServerResponse): boolean {
    const { origin } = req.headers
    if (req.method !== 'OPTIONS' || origin === undefined || !this.#isAllowed(origin)) return false
    if (req.headers['access-control-request-method'] === undefined) return false
    res.writeHead(204, {
      'Access-Control-Allow-Methods': 'GET, POST, DELETE',
      'Access-Control-Allow-Headers': [requestHeaders, ...this.#forwarded(), ...requestedMirrorHeaders(req)].join(', '),
      'Access-Control-Max-Age': '600',
    })
    res.end()
    return true
  }

  #isAllowed(origin: string): boolean {
    return this.#origins.has(origin.toLowerCase())
  }
}

/** The names of `Mcp-Param-*` headers depend on the tool. */
function requestedMirrorHeaders(req: IncomingMessage): string[] {
  const names = (req.headers['access-control-request-headers'] ?? '').split(',').map((name) => name.trim())
  return names.filter((name) => /^mcp-(?:method$|name$|param-)/i.test(name))
}

const requestHeaders =
  'Accept, Authorization, Content-Type, Last-Event-ID, Mcp-Protocol-Version, Mcp-Session-Id, X-API-Key'
const exposedHeaders = 'Mcp-Session-Id, Retry-After, WWW-Authenticate'
