import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { StreamableHTTPServerTransport } from '@modelcontextprotocol/sdk/server/streamableHttp.js'
import { answerError } from '../../api/http/error-response.ts'
import { parseBody, readTextBody } from '../../api/http/request-body.ts'
import { callerFingerprint, logHookFailure } from '../../features/security/access/hook.ts'
import { Cors } from '../../mcp/gateway/cors.ts'
import { claimsModern } from '../../mcp/gateway/modern/request.ts'
import { errorText, rpcCodes, rpcError } from '../../mcp/protocol/json-rpc.ts'
import { formatAddress } from '../../model/addresses.ts'
import { makeOriginCheck } from '../../model/http-origin.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { JsonObject } from '../content.ts'
import type { Authenticate } from '../session.ts'
import type { ModernHttp } from './modern-transports.ts'
import { connectSession, isModernMessage, type Connection, type StandaloneServer } from './standalone-session.ts'
import type { HttpOptions } from './types.ts'
import { isObject } from '../../std/is-object.ts'
import type { Log } from '../../std/log/log.ts'

/** Serves a standalone server over Streamable HTTP, with a health path. */
export async function serveHttp(
  server: StandaloneServer,
  options: HttpOptions,
): Promise<{ url: string; stop(): Promise<void> }> {
  const { port = 8080, host = '127.0.0.1', endpoint = '/mcp', allowedHosts = [], allowedOrigins = [] } = options
  if ('sslCert' in options || 'sslKey' in options)
    throw new TypeError('a standalone server does not serve TLS; mount it on a node or put a proxy in front of it')
  const { health = {}, authenticate } = server.definition.options
  const http = createServer({ keepAliveTimeout: 65_000 }).listen(port, host)
  await once(http, 'listening')
  const address = formatAddress({ host, port: (http.address() as AddressInfo).port })
  const checkOrigin = makeOriginCheck({ allowedHosts: [...allowedHosts, address], allowedOrigins })
  const cors = new Cors(allowedOrigins)
  const sessions = new HttpSessions(server, options)

  const serve = async (req: IncomingMessage, res: ServerResponse): Promise<void> => {
    const path = req.url?.split('?')[0]
    if (health.enabled !== false && path === (health.path ?? '/health'))
      return void res.writeHead(health.status ?? 200, { 'content-type': 'text/plain' }).end(health.message ?? 'ok')
    const forbidden = checkOrigin(req.headers)
    if (forbidden !== null)
      throw new OperatingError(forbidden.code, forbidden.message.replace('http.allowed', 'httpStream.allowed'))
    if (path !== endpoint && path !== `${endpoint}/`)
      throw new OperatingError('not-found', `MCP is served at ${endpoint}`)
    cors.allow(req, res)
    if (!cors.answersPreflight(req, res))
      await sessions.serve(req, res, authenticate && (await identify(authenticate, req, server.definition.log)))
  }
  const failed = (error: unknown): void => server.definition.log.error('http-request-failed', { error })
  http.on('error', failed).on('request', (req, res) => {
    serve(req, res).catch((error: unknown) => {
      if (error instanceof OperatingError) return refuse(res, error)
      failed(error)
      refuse(res, new OperatingError('internal', 'internal error'))
    })
  })
  return {
    url: `http://${address}${endpoint}`,
    async stop() {
      const closed = new Promise((resolve) => http.close(resolve))
      http.closeAllConnections()
      await Promise.all([sessions.close(), closed])
    },
  }
}

const bodyBytesMax = 16 * 1024 * 1024
const sessionsMax = 10_000
const sessionIdleMs = 30 * 60_000

type HttpSession = {
  readonly transport: StreamableHTTPServerTransport
  readonly connection: Connection
  /** Another caller cannot continue the session. */
  readonly owner: string
  readonly idleTimer: NodeJS.Timeout
  readonly responses: Set<ServerResponse>
}

class HttpSessions {
  readonly #sessions = new Map<string, HttpSession>()
  readonly #server: StandaloneServer
  readonly #options: HttpOptions
  #modern: Promise<ModernHttp> | undefined

  constructor(server: StandaloneServer, options: HttpOptions) {
    this.#server = server
    this.#options = options
  }

  async serve(req: IncomingMessage, res: ServerResponse, data: JsonObject | undefined): Promise<void> {
    const { stateless } = this.#options
    if (stateless && req.method !== 'POST') throw new OperatingError('method-not-allowed', 'use POST')
    const body: unknown = req.method === 'POST' ? parseBody(await readTextBody(req, bodyBytesMax)) : undefined
    if (res.destroyed) return
    const id = stateless ? undefined : req.headers['mcp-session-id']
    const owner = ownerOf(req, data)
    const isInitialize = isObject(body) && body['method'] === 'initialize'
    if (isModernMessage(body) || (claimsModern(req.headers) && !isInitialize)) {
      this.#modern ??= import('./modern-transports.ts').then(({ modernHttp }) =>
        modernHttp(this.#server.definition, this.#options),
      )
      const modern = await this.#modern
      return res.destroyed ? undefined : modern.serve(req, res, { body, owner, data })
    }
    const session = id === undefined ? await this.#open(data, owner) : this.#sessions.get(String(id))
    if (session?.owner !== owner) throw new OperatingError('not-found', 'session not found; initialize again')
    const { transport, connection, responses, idleTimer } = session
    const updateListening = (): void =>
      connection.setListening([...responses].some((open) => open.req.method === 'GET'))
    responses.add(res)
    res.once('close', () => {
      responses.delete(res)
      idleTimer.refresh()
      if (transport.sessionId === undefined) void connection.close()
      else if (req.method === 'GET') updateListening()
    })
    // The transport has registered the stream by the next turn of the event loop.
    if (req.method === 'GET') setImmediate(updateListening)
    const auth = data && { auth: { token: '', clientId: '', scopes: [], extra: data } }
    await transport.handleRequest(Object.assign(req, auth), res, body)
  }

  async close(): Promise<void> {
    await Promise.all([...this.#sessions.values()].map(({ connection }) => connection.close()))
    await (await this.#modern)?.close()
  }

  async #open(data: JsonObject | undefined, owner: string): Promise<HttpSession> {
    if (this.#sessions.size >= sessionsMax)
      throw new OperatingError('overloaded', `the server has reached its limit of ${sessionsMax} sessions`)
    const { stateless = false, enableJsonResponse = false } = this.#options
    const sessionId = randomUUID()
    const transport = new StreamableHTTPServerTransport({
      enableJsonResponse,
      ...(!stateless && { sessionIdGenerator: () => sessionId }),
    })
    const responses = new Set<ServerResponse>()
    const idleTimer = setTimeout(() => void (responses.size === 0 && transport.close()), sessionIdleMs).unref()
    const connection = await connectSession(this.#server, {
      transport,
      sessionId,
      data,
      isListening: false,
      isStateless: stateless,
      closed: () => {
        clearTimeout(idleTimer)
        this.#sessions.delete(sessionId)
      },
    })
    const session = { transport, connection, owner, idleTimer, responses }
    this.#sessions.set(sessionId, session)
    return session
  }
}

function ownerOf(req: IncomingMessage, data: JsonObject | undefined): string {
  return data === undefined ? '' : JSON.stringify(data['id'] ?? [callerFingerprint(req, data)])
}

async function identify(authenticate: Authenticate, req: IncomingMessage, log: Log): Promise<JsonObject> {
  const data = await Promise.resolve(req)
    .then(authenticate)
    .catch((thrown: unknown) => logHookFailure(log, thrown, req))
  // Programs written for fastmcp also refuse with `{ authenticated: false }`.
  if (isObject(data) && !(data instanceof Response || data instanceof Error) && data['authenticated'] !== false)
    return data
  throw new OperatingError('unauthenticated', 'authentication failed')
}

function refuse(res: ServerResponse, error: OperatingError): void {
  if (res.headersSent) return void res.destroy()
  const { status } = answerError(error, '')
  res.writeHead(status, { 'content-type': 'application/json', ...(status === 401 && { 'www-authenticate': 'Bearer' }) })
  res.end(errorText(null, rpcError(rpcCodes.invalidRequest, error.message)))
}
