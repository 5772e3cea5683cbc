/** Turns the outcome of a call into the response that its client gets. */
import type { Outcome } from '../../calls/call.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { OperatingError } from '../../../model/operating-error.ts'
import { downgradeResult } from '../../protocol/downgrade.ts'
import { outcomeError } from '../shared/errors.ts'
import type { EraOptions } from '../shared/gateway-options.ts'
import { errorMessage, resultMessage } from '../../protocol/client-messages.ts'
import { withLinks } from '../shared/result-links.ts'
import { endpointOf, type Scope } from '../shared/scope.ts'
import { resultToClient } from '../shared/translation.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { traceIdOf } from '../../../model/trace.ts'
import { editOutline } from '../../../std/json/large-json.ts'
import { jsonOf } from '../../protocol/results.ts'
import type { ClientRequest, Route } from './client-request.ts'

export function respond(
  options: EraOptions,
  { session, context, id, reply }: ClientRequest,
  route: Route,
  outcome: Outcome,
): void {
  switch (outcome.kind) {
    case 'result': {
      const revision = options.sessions.find(session.id)?.protocolVersion
      const named = (result: JsonText): JsonText =>
        withLinks(route.server, resultToClient(route.server, route.result, result), () =>
          endpointOf(options.access.catalog(context), session.scope),
        )
      const json = hasNames(session.scope) ? editOutline(jsonOf(outcome), named) : jsonOf(outcome)
      const result = revision === undefined ? json : downgradeResult(json, revision)
      return reply.finish(editOutline(result, (outline) => resultMessage(id, outline)))
    }
    case 'error':
      return reply.finish(errorMessage(id, outcome.error))
    // The cancellation arrived at another node, or the client has resumed elsewhere.
    case 'cancelled':
    case 'left':
      return reply.drop()
    case 'not-sent':
    case 'rejected':
    case 'unknown':
      return reply.finish(errorMessage(id, reportFailure(options, route, context, outcome)), outcome.error)
  }
}

/** Logs the failure, and returns its JSON-RPC error. */
function reportFailure(
  options: EraOptions,
  route: Route,
  context: RequestContext,
  { kind, error }: { readonly kind: 'not-sent' | 'rejected' | 'unknown'; readonly error: OperatingError },
): JsonText {
  const { call, server, isResumed } = route
  const traceId = traceIdOf(context) ?? call
  const fields = { traceId, outcome: kind, server, isResumed, error }
  if (error.code === 'internal') options.log.error('mcp-call-accident', fields)
  // Rejections are the client's to handle. Other failures are logged so that their trace id can be looked up.
  else options.log[kind === 'rejected' ? 'debug' : 'info']('mcp-call-failed', fields)
  // A resumed call had already started, so it may have been executed.
  return outcomeError(isResumed ? 'unknown' : kind, error, traceId)
}

/** Whether the scope combines several servers, so that names must be translated. */
export function hasNames({ server }: Scope): boolean {
  return server === null
}
