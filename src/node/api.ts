import type { InvariantError } from '../std/assert.ts'
import { OperatingError } from '../model/operating-error.ts'
import { makeAdmin } from '../api/http/admin.ts'
import { makeHttpFront } from '../api/http/http-front.ts'
import type { Parts } from './parts.ts'
import type { RequestListener } from 'node:http'
import { contextOf, type AuthenticationOptions } from '../api/http/authentication.ts'

/** Builds the listener for all HTTP requests. */
export function wireApi(
  parts: Parts<'access' | 'failed' | 'traffic' | 'transit' | 'operations' | 'draining' | 'gateway' | 'shedder'>,
  authentication: AuthenticationOptions,
): RequestListener {
  const { config, operations, draining, traffic, gateway, failed, clock, log } = parts
  const admin = makeAdmin({
    operations,
    contextOf,
    mayInvoke: (request, operation, known) =>
      !parts.access.isEnabled || parts.access.mayInvoke(request, operation, known),
    holdDrain: (outgoing) => traffic.beginUntilClosed(outgoing),
    clock,
    log,
    health: config.http.health,
    onBroken: (error) => failed(broken(error)),
  })
  return makeHttpFront({
    gateway,
    admin,
    authentication,
    shedder: parts.shedder,
    draining,
    traffic,
    transit: parts.transit,
    clock,
  })
}

function broken(cause: InvariantError): OperatingError {
  return new OperatingError('internal', 'internal invariant violated; the node is stopping', { cause })
}
