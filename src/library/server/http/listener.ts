import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import { formatAddress } from '../../../model/addresses.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import type { JsonObject } from '../../content.ts'
import type { StandaloneServer } from '../standalone-session.ts'
import type { HttpOptions } from '../types.ts'
import { identify } from './authentication.ts'
import { BrowserAccess } from './browser-access.ts'
import { publicPages, type Page, type Paths } from './public-pages.ts'
import { refuse, sendResponse } from './responses.ts'
import { HttpSessions } from './sessions.ts'

/** Serves a standalone server over HTTP: its MCP transports, its public pages and its custom routes. */
export async function serveHttp(
  server: StandaloneServer,
  options: HttpOptions,
): Promise<{ url: string; stop(): Promise<void> }> {
  const { definition } = server
  const { port = 8080, host = '127.0.0.1' } = options
  const paths = pathsOf(options)
  const http = makeListener(options).listen(port, host)
  await once(http, 'listening')
  const address = formatAddress({ host, port: (http.address() as AddressInfo).port })
  const browsers = new BrowserAccess(options, { host, address }, definition.dialect)
  const sessions = new HttpSessions(server, options)
  const transports = transportsOf(sessions, paths)
  const pages = publicPages(server, paths, options.stateless === true)
  const serveRoute = getRequestListener((request, env) => definition.app?.fetch(request, env), {
    overrideGlobalObjects: false,
  })

  const serve = async (req: IncomingMessage, res: ServerResponse): Promise<void> => {
    const path = req.url?.split('?')[0] ?? ''
    // A custom route replaces a built-in path, except the MCP endpoint.
    const isRouted = path !== paths.endpoint && definition.app?.routes.some((route) => isRouteOf(route, req, path))
    const page = isRouted ? undefined : pages.get(path)
    // Probes come with any Host header.
    if (page === undefined) browsers.checkHost(req)
    if (browsers.answer(req, res)) return
    if (page !== undefined) return sendPage(res, page)
    const transport = isRouted ? undefined : transports.get(path)
    if (transport === undefined && definition.app !== undefined) return serveRoute(req, res)
    browsers.checkOrigin(req)
    if (transport === undefined) throw new OperatingError('not-found', `MCP is served at ${paths.endpoint}`)
    const isAuthenticated = transport.continuesSse === true && definition.dialect.authenticatesSseOnce
    const data = isAuthenticated ? undefined : await identify(definition, req)
    return data instanceof Response ? sendResponse(res, data) : transport.serve(req, res, data)
  }
  const failed = (error: unknown): void => definition.log.error('http-request-failed', { error })
  http.on('error', failed).on('request', (req, res) => {
    serve(req, res).catch((error: unknown) => refuse(res, error, definition.log))
  })
  const url = `${options.sslCert ? 'https' : 'http'}://${address}${paths.endpoint}`
  definition.log.info('server-listening', { url })
  return {
    url,
    async stop() {
      const closed = new Promise((resolve) => http.close(resolve))
      http.closeAllConnections()
      await Promise.all([sessions.close(), closed])
    },
  }
}

function pathsOf({ basePath = '', endpoint = '/mcp' }: HttpOptions): Paths {
  const rooted = (path: string): string => (path.startsWith('/') ? path : `/${path}`)
  const base = rooted(basePath).replace(/\/+$/, '')
  return { base, endpoint: base + rooted(endpoint) }
}

function makeListener({ sslCert, sslKey, sslCa }: HttpOptions): Server {
  const keepAliveTimeout = 65_000
  if (!sslCert && !sslKey && !sslCa) return createServer({ keepAliveTimeout })
  if (!sslCert || !sslKey) throw new TypeError('TLS needs both httpStream.sslCert and httpStream.sslKey')
  const read = (option: string, file: string): Buffer => {
    // The error of a failed read would quote the key.
    if (file.includes('-----BEGIN'))
      throw new TypeError(`httpStream.${option} must be the path of a file, not its content`)
    try {
      return readFileSync(file)
    } catch (cause) {
      throw new TypeError(`cannot read httpStream.${option}: ${describeError(cause)}`, { cause })
    }
  }
  return createTlsServer({
    keepAliveTimeout,
    cert: read('sslCert', sslCert),
    key: read('sslKey', sslKey),
    ...(sslCa && { ca: read('sslCa', sslCa), requestCert: true, rejectUnauthorized: true }),
  })
}

type Transport = {
  readonly serve: (req: IncomingMessage, res: ServerResponse, data: JsonObject | undefined) => Promise<void>
  readonly continuesSse?: true
}

function transportsOf(sessions: HttpSessions, { base, endpoint }: Paths): Map<string, Transport> {
  const transports = new Map<string, Transport>()
  for (const prefix of ['', base]) {
    transports.set(`${prefix}/sse`, { serve: (_, res, data) => sessions.openSse(res, `${prefix}/messages`, data) })
    transports.set(`${prefix}/messages`, { serve: (...request) => sessions.postSse(...request), continuesSse: true })
  }
  for (const path of [endpoint, `${endpoint}/`])
    transports.set(path, { serve: (...request) => sessions.serve(...request) })
  return transports
}

function isRouteOf(route: { method: string; path: string }, { method }: IncomingMessage, path: string): boolean {
  return route.path === path && route.method === method
}

function sendPage(res: ServerResponse, page: Page): void {
  const { status, body } = page()
  const isText = typeof body === 'string'
  res.writeHead(status, { 'content-type': isText ? 'text/plain' : 'application/json' })
  res.end(isText ? body : JSON.stringify(body))
}
