import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import type { Draining } from '../../features/cluster/drain/draining.ts'
import type { Traffic } from '../../features/cluster/drain/traffic.ts'
import type { RequestContext } from '../../model/principal.ts'
import { authenticated, contextOf, type AuthenticationOptions } from './authentication.ts'
import { listenMethod } from '../../mcp/protocol/modern.ts'

/** Authenticates each HTTP request, counts it if a drain has to wait for it, and passes it to the gateway or the API. */
export type HttpFrontOptions = {
  readonly gateway: {
    serves(path: string): boolean
    handle(req: IncomingMessage, res: ServerResponse, context: RequestContext): void
  }
  readonly authentication: AuthenticationOptions
  readonly admin: RequestListener
  readonly draining: Pick<Draining, 'phase'>
  readonly traffic: Pick<Traffic, 'beginUntilClosed'>
}

export function makeHttpFront({
  gateway,
  admin,
  authentication,
  draining,
  traffic,
}: HttpFrontOptions): RequestListener {
  const route: RequestListener = (req, res) => {
    const path = pathOf(req.url)
    // A connection that stays would bring the next request here too.
    if (draining.phase !== 'serving') res.setHeader('Connection', 'close')
    if (isWork(req.method, path) && req.headers['mcp-method'] !== listenMethod) traffic.beginUntilClosed(res)
    if (gateway.serves(path)) gateway.handle(req, res, contextOf(req))
    else admin(req, res)
  }
  return authenticated(route, authentication)
}

/** Requests that a drain lets end: all that may change something, but for what operators want of the cluster. */
function isWork(method: string | undefined, path: string): boolean {
  return method !== 'GET' && method !== 'HEAD' && /^\/(?:mcp|messages|v1\/kv|v1\/tools)(?:\/|$)/.test(path)
}

function pathOf(url: string | undefined): string {
  if (url === undefined) return '/'
  const query = url.indexOf('?')
  return query === -1 ? url : url.slice(0, query)
}
