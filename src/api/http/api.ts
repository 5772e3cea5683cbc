import { Hono } from 'hono'
import type { ContentfulStatusCode, StatusCode } from 'hono/utils/http-status'
import { OperatingError } from '../../model/operating-error.ts'
import { quoted } from '../../operations/validation.ts'
import { mountOperations } from './operation-routes.ts'
import type { Api, RouteOptions } from './operation-routes.ts'
import { methodNotAllowed, rawPath, refuseUnsupportedConditions } from './request-input.ts'
import { mountDashboard } from './dashboard.ts'

/** The router: the health check, the dashboard, one route per operation, OPTIONS, and JSON errors for everything else. */
export function makeApi(options: RouteOptions, health: HealthAnswer): Api {
  const api: Api = new Hono({ getPath: (_, { env } = {}) => (env === undefined ? '/' : rawPath(env.incoming)) })
  api.use(async (c, next) => {
    c.header('Cache-Control', 'no-store')
    c.header('X-Content-Type-Options', 'nosniff')
    if (!['GET', 'HEAD', 'OPTIONS'].includes(c.req.method)) refuseUnsupportedConditions(c.env.incoming)
    await next()
  })
  api.get(health.path, (c) =>
    bodylessStatuses.includes(health.status)
      ? c.body(null, health.status as StatusCode)
      : c.text(health.message, health.status as ContentfulStatusCode),
  )
  mountDashboard(api)
  mountOperations(api, options)
  mountOtherMethods(api)
  api.notFound((c) => {
    throw new OperatingError('not-found', `unknown path ${quoted(c.req.path)}; GET /v1/openapi.json lists the routes`)
  })
  api.onError((error, c) => {
    const { status, headers, body } = options.answerFailure(error, c.env.incoming)
    return c.body(body, status as ContentfulStatusCode, { ...headers })
  })
  return api
}

/** The configurable path and response of the liveness check. */
export type HealthAnswer = { readonly path: string; readonly status: number; readonly message: string }

const bodylessStatuses: readonly number[] = [204, 205]

/** Answers OPTIONS on every known path, and any method that the path does not serve with 405. */
function mountOtherMethods(api: Api): void {
  const routes = api.routes.filter(({ method }) => method !== 'ALL')
  for (const path of new Set(routes.map((route) => route.path))) {
    const methods = new Set(routes.filter((route) => route.path === path).map(({ method }) => method))
    const allow = [...methods, ...(methods.has('GET') ? ['HEAD'] : []), 'OPTIONS'].join(', ')
    api.all(path, (c) => {
      c.header('Allow', allow)
      if (c.req.method === 'OPTIONS') return c.body(null, 204)
      throw methodNotAllowed(allow)
    })
  }
}
