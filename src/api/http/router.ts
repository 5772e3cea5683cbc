/**
 * Finds the handler of a request. Handlers use node:http directly, because the first use of `Request`, `Response` or
 * `Headers` loads Node's whole fetch implementation, which costs a node a fifth of its start.
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { TrieRouter } from 'hono/router/trie-router'
import { tryDecodeURIComponent } from 'hono/utils/url'
import { OperatingError } from '../../model/operating-error.ts'
import { quoted } from '../../operations/validation.ts'
import { pathParameter } from './field-location.ts'
import { badRequest, methodNotAllowed, rawPath, refuseUnsupportedConditions, searchParamsOf } from './request-input.ts'
import { commonHeaders, send } from './responses.ts'

export type Exchange = {
  readonly incoming: IncomingMessage
  readonly outgoing: ServerResponse
  /** The decoded parameters of the path. */
  readonly params: Readonly<Record<string, string>>
}

export type Route = {
  readonly method: string
  /** For example `/v1/servers/{name}`. */
  readonly path: string
  /** The route serves only requests that have this query parameter. */
  readonly selectedBy?: string | undefined
  /** HEAD gets 200 without the handler. */
  readonly answersHead?: true | undefined
  /** Writes the response, or throws before it has begun. */
  readonly handle: (exchange: Exchange) => void | Promise<void>
}

export class Router {
  readonly #routes = new TrieRouter<Route>()

  /** Of the routes that match a request, the first one serves it. */
  constructor(routes: readonly Route[]) {
    for (const route of routes) this.#routes.add(anyMethod, route.path.replaceAll(pathParameter, ':$1'), route)
  }

  /** HEAD is served like GET, and OPTIONS on every known path. Rejects if no route serves the request. */
  async serve(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const path = rawPath(incoming)
    if (!path.startsWith('/') || path.includes('\\') || !URL.canParse(`http://${incoming.headers.host ?? ''}`))
      throw badRequest('malformed request target or Host header')
    const method = incoming.method === 'HEAD' ? 'GET' : incoming.method
    if (method !== 'GET' && method !== 'OPTIONS') refuseUnsupportedConditions(incoming)
    const [matches] = this.#routes.match(anyMethod, path)
    for (const [route, encoded] of matches) {
      if (route.answersHead && incoming.method === 'HEAD')
        return send(outgoing, { status: 200, headers: commonHeaders })
      if (route.method !== method) continue
      if (route.selectedBy !== undefined && !searchParamsOf(incoming).has(route.selectedBy)) continue
      const params = Object.entries(encoded).map(([name, text]) => [name, tryDecodeURIComponent(String(text))] as const)
      return route.handle({ incoming, outgoing, params: Object.fromEntries(params) })
    }
    const routes = matches.map(([route]) => route)
    if (routes.length === 0)
      throw new OperatingError('not-found', `unknown path ${quoted(path)}; GET /v1/openapi.json lists the routes`)
    const methods = new Set(routes.filter((route) => route.path === routes[0]?.path).map((route) => route.method))
    const allow = [...methods, ...(methods.has('GET') || routes[0]?.answersHead ? ['HEAD'] : []), 'OPTIONS'].join(', ')
    outgoing.setHeader('allow', allow)
    if (method !== 'OPTIONS') throw methodNotAllowed(allow)
    return send(outgoing, { status: 204, headers: commonHeaders })
  }
}

/** The trie matches only paths, so that one search also tells which methods a path has. */
const anyMethod = 'ALL'
