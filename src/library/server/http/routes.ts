/** The custom HTTP routes of a standalone server. */
import type { HttpBindings } from '@hono/node-server'
import { Hono, type Context } from 'hono'
import { answerError } from '../../../api/http/error-response.ts'
import { parseBody, readTextBody } from '../../../api/http/request-body.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { JsonObject } from '../../content.ts'
import type { Definition } from '../definition.ts'
import { identify } from './authentication.ts'
import type { FastMCPRequest, FastMCPResponse, HTTPMethod, RouteHandler, RouteOptions } from './types.ts'

export const bodyBytesMax = 16 * 1024 * 1024

export function appOf(definition: Definition): Hono {
  return (definition.app ??= new Hono().onError((error, context) => {
    if ('getResponse' in error) return error.getResponse()
    definition.log.error('route-failed', { path: context.req.path, error, stack: error.stack })
    return context.text('Internal Server Error', 500)
  }))
}

type Route = RouteOptions & { method: HTTPMethod; path: string; handler: RouteHandler<JsonObject> }

export function addRoute(definition: Definition, route: Route): void {
  const { method, path, handler } = route
  if (typeof method !== 'string' || typeof path !== 'string' || typeof handler !== 'function')
    throw new TypeError(`addRoute takes a method, a path and a function, as in addRoute('GET', '/users/:id', handler)`)
  appOf(definition).on(method, path, async (context) => {
    const auth = route.public === true ? undefined : await identify(definition, (context.env as HttpBindings).incoming)
    if (auth instanceof Response) return auth
    const sent = Promise.withResolvers<Response>()
    try {
      await handler(
        requestOf(context, auth),
        responseTo((response) => sent.resolve(response)),
      )
    } catch (error) {
      if (!(error instanceof BadBody)) throw error
      sent.resolve(new Response(error.message, { status: error.status }))
    }
    return sent.promise
  })
}

class BadBody extends Error {
  readonly status: number

  constructor(cause: OperatingError) {
    super(cause.message, { cause })
    this.status = answerError(cause, '').status
  }
}

function requestOf({ req, env }: Context, auth: JsonObject | undefined): FastMCPRequest<JsonObject> {
  const { incoming } = env as HttpBindings
  let text: Promise<string> | undefined
  const read = async <Body>(parse: (text: string) => Body): Promise<Body> => {
    try {
      return (request.body = parse(await (text ??= readTextBody(incoming, bodyBytesMax))))
    } catch (error) {
      throw error instanceof OperatingError ? new BadBody(error) : error
    }
  }
  const query = Object.entries(req.queries()).map(
    ([name, all = []]) => [name, all.length === 1 ? String(all[0]) : all] as const,
  )
  const request: FastMCPRequest<JsonObject> = {
    ...(auth && { auth }),
    method: req.method,
    url: incoming.url ?? '',
    headers: incoming.headers,
    params: req.param(),
    query: Object.fromEntries(query),
    text: () => read(String),
    json: () => read(parseBody),
  }
  return request
}

function responseTo(send: (response: Response) => void): FastMCPResponse {
  const headers = new Headers()
  let status = 200
  const end = (data?: Buffer | string): void => send(new Response(data?.length ? data : null, { status, headers }))
  const response: FastMCPResponse = {
    status(code) {
      status = code
      return response
    },
    setHeader(name, value) {
      headers.delete(name)
      for (const item of [value].flat()) headers.append(name, String(item))
      return response
    },
    json(data) {
      if (!headers.has('content-type')) headers.set('content-type', 'application/json')
      end(JSON.stringify(data))
    },
    send: end,
    end,
  }
  return response
}
