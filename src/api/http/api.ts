import { dashboardRoutes } from './dashboard.ts'
import { operationRoutes, type RouteOptions } from './operation-routes.ts'
import { commonHeaders, send } from './responses.ts'
import { Router, type Route } from './router.ts'

/** The API's routes: the health check, the dashboard, and one route per operation. */
export function makeApi(options: RouteOptions, health: HealthAnswer): Router {
  return new Router([healthRoute(health), ...dashboardRoutes(), ...operationRoutes(options)])
}

/** The configurable path and response of the liveness check. */
export type HealthAnswer = { readonly path: string; readonly status: number; readonly message: string }

const bodylessStatuses: readonly number[] = [204, 205]

function healthRoute({ path, status, message }: HealthAnswer): Route {
  const answer = bodylessStatuses.includes(status)
    ? { status, headers: commonHeaders }
    : { status, headers: [...commonHeaders, 'content-type', 'text/plain; charset=UTF-8'], body: message }
  return { method: 'GET', path, handle: ({ outgoing }) => send(outgoing, answer) }
}
